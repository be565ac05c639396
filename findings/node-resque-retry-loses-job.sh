#!/usr/bin/env bash
# Expected: With `retryStuckJobs`, the job of a crashed worker runs at least once, because it is always in some key.
# Actual: The retry is an `LREM` from the failed list and then, in later round trips, an `RPUSH` to the queue. If the
#   connection ends in between, the job is in neither, and no later retry finds it. The reverse order keeps it.
# Versions: node-resque 9.7.1, ioredis 6.2.0 and redis-server 8.8.0.
# Impact: A scheduler that crashes or loses its server during a retry loses a job. Retries follow failures, so a second
#   failure a few seconds after the first is enough.
set -euo pipefail
type redis-server redis-cli >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund --ignore-scripts node-resque@9.7.1 ioredis@6.2.0
npm ls --depth 0 | tail -n +2
redis-server --version
redis-server --bind 127.0.0.1 --port 26532 --save '' >server.log &
cat >try.mjs <<'JS'
import { Redis } from 'ioredis'
import { Queue, Worker } from 'node-resque'

const jobs = { job: { perform: async () => {} } }
const connect = (namespace) => ({ namespace, redis: new Redis(26532, '127.0.0.1') })

async function queueOf(namespace) {
  const queue = new Queue({ connection: connect(namespace) }, jobs)
  await queue.connect()
  return queue
}

/** Returns how many copies of a stuck job are queued after one interrupted retry and one complete retry. */
async function copiesAfter(namespace, retry) {
  const queue = await queueOf(namespace)
  await queue.enqueue('work', 'job', [1])
  const worker = new Worker({ connection: connect(namespace), queues: ['work'], name: 'one', looping: false }, jobs)
  await worker.connect()
  await worker.init()
  await worker.poll()
  await queue.forceCleanWorker('one')

  const interrupted = await queueOf(namespace)
  const remove = interrupted.removeFailed.bind(interrupted)
  interrupted.removeFailed = (failure) => remove(failure).finally(() => interrupted.connection.redis.disconnect())
  const [failure] = await queue.failed(0, 0)
  await retry(interrupted, failure).catch((error) => console.log(`${namespace}: ${error.message}`))
  await queue.retryStuckJobs()
  return await queue.length('work')
}

const library = await copiesAfter('library', (queue, failure) => queue.retryAndRemoveFailed(failure))
const reversed = await copiesAfter('reversed', async (queue, failure) => {
  await queue.enqueue(failure.queue, failure.payload.class, failure.payload.args)
  await queue.removeFailed(failure)
})
console.log(`jobs in the queue: ${library} with the library's order, ${reversed} with the reverse order`)
process.exit(library === 0 && reversed === 1 ? 0 : 1)
JS
until redis-cli -p 26532 ping >/dev/null 2>&1; do sleep 0.1; done
node try.mjs

/** node-resque with many jobs in each state, and with a large job. See steps.mjs. It keeps no completed jobs. */
import { Redis } from 'ioredis'
import { Queue, Scheduler, Worker } from 'node-resque'
import { batches, LARGE, runSteps, SMALL, server, until } from './steps.mjs'

/** node-resque 9 makes a delayed job part of a key, and a key has at most 8,192 bytes. */
const DELAYED = SMALL.slice(0, 900)

const redis = new Redis(server)
const connection = { redis }
const jobs = { job: { perform: async (text) => text } }
const queue = new Queue({ connection }, jobs)
await queue.connect()

async function each(count, call) {
  for (const batch of batches(count)) await Promise.all(batch.map(call))
}

/** Runs a scheduler until the queue has so many jobs. */
async function promote(name, count) {
  const scheduler = new Scheduler({ connection, timeout: 50 }, jobs)
  await scheduler.connect()
  void scheduler.start()
  await until(async () => (await queue.length(name)) === count)
  await scheduler.end()
}

await runSteps({
  async add(count, name) {
    await each(count, (number) => queue.enqueue(name, 'job', [SMALL, number]))
    const found = (await queue.queued(name, 0, -1)).length
    const removed = await queue.delByFunction(name, 'other')
    await queue.delQueue(name)
    return [found, removed, await queue.length(name)]
  },
  async promote(count, name) {
    await each(count, (number) => queue.enqueueAt(1000, name, 'job', [DELAYED, number]))
    const found = (await queue.delayedAt(1000)).tasks.length
    await promote(name, count)
    return [found, await queue.timestamps()]
  },
  async retry(count, name) {
    const failure = (number) => ({ queue: name, payload: { class: 'job', queue: name, args: [SMALL, number] } })
    await each(count, (number) => redis.rpush(queue.connection.key('failed'), JSON.stringify(failure(number))))
    const failed = await queue.failed(0, -1)
    await queue.retryAndRemoveFailed(failed.at(-1))
    await queue.removeFailed(failed[0])
    return [failed.length, await queue.failedCount(), await queue.length(name)]
  },
  async large(_, name) {
    await queue.enqueue(name, 'job', [LARGE])
    const worker = new Worker({ connection, queues: [name], timeout: 50 }, jobs)
    const done = new Promise((resolve) => worker.on('success', (_queue, _job, result) => resolve(result)))
    await worker.connect()
    void worker.start()
    return (await done) === LARGE
  },
})

// A BullMQ queue that survives `kill -9` of the replica that it is connected to.
// In a clone: `npm run build && npm ci --prefix examples/bullmq --ignore-scripts && node examples/bullmq/queue.mjs`.
// Arguments, such as `--redis-port 6501`, are passed to `epaxos cluster`.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { Queue, Worker } from 'bullmq'

const JOBS = 100
const EPAXOS = join(import.meta.dirname, '../../dist/cli/main.js')

/** Waits until `epaxos cluster` is ready. Returns the process id and the Redis address of each replica. */
async function replicasOf(cluster) {
  const pids = []
  let firstPort = 0
  for await (const line of createInterface(cluster.stdout)) {
    if (/^replica \d+ +pid/.test(line)) pids.push(Number(/pid (\d+)/.exec(line)[1]))
    if (line.includes('redis-cli')) firstPort = Number(/-p (\d+)/.exec(line)[1])
    if (line.startsWith('ready:')) return pids.map((pid, id) => ({ pid, host: '127.0.0.1', port: firstPort + id }))
  }
  throw new Error('the cluster failed to start')
}

async function runQueue(replicas) {
  // Every replica also acts as a Redis Sentinel and names itself as the master, so clients fail over by themselves.
  const sentinels = replicas.map(({ host, port }) => ({ host, port }))
  const connection = { name: 'mymaster', sentinels, maxRetriesPerRequest: null }
  // With a prefix of its own, the scripts of this queue do not delay commands on other keys.
  const options = { connection, prefix: '{mail}' }

  const queue = new Queue('mail', options).on('error', () => {})
  for (let job = 0; job < JOBS; job++) await queue.add('send', {}, { jobId: `job-${job}` })
  console.log(`added ${JOBS} jobs`)

  const processed = new Set()
  async function send(job) {
    if (processed.has(job.id)) return
    processed.add(job.id)
    if (processed.size !== JOBS / 2) return
    // Clients try the sentinels in order, so the queue and the worker are connected to the first replica.
    process.kill(replicas[0].pid, 'SIGKILL')
    console.log(`killed replica 0 after ${processed.size} jobs`)
  }
  // BullMQ retries a job that was in flight during the failover. By default it waits 15 to 30 s for that.
  const timeouts = { lockDuration: 2000, stalledInterval: 1000, runRetryDelay: 500, maxStalledCount: 10 }
  const worker = new Worker('mail', send, { ...options, ...timeouts }).on('error', () => {})

  // A request can fail while the client reconnects.
  while ((await queue.getCompletedCount().catch(() => 0)) < JOBS) await sleep(100)
  console.log(`completed ${processed.size} of ${JOBS} jobs`)
  await worker.close()
  await queue.close()
}

const data = mkdtempSync(join(tmpdir(), 'epaxos-bullmq-'))
const args = [EPAXOS, 'cluster', '--data', data, '--log-level', 'error', ...process.argv.slice(2)]
const cluster = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] })
const exited = once(cluster, 'exit')
try {
  await runQueue(await replicasOf(cluster))
} finally {
  cluster.kill()
  await exited
  rmSync(data, { recursive: true })
}

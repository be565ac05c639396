/** These steps of test/system/backlogs build and clear backlogs of BullMQ. See ../bulk/steps.mjs. */
import { randomUUID } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { Queue, Worker } from 'bullmq'
import { Redis } from 'ioredis'
import { batches, clone, counts, jobKeys, runSteps, SMALL, server } from '../bulk/steps.mjs'
import { addJobs, report, untilNone } from './jobs.mjs'

const connection = { ...server, maxRetriesPerRequest: null }
const queue = new Queue('mail', { connection }).on('error', report)

/** Runs a worker until all jobs have ended, and returns the number of different jobs that it ran. */
async function work(options) {
  const ids = new Set()
  const perform = async ({ id }) => void ids.add(id)
  // By default, a worker checks for stalled jobs every 30 s.
  const worker = new Worker(queue.name, perform, { connection, concurrency: 50, stalledInterval: 5000, ...options })
  worker.on('error', report)
  await untilNone(queue, 'waiting', 'active')
  await worker.close(true)
  return ids.size
}

/** Replaces a job by copies of it. */
async function multiply(job, state, count) {
  await clone(new Redis(server), queue.toKey(''), job.id, state, count)
  await job.remove()
}

const drain = (one) =>
  one.drain().then(
    () => 'drained',
    ({ message }) => message,
  )

await runSteps({
  fillWaiting: async (count) => multiply(await queue.add('job', { text: SMALL }), 'wait', count),
  async fillCompleted(count) {
    const job = await queue.add('job', { text: SMALL })
    await work()
    await multiply(job, 'completed', count)
  },
  /** A worker takes all jobs, and dies. Its locks have expired before the next worker starts. */
  async fillActive(count) {
    await addJobs(queue, count)
    const lockDuration = 1000
    const worker = new Worker(queue.name, null, { connection, lockDuration })
    for (const batch of batches(count, 100)) await Promise.all(batch.map(() => worker.getNextJob(randomUUID())))
    await pause(2 * lockDuration)
  },
  work: () => work(),
  /** A new release of the application keeps only the latest 1,000 jobs, and gets 200 new ones. */
  async limitKept() {
    await addJobs(queue, 200)
    return work({ removeOnComplete: { count: 1000 } })
  },
  drain: () => drain(queue),
  /** This client does not reconnect, so the reply must arrive on its first connection. */
  drainOnce() {
    const once = new Queue(queue.name, { connection: { ...connection, retryStrategy: () => null } })
    return drain(once.on('error', report))
  },
  inspect: async () => ({ ...Object.fromEntries(await counts(queue)), keys: await jobKeys(new Redis(server), queue) }),
})

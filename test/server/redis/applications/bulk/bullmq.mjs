/** BullMQ with many jobs in each state, and with a large job. See steps.mjs. */
import { FlowProducer, Queue, Worker } from 'bullmq'
import { Redis } from 'ioredis'
import { batches, clone, counts, jobKeys, LARGE, runSteps, SMALL, server, until } from './steps.mjs'

const options = { connection: { ...server, maxRetriesPerRequest: null }, prefix: '{bullmq}' }
const redis = new Redis(server)

/** A queue with copies of one job in a state. */
async function filled(name, state, count) {
  const queue = new Queue(name, options)
  const job = await queue.add('job', { text: SMALL })
  await clone(redis, queue.toKey(''), job.id, state, count)
  await job.remove()
  return queue
}

/** Runs a worker until so many jobs have completed or failed. */
async function work(name, count, perform = async () => {}) {
  const worker = new Worker(name, perform, { ...options, concurrency: 50 })
  let ended = 0
  for (const event of ['completed', 'failed']) worker.on(event, () => ended++)
  worker.on('error', (error) => console.error(error.message))
  await until(() => ended >= count)
  await worker.close()
}

async function clean(state, count, name) {
  const queue = await filled(name, state, count)
  return [(await queue.clean(0, 0, state)).length, await counts(queue)]
}

async function drain(state, count, name) {
  const queue = await filled(name, state, count)
  const before = await counts(queue)
  await queue.drain(true)
  return [before, await counts(queue), await jobKeys(redis, queue)]
}

/** A job that ends removes all but the last ten jobs of its state. */
async function removeOnEnd(state, count, name) {
  const queue = await filled(name, state, count)
  await queue.add('job', {}, { removeOnComplete: 10, removeOnFail: 10 })
  await work(name, 1, async () => {
    if (state === 'failed') throw new Error('failed')
  })
  return counts(queue)
}

await runSteps({
  async add(count, name) {
    const queue = new Queue(name, options)
    for (const batch of batches(count)) await queue.addBulk(batch.map(() => ({ name: 'job', data: { text: SMALL } })))
    const found = [await counts(queue), (await queue.getJobs('waiting')).length]
    await queue.obliterate()
    return [...found, await counts(queue)]
  },
  drain: (count, name) => drain('wait', count, name),
  drainDelayed: (count, name) => drain('delayed', count, name),
  clean: (count, name) => clean('completed', count, name),
  cleanFailed: (count, name) => clean('failed', count, name),
  cleanWaiting: (count, name) => clean('wait', count, name),
  cleanDelayed: (count, name) => clean('delayed', count, name),
  removeOnComplete: (count, name) => removeOnEnd('completed', count, name),
  removeOnFail: (count, name) => removeOnEnd('failed', count, name),
  /** Each time that a worker fetches a job, it promotes up to 1,000 that are due. */
  async promote(count, name) {
    const queue = await filled(name, 'delayed', count)
    const worker = new Worker(name, null, options)
    for (const _ of batches(count)) await worker.getNextJob('token')
    await worker.close()
    return counts(queue)
  },
  async retry(count, name) {
    const queue = await filled(name, 'failed', count)
    await queue.retryJobs()
    return counts(queue)
  },
  /** The first job waits for the others, at most 1,000. One transaction adds them all. */
  async flow(count, name) {
    const [first, ...children] = batches(count)[0].map((number) => ({ name: 'job', data: { number }, queueName: name }))
    await new FlowProducer(options).add({ ...first, children })
    const done = []
    await work(name, children.length + 1, async ({ data }) => void done.push(data.number))
    return [done.length, new Set(done).size, done.at(-1)]
  },
  /** The job is delayed, fails once, and then returns its payload. */
  async large(_, name) {
    const queue = new Queue(name, options)
    const { id } = await queue.add('job', { text: LARGE }, { delay: 1, attempts: 2 })
    await work(name, 2, async (job) => {
      if (job.attemptsMade === 0) throw new Error('failed')
      return job.data.text
    })
    return [(await queue.getJob(id)).returnvalue === LARGE, await counts(queue)]
  },
})

/** bull with many jobs in each state, and with a large job. See steps.mjs. */
import Queue from 'bull'
import { batches, clone, counts, jobKeys, LARGE, runSteps, SMALL, server, until } from './steps.mjs'

function open(name) {
  return new Queue(name, { redis: server, prefix: '{bull}' }).on('error', (error) => console.error(error.message))
}

/** A queue with copies of one job in a state. */
async function filled(name, state, count) {
  const queue = open(name)
  const job = await queue.add({ text: SMALL })
  await clone(queue.client, queue.toKey(''), job.id, state, count)
  await job.remove()
  return queue
}

/** Processes jobs until so many have completed or failed. */
async function work(queue, count, perform) {
  let ended = 0
  for (const event of ['completed', 'failed']) queue.on(event, () => ended++)
  void queue.process(perform)
  await until(() => ended >= count)
}

async function clean(state, count, name) {
  const queue = await filled(name, state, count)
  return [(await queue.clean(0, state)).length, await counts(queue)]
}

/** A job that ends removes all but the last ten jobs of its state. */
async function removeOnEnd(state, count, name) {
  const queue = await filled(name, state, count)
  await queue.add({}, { removeOnComplete: 10, removeOnFail: 10 })
  await work(queue, 1, async () => {
    if (state === 'failed') throw new Error('failed')
  })
  return counts(queue)
}

await runSteps({
  async add(count, name) {
    const queue = open(name)
    for (const batch of batches(count)) await queue.addBulk(batch.map(() => ({ data: { text: SMALL } })))
    const found = [await counts(queue), (await queue.getWaiting()).length]
    await queue.obliterate()
    return [...found, await counts(queue)]
  },
  async empty(count, name) {
    const queue = await filled(name, 'wait', count)
    await queue.empty()
    return [await counts(queue), await jobKeys(queue.client, queue)]
  },
  clean: (count, name) => clean('completed', count, name),
  cleanFailed: (count, name) => clean('failed', count, name),
  cleanWaiting: (count, name) => clean('wait', count, name),
  cleanDelayed: (count, name) => clean('delayed', count, name),
  removeOnComplete: (count, name) => removeOnEnd('completed', count, name),
  removeOnFail: (count, name) => removeOnEnd('failed', count, name),
  /** The timer of a worker promotes up to 1,000 jobs at a time. */
  async promote(count, name) {
    const queue = await filled(name, 'delayed', count)
    for (const _ of batches(count)) await queue.updateDelayTimer()
    await until(async () => (await queue.getDelayedCount()) === 0)
    return counts(queue)
  },
  async retry(count, name) {
    const queue = await filled(name, 'failed', count)
    await queue.retryJobs()
    return counts(queue)
  },
  /** The job is delayed, fails once, and then returns its payload. */
  async large(_, name) {
    const queue = open(name)
    const { id } = await queue.add({ text: LARGE }, { delay: 1, attempts: 2 })
    await work(queue, 2, async (job) => {
      if (job.attemptsMade === 0) throw new Error('failed')
      return job.data.text
    })
    return [(await queue.getJob(id)).returnvalue === LARGE, await counts(queue)]
  },
})

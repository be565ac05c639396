/** These steps of test/system/backlogs build and clear a backlog of bull. See ../bulk/steps.mjs. */
import Queue from 'bull'
import { counts, runSteps, server } from '../bulk/steps.mjs'
import { addJobs, report, untilNone } from './jobs.mjs'

const queue = new Queue('mail', { redis: server }).on('error', report)

await runSteps({
  /** Each of the 1,000 delayed jobs will overtake all waiting ones, which have no priority. */
  async fill(count) {
    await addJobs(queue, count)
    await addJobs(queue, 1000, (number) => ({ delay: 1, priority: 1 + (number % 3) }))
  },
  /** The worker is busy until the delayed jobs are promoted, so the backlog does not shrink before that. */
  async work() {
    const ids = new Set()
    const promoted = untilNone(queue, 'delayed')
    void queue.process('job', 50, async ({ id }) => {
      await promoted
      ids.add(id)
    })
    await untilNone(queue, 'delayed', 'waiting', 'active')
    return ids.size
  },
  inspect: async () => Object.fromEntries(await counts(queue)),
})

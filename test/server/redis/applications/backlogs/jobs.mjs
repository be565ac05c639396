/** The programs of this directory share these functions. */
import { randomUUID } from 'node:crypto'
import { batches, SMALL, until } from '../bulk/steps.mjs'

/** Prints an error that the application survives. The test shows it, but does not fail for it. */
export function report(error) {
  console.log(`error: ${error.message}`)
}

/** Adds jobs of 1 kB to a BullMQ or bull queue. Their IDs are UUIDs. */
export async function addJobs(queue, count, optionsOf = () => ({})) {
  const jobOf = (number) => ({
    name: 'job',
    data: { text: SMALL },
    opts: { jobId: randomUUID(), ...optionsOf(number) },
  })
  for (const batch of batches(count, 100)) await queue.addBulk(batch.map(jobOf))
}

/** Waits until a BullMQ or bull queue has no job in these states. Polls may fail during a failover. */
export function untilNone(queue, ...states) {
  return until(async () => (await queue.getJobCountByTypes(...states).catch(report)) === 0)
}

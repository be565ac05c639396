/** What the queues of this folder share: jobs with numbers, and a line for whatever happens to one. */
import { setTimeout as pause } from 'node:timers/promises'

export { replicas } from '../usual.mjs'

/** So many jobs are in the queue at a time. */
const OPEN = 100

const open = new Set()

export const say = (line) => process.stdout.write(`${line}\n`)

/** The work of a job. */
export function perform(id) {
  say(`done ${id}`)
  open.delete(Number(id))
}

/**
 * Adds jobs as fast as they complete. If `add` fails, it is unknown whether the job was enqueued; with a queue that
 * deduplicates by job id, it is added again.
 */
export async function addJobs(add, { again = false } = {}) {
  const addOne = async (id) => {
    open.add(id)
    try {
      await add(id)
      say(`added ${id}`)
    } catch (error) {
      say(`unknown ${id}: ${error.message}`)
      if (again) return addOne(id)
      open.delete(id)
    }
  }
  for (let id = 1; ; id++) {
    while (open.size >= OPEN) await pause(2)
    void addOne(id)
  }
}

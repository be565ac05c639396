/**
 * What the programs of this directory share. Each is run as `PROGRAM HOST:PORT COUNT [STEP=COUNT…]`, and prints one
 * line per step: its name and what it found. Without any `STEP`, all steps run with `COUNT` jobs.
 */
import { randomBytes, randomUUID } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'

const [address, count, ...selected] = process.argv.slice(2)
const [host, port] = address.split(':')

export const server = { host, port: Number(port) }

/** The payloads of a usual job and of a large one. */
export const SMALL = randomBytes(500).toString('hex')
export const LARGE = randomBytes(250_000).toString('hex')

/** The numbers from 0 to `count - 1`, in batches of `size`. */
export function batches(count, size = 1000) {
  const numbers = Array.from({ length: count }, (_, number) => number)
  return Array.from({ length: Math.ceil(count / size) }, (_, at) => numbers.slice(size * at, size * (at + 1)))
}

export async function until(isDone) {
  while (!(await isDone())) await pause(50)
}

const CLONE = `local template, state, prefix, first = KEYS[1], KEYS[2], ARGV[1], ARGV[2]
for at, id in ipairs({unpack(ARGV, 4)}) do
  redis.call('copy', template, prefix .. id)
  if ARGV[3] == 'wait' then redis.call('lpush', state, id) else redis.call('zadd', state, first + at, id) end
end`

/**
 * Fills a state of a BullMQ or bull queue with copies of a job, which is much faster than processing them. Their IDs
 * are UUIDs. Their scores are long past, so delayed jobs are due.
 *
 * @param prefix the start of the queue's keys
 */
export async function clone(redis, prefix, id, state, count) {
  if (state !== 'wait' && state !== 'delayed') await redis.hset(prefix + id, 'finishedOn', 1)
  // Before the JIT has compiled the commands, a long script on a busy machine would look like a process pause.
  for (const batch of batches(count, 100)) {
    const ids = batch.map(() => randomUUID())
    await redis.eval(CLONE, 2, prefix + id, prefix + state, prefix, batch[0], state, ids)
  }
}

/** Returns the number of keys of a BullMQ or bull queue that belong to jobs whose IDs are UUIDs. */
export async function jobKeys(redis, queue) {
  return (await redis.keys(queue.toKey('????????-????-*'))).length
}

/** Returns the states of a BullMQ or bull queue that have jobs, with their numbers. */
export async function counts(queue) {
  return Object.entries(await queue.getJobCounts()).filter(([, count]) => count > 0)
}

/** @param steps by name; each takes a number of jobs and a queue name of its own, and returns what it found */
export async function runSteps(steps) {
  const all = Object.keys(steps).map((name) => [name, count])
  for (const [name, jobs] of selected.length > 0 ? selected.map((step) => step.split('=')) : all) {
    console.log(`${name}: ${JSON.stringify(await steps[name](Number(jobs), name))}`)
  }
  process.exit(0)
}

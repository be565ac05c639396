/**
 * Adds jobs to a queue, and runs workers until as many runs have ended. Prints, as JSON, how many different jobs ran,
 * how many completed, and whether any stalled, which makes BullMQ run it again.
 *
 * The argument is JSON: `{ ports, jobs, workers, options }`, with the options of each worker.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { Queue, Worker } from 'bullmq'

const { ports, jobs, workers: count, options } = JSON.parse(process.argv[2])
const common = { connection: { host: '127.0.0.1', port: ports[0], maxRetriesPerRequest: null }, prefix: '{bullmq}' }

const queue = new Queue('jobs', common)
await queue.addBulk(Array.from({ length: jobs }, () => ({ name: 'job', data: {} })))

const runs = []
let hasStalled = false
const workers = Array.from({ length: count }, () =>
  new Worker('jobs', async ({ id }) => void runs.push(id), { ...common, ...options })
    .on('error', (error) => console.error(error.message))
    .on('stalled', () => {
      hasStalled = true
    }),
)
while (runs.length < jobs) await pause(100)
await Promise.all(workers.map((worker) => worker.close()))
console.log(JSON.stringify({ different: new Set(runs).size, completed: await queue.getCompletedCount(), hasStalled }))
await queue.close()

import { setTimeout as pause } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { Queue, Scheduler, Worker } from 'node-resque'
import { addJobs, perform, replicas, say } from './jobs.mjs'

const jobs = { job: { perform: async (id) => perform(id) } }

/** Without the last option, a push is resent when its reply is lost, which duplicates the job. */
function connect() {
  const redis = new Redis({ name: 'mymaster', sentinels: replicas, autoResendUnfulfilledCommands: false })
  return { redis: redis.on('error', () => {}) }
}

/**
 * Runs a worker or a scheduler. After an error it ends as if its process had crashed, and another one begins: a worker
 * that went on would forget the job that it took last, and a scheduler does not go on.
 */
async function run(make) {
  const connection = connect()
  const one = make(connection)
  one.on('error', () => {})
  one.once('error', async () => {
    one.running = false
    connection.redis.disconnect()
    await pause(100)
    run(make)
  })
  await one.connect()
  await one.start().catch(() => {})
}

let names = 0
for (let i = 0; i < 10; i++) {
  run((connection) => new Worker({ connection, queues: ['work'], name: `worker-${names++}`, timeout: 200 }, jobs))
}

// It gives the jobs of workers that have crashed to others.
const stuck = { timeout: 500, stuckWorkerTimeout: 4000, retryStuckJobs: true }
run((connection) => {
  const scheduler = new Scheduler({ connection, ...stuck }, jobs)
  // node-resque 9 removes the failure first, so a kill between the two commands would lose the job.
  scheduler.queue.retryAndRemoveFailed = async (failure) => {
    const { queue, payload } = failure
    // The event `cleanStuckWorker` would miss a retry: it is not emitted if a kill loses the reply to the clean-up.
    if (payload.args) say(`again ${payload.args[0]}`)
    await scheduler.queue.enqueue(queue, payload.class, payload.args)
    await scheduler.queue.removeFailed(failure)
  }
  return scheduler
})

const queue = new Queue({ connection: connect() }, jobs)
queue.on('error', () => {})
await queue.connect()
await addJobs((id) => queue.enqueue('work', 'job', [id]))

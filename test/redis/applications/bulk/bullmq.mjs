/** Gives BullMQ many jobs at one moment, and says how many it has done: `node bullmq.mjs HOST:PORT delayed|flow N`. */
import { setTimeout as pause } from 'node:timers/promises'
import { FlowProducer, Queue, Worker } from 'bullmq'

const [address, kind, count] = process.argv.slice(2)
const [host, port] = address.split(':')
const options = { connection: { host, port: Number(port), maxRetriesPerRequest: null }, prefix: '{bull}' }
const numbers = Array.from({ length: Number(count) }, (_, number) => number)

const jobOf = (number, opts = {}) => ({ name: 'job', data: { number }, opts: { jobId: `job-${number}`, ...opts } })

/** On a busy machine a replica may give up a long command. BullMQ knows a job that comes again by its id. */
async function insist(add) {
  for (;;) {
    try {
      return await add()
    } catch (error) {
      if (!/^(UNKNOWN|LOADING) /.test(error.message)) throw error
      console.error(error.message)
      await pause(100)
    }
  }
}

const ADD = {
  /** No worker runs yet: when one starts, all are due. */
  async delayed() {
    const queue = new Queue(kind, options)
    await insist(() => queue.addBulk(numbers.map((number) => jobOf(number, { delay: 1 }))))
    await queue.close()
  },
  /** The first job waits for all the others. They are added by one transaction. */
  async flow() {
    const producer = new FlowProducer(options)
    const [first, ...children] = numbers.map((number) => ({ ...jobOf(number), queueName: kind }))
    await insist(() => producer.add({ ...first, children }))
    await producer.close()
  },
}

await ADD[kind]()
const done = []
// What such a replica has given to a worker in vain begins again after this time, by default 30 s.
const again = { lockDuration: 5000, stalledInterval: 2500, maxStalledCount: 10, runRetryDelay: 500 }
const perform = async ({ data }) => void done.push(data.number)
const worker = new Worker(kind, perform, { ...options, ...again, concurrency: 50 })
worker.on('error', (error) => console.error(error.message))
while (new Set(done).size < numbers.length) await pause(50)
await worker.close()
console.log(`${new Set(done).size} done, ${new Set(done.slice(0, done.indexOf(0))).size} before the first one`)

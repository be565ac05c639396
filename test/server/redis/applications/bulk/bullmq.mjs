/** Adds many BullMQ jobs at once, and prints how many completed: `node bullmq.mjs HOST:PORT delayed|flow N`. */
import { setTimeout as pause } from 'node:timers/promises'
import { FlowProducer, Queue, Worker } from 'bullmq'

const [address, kind, count] = process.argv.slice(2)
const [host, port] = address.split(':')
const options = { connection: { host, port: Number(port), maxRetriesPerRequest: null }, prefix: '{bull}' }
const numbers = Array.from({ length: Number(count) }, (_, number) => number)

const jobOf = (number) => ({ name: 'job', data: { number }, queueName: kind })

const ADD = {
  /** No worker runs yet: when one starts, all are due. */
  async delayed() {
    const queue = new Queue(kind, options)
    await queue.addBulk(numbers.map((number) => ({ ...jobOf(number), opts: { delay: 1 } })))
    await queue.close()
  },
  /** The first job waits for all the others. They are added by one transaction. */
  async flow() {
    const producer = new FlowProducer(options)
    const [first, ...children] = numbers.map(jobOf)
    await producer.add({ ...first, children })
    await producer.close()
  },
}

await ADD[kind]()
const done = []
const worker = new Worker(kind, async ({ data }) => void done.push(data.number), { ...options, concurrency: 50 })
worker.on('error', (error) => console.error(error.message))
while (done.length < numbers.length) await pause(50)
await worker.close()
console.log(`${done.length} done, ${new Set(done).size} different, the last one is ${done.at(-1)}`)

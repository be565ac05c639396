// With `add`, writes 100 keys, and 50 jobs to each of two queues. With `work`, reads the keys and completes the jobs.
import assert from 'node:assert/strict'
import { Queue, Worker } from 'bullmq'
import { Cluster } from 'ioredis'

const [step, port] = process.argv.slice(2)
const connection = new Cluster([{ host: '127.0.0.1', port: Number(port) }])
const numbers = Array.from({ length: 100 }, (_, number) => String(number))
if (step === 'add') await Promise.all(numbers.map((number) => connection.set(`number:${number}`, number)))
assert.deepEqual(await Promise.all(numbers.map((number) => connection.get(`number:${number}`))), numbers)

for (const prefix of ['{a}', '{b}']) {
  const queue = new Queue('jobs', { connection, prefix })
  if (step === 'add') await queue.addBulk(numbers.slice(50).map((name) => ({ name })))
  else {
    const worker = new Worker('jobs', async () => {}, { connection, prefix })
    await new Promise((resolve) => worker.on('completed', ({ name }) => name === '99' && resolve()))
    await worker.close()
  }
  console.log(prefix, await queue.getWaitingCount(), await queue.getCompletedCount())
  await queue.close()
}
connection.disconnect()

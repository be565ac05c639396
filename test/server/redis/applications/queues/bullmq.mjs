import { Queue, Worker } from 'bullmq'
import { addJobs, perform, replicas, say } from './jobs.mjs'

const connection = { name: 'mymaster', sentinels: replicas, maxRetriesPerRequest: null }
// The hash tag groups all keys of the queue, so other clients do not wait for its scripts. bull.mjs has none.
const prefix = '{bull}'
const queue = new Queue('bullmq', { connection, prefix })
// A job whose worker never received it is retried after this time, by default 30 s.
const stalled = { lockDuration: 2000, stalledInterval: 1000, maxStalledCount: 10 }
// After an error it takes no job for so long, by default 15 s.
const runRetryDelay = 500
const options = { connection, prefix, concurrency: 10, runRetryDelay, ...stalled }
const worker = new Worker('bullmq', async ({ id }) => perform(id.slice(4)), options)
worker.on('stalled', (id) => say(`again ${id.slice(4)}`))
for (const one of [queue, worker]) one.on('error', () => {})

await addJobs((id) => queue.add('job', {}, { jobId: `job-${id}`, delay: id % 2 === 0 ? 50 : 0 }), { again: true })

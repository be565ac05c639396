import Queue from 'bull'
import { addJobs, perform, replicas, say } from './jobs.mjs'

// A job whose worker never received it is retried after this time, by default 30 s.
const settings = { lockDuration: 2000, stalledInterval: 1000, maxStalledCount: 10 }
const queue = new Queue('bull', { redis: { name: 'mymaster', sentinels: replicas }, settings })
queue.on('error', () => {})
queue.on('stalled', ({ id }) => say(`again ${id}`))
queue.process(10, async ({ id }) => perform(id))

await addJobs((id) => queue.add({}, { jobId: id, delay: id % 2 === 0 ? 50 : 0 }), { again: true })

import { Queue, Worker } from 'bullmq'
import { fill, mode, payload, perform, port } from './jobs.mjs'

const options = { connection: { host: '127.0.0.1', port }, prefix: '{bull}' }
if (mode === 'fill') {
  const queue = new Queue('jobs', options)
  await fill((id) => queue.add('job', { id, payload }, { attempts: 2, removeOnComplete: true, removeOnFail: true }))
  await queue.close()
} else new Worker('jobs', perform, { ...options, concurrency: 10 }).on('error', console.error)

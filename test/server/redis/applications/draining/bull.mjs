import Queue from 'bull'
import { fill, mode, payload, perform, port } from './jobs.mjs'

const queue = new Queue('jobs', { redis: { host: '127.0.0.1', port }, prefix: '{bull}' })
if (mode === 'fill') {
  await fill((id) => queue.add({ id, payload }, { attempts: 2, removeOnComplete: true, removeOnFail: true }))
  await queue.close()
} else queue.on('error', console.error).process(10, perform)

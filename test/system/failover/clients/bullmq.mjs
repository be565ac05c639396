import { setTimeout as pause } from 'node:timers/promises'
import { Queue, Worker } from 'bullmq'
import { Cluster } from 'ioredis'
import { key, password, role, writeForever } from './calls.mjs'

// The recipe goes here.

async function perform({ data: { id } }) {
  if (id % 15 === 0) await pause(1500)
  console.log(`done ${id}`)
}

if (role === 'worker') new Worker(key, perform, { connection, concurrency: 4 }).on('error', console.error)
else {
  const queue = new Queue(key, { connection }).on('error', console.error)
  await writeForever('bullmq', (id) => queue.add('job', { id }))
}

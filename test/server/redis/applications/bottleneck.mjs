import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import Bottleneck from 'bottleneck'
import { replicas, usually } from './usual.mjs'

const clientOptions = { name: 'mymaster', sentinels: replicas }
const limiter = new Bottleneck({ id: 'limit', datastore: 'ioredis', clientOptions, maxConcurrent: 1 })
limiter.on('error', () => {})

let running = 0

await usually(async () => {
  const job = async () => {
    assert.equal(++running, 1)
    await pause(5)
    running--
  }
  // A job whose completion got no reply keeps its slot until it expires, and no event is emitted.
  const jobs = [1, 2, 3].map(() => limiter.schedule({ expiration: 1000 }, job))
  const isDone = await Promise.race([Promise.all(jobs), pause(3000, null)])
  if (isDone === null) throw new Error('no reply')
})

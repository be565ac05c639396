import assert from 'node:assert/strict'
import { once } from 'node:events'
import express from 'express'
import { rateLimit } from 'express-rate-limit'
import { Redis } from 'ioredis'
import { RedisStore } from 'rate-limit-redis'
import { replicas, usually } from './usual.mjs'

const redis = new Redis({ name: 'mymaster', sentinels: replicas, autoResendUnfulfilledCommands: false })
redis.on('error', () => {})

const app = express()
const store = new RedisStore({ sendCommand: (...command) => redis.call(...command) })
app.use(rateLimit({ store, windowMs: 600_000, limit: 3, keyGenerator: (request) => request.path }))
app.use((_request, response) => response.send('welcome'))
app.use((error, _request, response, _next) => response.status(500).send(error.message))
const server = app.listen(0, '127.0.0.1')
await once(server, 'listening')

async function visit(user) {
  const response = await fetch(`http://127.0.0.1:${server.address().port}/${user}`)
  const text = await response.text()
  if (response.status === 500) throw new Error(text)
  return response.status
}

let [user, first] = [0, 0]

await usually(async () => {
  user++
  for (const status of [200, 200, 200, 429]) assert.equal(await visit(user), status)
  // The first one stays at its limit.
  first ||= user
  assert.equal(await visit(first), 429)
})

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { RedisStore } from 'connect-redis'
import express from 'express'
import session from 'express-session'
import { createSentinel } from 'redis'
import { replicas, usually } from './usual.mjs'

const client = createSentinel({ name: 'mymaster', sentinelRootNodes: replicas })
client.on('error', () => {})
await client.connect()
const store = new RedisStore({ client })

const app = express()
app.use(session({ store, secret: 'a secret', resave: false, saveUninitialized: false }))
app.get('/', (request, response, next) => {
  request.session.views = (request.session.views ?? 0) + 1
  // Without this, the response is sent whether or not the session was saved.
  request.session.save((error) => (error ? next(error) : response.json(request.session.views)))
})
app.use((error, _request, response, _next) => response.status(500).send(error.message))
const server = app.listen(0, '127.0.0.1')
await once(server, 'listening')

let [cookie, tried, acknowledged] = ['', 0, 0]

await usually(async () => {
  tried++
  const response = await fetch(`http://127.0.0.1:${server.address().port}`, { headers: { cookie } })
  if (response.status !== 200) throw new Error(await response.text())
  const views = await response.json()
  assert.ok(++acknowledged <= views && views <= tried, `${acknowledged} <= ${views} <= ${tried}`)
  if (views === 1) cookie = response.headers.get('set-cookie').split(';')[0]
  assert.ok((await store.all()).length > 0)
})

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createAdapter } from '@socket.io/redis-adapter'
import { createAdapter as createStreamsAdapter } from '@socket.io/redis-streams-adapter'
import { Redis } from 'ioredis'
import { Server } from 'socket.io'
import { io } from 'socket.io-client'
import { replicas, usually } from './usual.mjs'

/** Servers tell each other through channels, or through a stream. */
const ADAPTERS = [
  (redis, other) => createAdapter(redis, other, { requestsTimeout: 1000 }),
  (redis) => createStreamsAdapter(redis, { channelPrefix: 'streams', requestsTimeout: 1000, heartbeatTimeout: 2000 }),
]

/** A server at the first of these replicas, and a browser at it. */
async function start(sentinels, adapterOf) {
  const redis = new Redis({ name: 'mymaster', sentinels })
  const other = redis.duplicate()
  for (const one of [redis, other]) one.on('error', () => {})
  const http = createServer().listen(0, '127.0.0.1')
  await once(http, 'listening')
  const server = new Server(http, { adapter: adapterOf(redis, other) })
  const browser = io(`http://127.0.0.1:${http.address().port}`, { transports: ['websocket'] })
  await once(browser, 'connect')
  return { server, browser }
}

const pairs = await Promise.all(
  ADAPTERS.map((adapterOf) => Promise.all([start(replicas, adapterOf), start(replicas.toReversed(), adapterOf)])),
)

let round = 0

await usually(() => Promise.all(pairs.map(talk)))

async function talk([one, other]) {
  const sockets = await one.server.fetchSockets()
  // While one of the servers looks for another replica, only the other one counts.
  if (sockets.length < 2) throw new Error(`only ${sockets.length} of 2 sockets`)
  assert.equal(sockets.length, 2)
  const news = ++round
  for (const [from, to] of [
    [one, other],
    [other, one],
  ]) {
    const heard = once(to.browser, `news ${news}`, { signal: AbortSignal.timeout(1000) })
    from.server.emit(`news ${news}`, news)
    assert.deepEqual(await heard, [news])
  }
}

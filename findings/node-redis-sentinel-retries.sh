#!/usr/bin/env bash
# Expected: node-redis rejects a command whose connection broke ("Socket closed unexpectedly") and leaves the retry to
#   the caller, because the command may have been applied.
# Actual: `createClient` does, but `createSentinel` retries automatically. An INCR whose reply was lost is applied
#   twice, and a `SET … NX` that acquired a lock reports that the lock is taken.
# Versions: redis 6.4.0 (npm) and redis-server 7.0.15.
# Impact: After a migration to Sentinel, counters, rate limits and locks can be wrong during a failover.
# Workaround: Set `maxCommandRediscovers: 0`.
set -euo pipefail
type redis-server redis-cli >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund redis@6.4.0
redis-server --port 26501 --save '' >server.log &
printf 'port 26502\nsentinel monitor mymaster 127.0.0.1 26501 1\n' >sentinel.conf
redis-server sentinel.conf --sentinel >sentinel.log &
cat >try.mjs <<'JS'
import { connect, createServer } from 'node:net'
import { createClient, createSentinel } from 'redis'

/** Forwards all traffic, but drops the reply to the first INCR and closes that connection. */
let isLost = false
const proxy = createServer((socket) => {
  const server = connect(26501, '127.0.0.1')
  let hasAsked = false
  socket.on('data', (chunk) => {
    hasAsked = !isLost && chunk.includes('INCR')
    server.write(chunk)
  })
  server.on('data', (chunk) => {
    if (!hasAsked) return socket.write(chunk)
    isLost = true
    socket.destroy()
  })
  for (const [one, other] of [[socket, server], [server, socket]]) {
    one.on('error', () => {}).on('close', () => other.destroy())
  }
})
await new Promise((resolve) => proxy.listen(0, '127.0.0.1', resolve))
const { port } = proxy.address()

async function increment(client, key) {
  isLost = false
  client.on('error', () => {})
  await client.connect()
  const reply = await client.incr(key).catch((error) => error.message)
  await client.destroy()
  return reply
}

const sentinel = {
  name: 'mymaster',
  sentinelRootNodes: [{ host: '127.0.0.1', port: 26502 }],
  nodeAddressMap: { '127.0.0.1:26501': { host: '127.0.0.1', port } },
}
const careful = { ...sentinel, maxCommandRediscovers: 0 }
const replies = {
  createClient: await increment(createClient({ socket: { host: '127.0.0.1', port } }), 'one'),
  createSentinel: await increment(createSentinel(sentinel), 'two'),
  'createSentinel, maxCommandRediscovers: 0': await increment(createSentinel(careful), 'three'),
}
console.log('one INCR of a new key, whose reply is lost:', replies)
const [client, repeated, told] = Object.values(replies)
process.exit(typeof client === 'string' && repeated === 2 && typeof told === 'string' ? 0 : 1)
JS
until redis-cli -p 26501 ping >/dev/null 2>&1 && redis-cli -p 26502 ping >/dev/null 2>&1; do sleep 0.1; done
node try.mjs

#!/usr/bin/env bash
# Expected: A Redis client queues any number of concurrent commands, as ioredis and node-redis do.
# Actual: Valkey's client GLIDE rejects every command while 1000 are in flight, even if the server is idle.
#   `Promise.all` over 1500 keys fails with only some of the writes applied.
# Versions: @valkey/valkey-glide 2.5.3 and redis-server 7.0.15.
# Impact: Applications that migrate to GLIDE fail at their first large batch or traffic peak.
# Workaround: Raise `inflightRequestsLimit`, or use a `Batch`.
# Needs: apt-get install redis-server
set -euo pipefail
type redis-server redis-cli >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund @valkey/valkey-glide@2.5.3 redis@6.4.0
redis-server --port 26509 --save '' >server.log &
until redis-cli -p 26509 ping >/dev/null 2>&1; do sleep 0.1; done
cat >try.cjs <<'JS'
const { GlideClient, Logger } = require('@valkey/valkey-glide')
const { createClient } = require('redis')

const KEYS = 1500

/** Writes all keys concurrently; returns the number of rejected writes and one of the errors. */
async function refused(client) {
  const writes = await Promise.allSettled(Array.from({ length: KEYS }, (_, i) => client.set(`key ${i}`, 'value')))
  const errors = writes.filter((write) => write.status === 'rejected').map((write) => write.reason.message)
  return { refused: errors.length, reason: errors[0] }
}

async function main() {
  Logger.setLoggerConfig('off')
  const glide = await GlideClient.createClient({ addresses: [{ host: '127.0.0.1', port: 26509 }] })
  const redis = await createClient({ url: 'redis://127.0.0.1:26509' }).connect()
  const seen = { 'node-redis': await refused(redis), glide: await refused(glide) }
  glide.close()
  redis.destroy()
  console.log(`${KEYS} writes at once:`, seen)
  process.exitCode = seen['node-redis'].refused === 0 && seen.glide.refused > 0 ? 0 : 1
}
main()
JS
node try.cjs

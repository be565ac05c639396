#!/usr/bin/env bash
# Expected: If a NATS key-value bucket exists without a TTL, `create('sessions', { ttl })` either sets the TTL or fails.
# Actual: It opens the existing bucket and silently ignores the options. Nothing expires.
# Versions: @nats-io/kv 3.4.0 and nats-server 2.9.10 (Debian 12).
# Impact: Adding `ttl`, `replicas` or `history` in a later release works in tests, where buckets are new, but not in
#   production.
# Workaround: Compare the bucket's `status()` with the requested options.
# Needs: apt-get install nats-server
set -euo pipefail
type nats-server >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund @nats-io/kv@3.4.0 @nats-io/transport-node@3.4.0
nats-server --jetstream --store_dir "$PWD/data" --addr 127.0.0.1 --port 26516 >server.log 2>&1 &
cat >try.mjs <<'JS'
import { setTimeout as pause } from 'node:timers/promises'
import { Kvm } from '@nats-io/kv'
import { connect } from '@nats-io/transport-node'

const connection = await connect({ port: 26516, waitOnFirstConnect: true })
const manager = new Kvm(connection)
await manager.create('old')
const seen = {}
for (const name of ['new', 'old']) {
  const bucket = await manager.create(name, { ttl: 1000 })
  await bucket.put('ann', 'logged in')
  await pause(3000)
  seen[name] = { ttl: (await bucket.status()).ttl, value: (await bucket.get('ann'))?.string() }
}
await connection.close()
console.log('@nats-io/kv 3.4.0, 3 s after a put into a bucket with { ttl: 1000 }:', seen)
process.exitCode = seen.new.value === undefined && seen.old.value === 'logged in' && seen.old.ttl === 0 ? 0 : 1
JS
node try.mjs

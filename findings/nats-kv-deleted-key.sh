#!/usr/bin/env bash
# Expected: `get()` on a NATS key-value bucket returns null for a deleted key, as for one that never existed.
# Actual: It returns an entry with an empty value and the operation "DEL", so `if (await bucket.get(key))` is true. The
#   Go client reports that the key is not found.
# Versions: @nats-io/kv 3.4.0 and nats-server 2.9.10 (Debian 12).
# Impact: Deleted flags, locks and sessions appear to exist. Tests with a fresh bucket pass.
# Workaround: Check that `operation` is "PUT".
# Needs: apt-get install nats-server
set -euo pipefail
type nats-server >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund @nats-io/kv@3.4.0 @nats-io/transport-node@3.4.0
nats-server --jetstream --store_dir "$PWD/data" --addr 127.0.0.1 --port 26508 >server.log 2>&1 &
cat >try.mjs <<'JS'
import { Kvm } from '@nats-io/kv'
import { connect } from '@nats-io/transport-node'

const connection = await connect({ port: 26508, waitOnFirstConnect: true })
const bucket = await new Kvm(connection).create('sessions')
const never = await bucket.get('ann')
await bucket.put('ann', 'logged in')
await bucket.delete('ann')
const deleted = await bucket.get('ann')
await connection.close()
const seen = { isThere: Boolean(deleted), operation: deleted?.operation, text: deleted?.string() }
console.log('@nats-io/kv 3.4.0: a key that never was', never, '- a deleted key', seen)
process.exitCode = never === null && seen.isThere && seen.operation === 'DEL' && seen.text === '' ? 0 : 1
JS
node try.mjs

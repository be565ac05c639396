#!/usr/bin/env bash
# Expected: A queue library stores job arguments in values, so key length does not depend on the job.
# Actual: node-resque's `enqueueAt` and `enqueueIn` also use the entire encoded job as a key name, to look up its
#   timestamps. A delayed job of 100 kB creates a key of 100 kB.
# Versions: node-resque 9.7.1 and redis-server 8.8.0.
# Impact: This affects Redis-compatible stores and proxies that limit key length or log key names.
set -euo pipefail
type redis-server redis-cli >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund --ignore-scripts node-resque@9.7.1
redis-server --port 26531 --save '' >server.log &
cat >try.mjs <<'JS'
import { Queue } from 'node-resque'

const queue = new Queue({ connection: { host: '127.0.0.1', port: 26531 } }, {})
await queue.connect()
await queue.enqueueIn(60_000, 'work', 'job', ['x'.repeat(100_000)])
const longest = Math.max(...(await queue.connection.redis.keys('*')).map((key) => key.length))
console.log(`the longest key has ${longest} bytes`)
process.exit(longest > 100_000 ? 0 : 1)
JS
until redis-cli -p 26531 ping >/dev/null 2>&1; do sleep 0.1; done
node try.mjs

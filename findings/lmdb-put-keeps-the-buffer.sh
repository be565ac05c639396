#!/usr/bin/env bash
# Expected: lmdb's `put(key, buffer)` copies the value, as it does the key, so the buffer can be reused.
# Actual: It keeps a pointer until the asynchronous commit, and stores whatever the buffer contains by then. The put
#   resolves normally.
# Versions: lmdb 3.5.6, on its default settings.
# Impact: Journals, queues and caches that encode into a reused buffer store corrupt records.
# Workaround: Copy the value, or use a new buffer for each put.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund lmdb@3.5.6
cat >try.mjs <<'JS'
import { open } from 'lmdb'

const db = open({ path: './data', encoding: 'binary' })
const buffer = Buffer.from('first record')
const first = db.put('first', buffer)
buffer.write('other record')
const second = db.put('other', buffer)
await Promise.all([first, second])
const stored = [db.get('first'), db.get('other')].map(String)
await db.close()
console.log('lmdb 3.5.6 stored', stored)
process.exitCode = stored[0] === 'other record' ? 0 : 1
JS
node try.mjs

#!/usr/bin/env bash
# Expected: A process that is killed after reading from an lmdb database has no lasting effect, because the operating
#   system releases its locks.
# Actual: Its reader slot, which even a single `get` opens, stays in the lock file and pins a snapshot. The writer
#   cannot reuse freed pages, so the file grows with every write until `readerCheck()` is called. It never shrinks.
# Versions: lmdb 3.5.6.
# Impact: This affects long-running writers whose database is read by scripts, health checks or backups that are ended
#   by `timeout`, Ctrl-C or the OOM killer.
# Workaround: Call `readerCheck()` periodically.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund lmdb@3.5.6
cat >visitor.mjs <<'JS'
import { open } from 'lmdb'

open({ path: './data', encoding: 'binary' }).get('key')
process.kill(process.pid, 'SIGKILL')
JS
cat >try.mjs <<'JS'
import { spawnSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { open } from 'lmdb'

const db = open({ path: './data', encoding: 'binary' })
/** Overwrites one value 200 times: 20 MB in total, of which 100 KB are live. */
async function write() {
  for (let i = 0; i < 200; i++) await db.put('key', Buffer.alloc(100_000, i))
  return statSync('./data/data.mdb').size >> 10
}
await write()
const alone = await write()
spawnSync(process.execPath, ['visitor.mjs'])
const visited = await write()
const freed = db.readerCheck()
const checked = await write()
await db.close()
console.log(`lmdb 3.5.6: ${alone} KiB; after a killed reader ${visited} KiB; after readerCheck() still ${checked} KiB`)
process.exitCode = alone < 1000 && visited > 15_000 && freed === 1 && checked === visited ? 0 : 1
JS
node try.mjs

#!/usr/bin/env bash
# Expected: After a failed commit, a range either returns the committed entries or throws, as `get` does.
# Actual: If the write of the meta page has failed, `get` throws MDB_PANIC, but `getRange` returns no entries and no
#   error. The entries are intact, and are found after the environment is opened again.
# Versions: lmdb 3.5.6, on Linux.
# Impact: After one I/O error, a program that scans takes its data for deleted or corrupt.
# Workaround: When a range ends early, call `get` to learn whether LMDB can read at all.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund lmdb@3.5.6
cat >try.mjs <<'JS'
import fs from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { open } from 'lmdb'

const options = { path: './data', overlappingSync: false, eventTurnBatching: false }
const db = open(options)
await db.put('a', 1)
const before = [...db.getRange()].length

// A read-only descriptor takes the place of the one for meta pages, so that their next write returns an error.
const flagsOf = (file) => Number.parseInt(/flags:\s+(\d+)/.exec(fs.readFileSync(file, 'utf8'))[1], 8)
const isSynced = (file) => fs.existsSync(file) && flagsOf(file) & fs.constants.O_DSYNC
const descriptor = Number(fs.readdirSync('/proc/self/fdinfo').find((name) => isSynced(`/proc/self/fdinfo/${name}`)))
fs.closeSync(descriptor)
while (fs.openSync('/dev/null', 'r') < descriptor);
await db.put('b', 2).catch((error) => error.commitError.catch(() => {}))
await pause(10)

const after = [...db.getRange()].length
const lookup = await (async () => db.get('a'))().catch((error) => error.message)
fs.cpSync('./data', './copy', { recursive: true })
const reopened = [...open({ ...options, path: './copy' }).getRange()].length
console.log('lmdb 3.5.6: entries in a range', { before, after, reopened }, '- get:', lookup)
process.exit(before === 1 && after === 0 && reopened === 1 && /MDB_PANIC/.test(lookup) ? 0 : 1)
JS
node try.mjs

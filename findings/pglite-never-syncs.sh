#!/usr/bin/env bash
# Expected: PGlite is PostgreSQL in WebAssembly, so commits to a data directory survive a power loss, at least with
#   `fsync` enabled.
# Actual: `fsync` is off by default. When it is enabled, `SHOW fsync` reports "on", but commits, CHECKPOINT and
#   `close()` still never sync. The kernel writes the files back at any time and in any order.
# Versions: @electric-sql/pglite 0.6.3 and Node 20.
# Impact: A power loss can destroy recent commits or the entire database.
# Needs: apt-get install strace
set -euo pipefail
type strace >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund @electric-sql/pglite@0.6.3
cat >try.mjs <<'JS'
import { closeSync, fsyncSync, openSync } from 'node:fs'
import { PGlite } from '@electric-sql/pglite'

// This control call must appear in the trace.
const file = openSync('control', 'w')
fsyncSync(file)
closeSync(file)

// "-F" switches fsync off.
const startParams = PGlite.defaultStartParams.filter((parameter) => parameter !== '-F')
const db = await PGlite.create({ dataDir: './data', startParams })
await db.exec('CREATE TABLE account (balance int)')
for (let i = 0; i < 10; i++) await db.exec(`INSERT INTO account VALUES (${i})`)
await db.exec('CHECKPOINT')
console.log((await db.query('SHOW fsync')).rows[0].fsync)
await db.close()
JS
setting=$(strace -f -qq -e trace=fsync,fdatasync,sync_file_range,msync,sync,syncfs -e signal=none -o calls node try.mjs)
synced=$(grep -c 'sync.*(' calls)
echo "PGlite 0.6.3 with fsync=$setting: 10 commits, a checkpoint and close() made $((synced - 1)) calls that sync"
[ "$setting" = on ] && [ "$synced" = 1 ]

#!/usr/bin/env bash
# Expected: A synchronous write of 1 KiB into a preallocated file adds one page to `write_bytes` of /proc/PID/io.
# Actual: It adds the size of the write that preallocated that part of the file, here 1 MiB. The page cache has made one
#   folio of it, and the whole folio counts each time that it becomes dirty.
# Versions: Linux 7.3 with ext4, Node 24.16.0.
# Impact: Monitoring tools report hundreds of MB/s for a write-ahead log that writes a few.
# Workaround: Preallocate in small pieces.
# Needs: micromamba, and a temporary directory on a file system with large folios
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.mjs <<'JS'
import { constants, openSync, readFileSync, writeSync } from 'node:fs'

const counted = () => Number(/^write_bytes: (\d+)/m.exec(readFileSync('/proc/self/io', 'latin1'))[1])
const [large, small] = [1 << 20, 4 << 10].map((pieceBytes) => {
  const file = openSync(`log-${pieceBytes}`, constants.O_CREAT | constants.O_RDWR | constants.O_DSYNC)
  for (let at = 0; at < 1 << 20; at += pieceBytes) writeSync(file, Buffer.alloc(pieceBytes, 2))
  const before = counted()
  for (let i = 0; i < 100; i++) writeSync(file, Buffer.alloc(1024, 1), 0, 1024, 1024 * i)
  const perWrite = (counted() - before) / 100
  console.log(`preallocated in pieces of ${pieceBytes} bytes: a write of 1024 bytes counts as ${perWrite}`)
  return perWrite
})
process.exitCode = large > 16 * small ? 0 : 1
JS
echo "Linux $(uname -r | cut -d. -f1,2), $(df --output=fstype . | tail -1), Node $(./node/bin/node --version)"
./node/bin/node try.mjs

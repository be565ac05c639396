#!/usr/bin/env bash
# Expected: An lmdb database takes as much disk space as its file is long.
# Actual: On XFS it takes up to twice as much while it is open. XFS preallocates after the end of a growing file, about
#   its size again, and `statfs` counts that as used, although every transaction is synced. Neither the length of the
#   file nor LMDB's statistics show it.
# Versions: lmdb 3.5.6; XFS with default mount options. The script needs root, loop devices and xfsprogs.
# Impact: This affects servers that budget their files, or that refuse work below a threshold of free space.
# Workaround: Extend the file with `truncate` before LMDB writes there.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund lmdb@3.5.6
cat >try.mjs <<'JS'
import { statfsSync, truncateSync } from 'node:fs'
import { open } from 'lmdb'

const freeMib = ({ bavail, bsize } = statfsSync('volume')) => (bavail * bsize) / 2 ** 20
/** Writes 70 MiB, and returns by how many MiB the free space has fallen. */
async function write(name, isExtended) {
  const before = freeMib()
  const db = open({ path: `volume/${name}`, encoding: 'binary', overlappingSync: false, mapSize: 2 ** 30 })
  if (isExtended) truncateSync(`volume/${name}/data.mdb`, 80 << 20)
  for (let key = 0; key < 70; key++) await db.put(key, Buffer.alloc(1 << 20, 1))
  const taken = Math.round(before - freeMib())
  await db.close()
  return taken
}
const [extended, plain] = [await write('extended', true), await write('plain', false)]
console.log(`lmdb 3.5.6: 70 MiB of values take ${plain} MiB; in a file that was extended first, ${extended} MiB`)
process.exitCode = plain > 110 && extended < 75 ? 0 : 1
JS
mkfs.xfs -V
truncate -s 1G image
mkfs.xfs -q image
mkdir volume
unshare --mount sh -c 'mount -o loop image volume && node try.mjs'

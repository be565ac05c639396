#!/usr/bin/env bash
# Expected: `zlib.crc32(data, before)` continues from `before`, so an empty chunk leaves the checksum unchanged.
# Actual: It returns 0 for a view of an empty ArrayBuffer. `new Uint8Array(0)` works until its `buffer` is accessed, so
#   simple tests pass.
# Versions: Node 20.20.2 and 22.22.3; 24.16.0 is not affected.
# Impact: ZIP, PNG and journal writers that compute checksums incrementally produce files that readers reject as
#   corrupt.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
cat >try.cjs <<'JS'
const { crc32 } = require('node:zlib')
const before = crc32('abc')
const empty = new Uint8Array(0)
const found = [crc32(empty, before)]
found.push(empty.buffer && crc32(empty, before), crc32(new DataView(new ArrayBuffer(0)), before))
console.log(found.map((sum) => (sum === before ? 'kept' : sum)).join(' '))
JS
found=
for version in 20.20.2 22.22.3 24.16.0; do
  micromamba create --yes --quiet --prefix ./$version --channel conda-forge nodejs=$version >>install.log
  seen=$("./$version/bin/node" try.cjs)
  echo "Node $version, nothing behind 'abc': $seen"
  found+="$seen, "
done
[ "$found" = 'kept 0 0, kept 0 0, kept kept kept, ' ]

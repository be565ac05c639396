#!/usr/bin/env bash
# Expected: A Yjs map of two numbers stays small however often they are set, because old values are garbage-collected.
# Actual: That holds for one key. If two keys are set alternately, each write permanently adds about 9 bytes. Yjs keeps
#   a tombstone per value, and merges only adjacent tombstones of the same key.
# Versions: yjs 13.6.33.
# Impact: Documents with a frequently changing cursor, position or status keep growing, and every new client loads all
#   of it.
# Workaround: Keep such values in `awareness`, or combine them into one value.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund yjs@13.6.33
cat >try.mjs <<'JS'
import * as Y from 'yjs'

const WRITES = 100_000

/** Returns the bytes that a new client loads after the given number of alternating writes to these keys. */
function bytesAfter(keys) {
  const document = new Y.Doc()
  const map = document.getMap('position')
  for (let i = 0; i < WRITES; i++) map.set(keys[i % keys.length], i % 100)
  return Y.encodeStateAsUpdate(document).length
}

const [one, two] = [bytesAfter(['x']), bytesAfter(['x', 'y'])]
console.log(`yjs 13.6.33, after ${WRITES} writes: a map of one key takes ${one} bytes, one of two keys ${two}`)
process.exitCode = one < 100 && two > 5 * WRITES ? 0 : 1
JS
node try.mjs

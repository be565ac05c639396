#!/usr/bin/env bash
# Expected: `v8.serialize()` encodes equal values with the same field order identically, so states can be compared by
#   hash.
# Actual: The bytes depend on V8's internal representation. An ASCII slice of a string that contains "€" takes two bytes
#   per character, and an integer computed in an array of floats is encoded as a float. `deepStrictEqual` and JSON see
#   no difference.
# Versions: Node 24.16.0; 20, 22 and 26 behave the same.
# Impact: Cache keys, checksums and change detection are unreliable: a replica that computed its state differs from one
#   that loaded it.
# Workaround: Hash JSON.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.mjs <<'JS'
import { deepStrictEqual } from 'node:assert'
import { deserialize, serialize } from 'node:v8'

const request = Buffer.from('Ann of Green Gables, 5 €').toString()
const pairs = {
  text: [request.split(',')[0], 'Ann of Green Gables'],
  numbers: [[0.5, 1].map((half) => half * 2), [1, 2]],
}
const seen = {}
for (const [what, [computed, written]] of Object.entries(pairs)) {
  deepStrictEqual(computed, written)
  deepStrictEqual(deserialize(serialize(computed)), written)
  const isEqual = { v8: serialize(computed).equals(serialize(written)) }
  isEqual.JSON = JSON.stringify(computed) === JSON.stringify(written)
  seen[what] = isEqual
}
console.log(`Node ${process.version}, two equal values: are their bytes equal?`, seen)
const results = Object.values(seen)
process.exitCode = results.every((isEqual) => isEqual.JSON && !isEqual.v8) ? 0 : 1
JS
./node/bin/node try.mjs

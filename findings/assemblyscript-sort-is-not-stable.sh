#!/usr/bin/env bash
# Expected: AssemblyScript's `Array.sort` is stable, like JavaScript's.
# Actual: It is stable up to 48 elements. In longer arrays equal elements can be reordered, although its source
#   describes it as stable.
# Versions: assemblyscript 0.28.20.
# Impact: Multi-pass sorts are wrong, and hashes or replicas differ between WebAssembly and JavaScript. Tests with short
#   arrays pass.
# Workaround: Break ties by index.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm pkg set type=module
npm install --silent --no-audit --no-fund assemblyscript@0.28.20
cat >sort.ts <<'TS'
/** Returns the indices of `length` elements, sorted by their last digit. */
export function sorted(length: i32): i32[] {
  const indices: i32[] = []
  for (let i = 0; i < length; i++) indices.push(i)
  return indices.sort((a, b) => (a % 10) - (b % 10))
}
TS
npx asc sort.ts --outFile sort.wasm --bindings esm
cat >try.mjs <<'JS'
import { sorted } from './sort.js'

/** Selects the indices that end in 9. JavaScript keeps their order: 9, 19, 29 … */
const nines = (length) => sorted(length).slice(-Math.floor(length / 10)).join(' ')
const [short, long] = [nines(40), nines(100)]
console.log(`assemblyscript 0.28.20, sorted by the last digit: ${short} of 40, ${long} of 100`)
process.exitCode = short === '9 19 29 39' && long !== '9 19 29 39 49 59 69 79 89 99' ? 0 : 1
JS
node try.mjs

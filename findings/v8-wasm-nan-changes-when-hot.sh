#!/usr/bin/env bash
# Expected: A WebAssembly function without imports is deterministic, at least within one process.
# Actual: The bits of NaN change when V8 optimizes the function. `0/0` is first fff8000000000000, as the CPU computes
#   it, and 7ff8000000000000 after tens of thousands of calls, because the optimizer folds the constant.
# Versions: Node 20.20.2 on x64; wabt 1.0.37 only assembles the module.
# Impact: This affects replicas that run the same module, hashes and signatures of its memory, and programs that print
#   the sign of NaN.
# Workaround: Canonicalize NaN before storing a number.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund wabt@1.0.37
cat >try.mjs <<'JS'
import wabt from 'wabt'

const text = '(module (func (export "f") (result i64) f64.const 0 f64.const 0 f64.div i64.reinterpret_f64))'
const { buffer } = (await wabt()).parseWat('f.wat', text).toBinary({})
const { f } = (await WebAssembly.instantiate(buffer)).instance.exports
const seen = new Map()
for (let call = 1; call <= 5e6; call++) {
  const bits = BigInt.asUintN(64, f()).toString(16)
  if (!seen.has(bits)) seen.set(bits, call)
}
console.log(`Node ${process.version} on ${process.arch}: bits of 0/0, and the first call that gave them`, seen)
process.exitCode = seen.size === 2 ? 0 : 1
JS
node try.mjs

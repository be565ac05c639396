#!/usr/bin/env bash
# Expected: With `--retain-maps-for-n-gc`, optimized code survives a major GC in which its classes have no instances.
# Actual: It survives an incremental GC, but `gc()` discards it.
# Versions: Node 24.16.0.
# Impact: A server that warms up the JIT, and then calls `gc()` to free the garbage of that, is cold again.
# Workaround: Start an incremental GC instead, for example by allocating a large ArrayBuffer.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.mjs <<'JS'
import { setTimeout as pause } from 'node:timers/promises'

class Request {
  id = 1
  size = 2
}
globalThis.serve = () => {
  globalThis.current = new Request()
  globalThis.current = globalThis.current.size
}
for (let round = 0; round < 100; round++) await pause(1, Array.from({ length: 1000 }, serve))
if (process.argv[2] === 'forced') gc()
else new ArrayBuffer(128 << 20)
await pause(1000)
JS
./node/bin/node --version
for kind in incremental forced; do
  ./node/bin/node --retain-maps-for-n-gc=1000 --expose-gc --trace-gc --trace-deopt try.mjs $kind >$kind.log
  echo "$kind: $(grep -c Mark-Compact $kind.log) major GCs, $(grep -c 'weak objects' $kind.log) functions discarded"
done
grep -q Mark-Compact incremental.log && ! grep -q 'weak objects' incremental.log && grep -q 'weak objects' forced.log

#!/usr/bin/env bash
# Expected: Short-lived buffers cost only young-generation garbage collections.
# Actual: From Node 24 on, V8 runs a full collection after about every 70 MB of such buffers, regardless of heap size
#   and of how many are live. Node 22 almost never does.
# Versions: Node 22.22.3 and 24.16.0 on x64.
# Impact: Servers with large bodies and a large heap repeatedly traverse all objects.
# Workaround: In 24.16.0, --external-memory-accounted-in-global-limit avoids these collections, but lets dead buffers
#   grow with the live ones. --scavenger-max-new-space-capacity-mb=8, set with v8.setFlagsFromString, avoids both: a
#   young-generation collection then runs after 32 MiB of buffers, as in Node 22. Node 26 no longer has that flag.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
for version in 22.22.3 24.16.0; do
  micromamba create --yes --quiet --prefix ./node-$version --channel conda-forge nodejs=$version >>install.log
done
cat >bodies.mjs <<'JS'
// This allocates 4 GB in buffers of 500 kB, five per turn of the event loop, and retains none.
import { constants, PerformanceObserver } from 'node:perf_hooks'
import { setImmediate as turn, setTimeout as pause } from 'node:timers/promises'

let whole = 0
new PerformanceObserver((list) => {
  for (const { detail } of list.getEntries()) if (detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR) whole++
}).observe({ entryTypes: ['gc'] })
for (let i = 0; i < 8000; i++) {
  Buffer.allocUnsafeSlow(500_000).fill(1)
  if (i % 5 === 0) await turn()
}
await pause(100)
console.log(whole)
JS
before=$(./node-22.22.3/bin/node bodies.mjs)
after=$(./node-24.16.0/bin/node bodies.mjs)
flagged=$(./node-24.16.0/bin/node --external-memory-accounted-in-global-limit bodies.mjs)
echo "collections of the whole heap: Node 22.22.3 $before, Node 24.16.0 $after, with the flag $flagged"
[ "$before" -lt 10 ] && [ "$after" -gt 20 ] && [ "$flagged" -lt 10 ]

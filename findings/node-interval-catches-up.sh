#!/usr/bin/env bash
# Expected: `for await (const _ of setInterval(100))` of node:timers/promises skips ticks while its body is slow, like
#   the callback-based `setInterval`.
# Actual: It counts the missed ticks, and runs the body for each of them without a pause.
# Versions: Node 24.16.0.
# Impact: After one slow response, a polling or heartbeat loop sends a burst of requests to the server that was already
#   slow.
# Workaround: Use `for (;;) { …; await setTimeout(100) }`.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.mjs <<'JS'
import { setTimeout as pause, setInterval as ticks } from 'node:timers/promises'

/** Records the start time of each iteration, in ms. The first iteration takes a second. */
const withTicks = []
const startMs = performance.now()
for await (const _ of ticks(100)) {
  withTicks.push(Math.round(performance.now() - startMs))
  if (withTicks.length === 1) await pause(1000)
  if (withTicks.length === 10) break
}
const withCallbacks = []
await new Promise((resolve) => {
  const startMs = performance.now()
  const timer = setInterval(() => {
    withCallbacks.push(Math.round(performance.now() - startMs))
    while (withCallbacks.length === 1 && performance.now() - startMs < 1100);
    if (withCallbacks.length < 5) return
    clearInterval(timer)
    resolve()
  }, 100)
})
console.log(`Node ${process.version}, every 100 ms, the first run takes 1 s; the runs begin at`)
console.log(`for await: ${withTicks}; callbacks: ${withCallbacks}`)
process.exitCode = withTicks[9] - withTicks[1] < 50 && withCallbacks[4] - withCallbacks[1] > 250 ? 0 : 1
JS
./node/bin/node try.mjs

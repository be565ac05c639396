#!/usr/bin/env bash
# Expected: `monitorEventLoopDelay()` measures how long work waits for the event loop: about 0 when idle, and a high
#   95th percentile when it is blocked half of the time.
# Actual: An idle process reports 10 ms, the sampling interval. One that is blocked for 500 ms per second also reports
#   10 ms at the 95th percentile, although half of its requests wait 250 ms on average. A stall of any length is one
#   sample, against fifty from the idle time.
# Versions: Node 24.16.0; 20, 22 and 26 behave the same.
# Impact: Alerts and dashboards on these percentiles miss stalls.
# Workaround: Monitor the maximum, or `eventLoopUtilization()`.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.mjs <<'JS'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout as pause } from 'node:timers/promises'

const BLOCK_MS = 500
const delay = monitorEventLoopDelay({ resolution: 10 })
delay.enable()
const p95 = () => Math.round(delay.percentile(95) / 1e6)

await pause(2000)
const idle = p95()
delay.reset()

/** A request that arrives at a random time waits for the remainder of the stall. */
let waitedMs = 0
const startMs = performance.now()
for (let i = 0; i < 5; i++) {
  const blockedMs = performance.now()
  while (performance.now() < blockedMs + BLOCK_MS);
  waitedMs += BLOCK_MS ** 2 / 2
  await pause(BLOCK_MS)
}
const mean = Math.round(waitedMs / (performance.now() - startMs))
const blocked = p95()
const max = Math.round(delay.max / 1e6)
console.log(`Node ${process.version}, 95th percentile: idle ${idle} ms, blocked half of the time ${blocked} ms`)
console.log(`its maximum is ${max} ms; a request waits for ${mean} ms on average, half of them not at all`)
process.exitCode = idle >= 9 && blocked < 50 && max >= BLOCK_MS - 10 && mean > 100 ? 0 : 1
JS
./node/bin/node try.mjs

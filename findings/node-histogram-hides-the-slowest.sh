#!/usr/bin/env bash
# Expected: A histogram from `createHistogram()` of node:perf_hooks clamps a value above `highest`, or `record()` throws
#   as for other invalid values.
# Actual: The value is omitted from `count`, `max`, `mean` and all percentiles. Only `exceeds` is incremented.
# Versions: Node 24.16.0; 20, 22 and 26 behave the same.
# Impact: A latency histogram limited to 10 s looks healthy while requests take a minute.
# Workaround: Do not set `highest`, or monitor `exceeds`.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.mjs <<'JS'
import { createHistogram } from 'node:perf_hooks'

const latencies = createHistogram({ highest: 10_000 })
// Half of the requests take 5 ms, the others a minute.
for (let i = 0; i < 100; i++) latencies.record(i % 2 === 0 ? 5 : 60_000)

const seen = { count: latencies.count, p99: latencies.percentile(99), max: latencies.max, exceeds: latencies.exceeds }
console.log(`Node ${process.version}, 100 requests in ms, half of them took a minute:`, seen)
process.exitCode = Object.values(seen).join() === '50,5,5,50' ? 0 : 1
JS
./node/bin/node try.mjs

#!/usr/bin/env bash
# Expected: tinybench's mean throughput is the number of runs divided by their total time.
# Actual: It is the mean of 1/latency, which the fastest samples dominate. A task that works for 1 ms in every tenth run
#   achieves about 10,000 runs per second; tinybench reports millions, with a margin of error of a few percent.
# Versions: tinybench 6.2.3.
# Impact: The column "Throughput avg" misleads when latency varies widely, as with batches, journals and caches.
# Workaround: Report 1 / mean latency.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund tinybench@6.2.3
cat >try.mjs <<'JS'
import { Bench } from 'tinybench'

let runs = 0
const bench = new Bench({ time: 0, iterations: 2000, warmup: false })
bench.add('1 ms of work every tenth time', () => {
  if (++runs % 10 !== 0) return
  const end = performance.now() + 1
  while (performance.now() < end);
})
await bench.run()
const { latency, throughput } = bench.tasks[0].result
const perSecond = 1000 / latency.mean
console.log(`tinybench 6.2.3 reports ${Math.round(throughput.mean)} runs a second`)
console.log(`runs divided by their time: ${Math.round(perSecond)}`)
process.exitCode = throughput.mean > 20 * perSecond ? 0 : 1
JS
node try.mjs

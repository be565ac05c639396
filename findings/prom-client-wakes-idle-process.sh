#!/usr/bin/env bash
# Expected: prom-client's `collectDefaultMetrics()` measures only during a scrape, and costs an idle process nothing.
# Actual: It starts Node's event loop monitor, whose timer wakes the process every 10 ms until it exits.
# Versions: prom-client 15.1.3.
# Impact: Idle daemons waste CPU time and power on laptops, small machines and hosts that run many of them.
# Workaround: Call it at the first scrape, or set `eventLoopMonitoringPrecision`.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund prom-client@15.1.3
cat >try.cjs <<'JS'
const { readFileSync } = require('node:fs')
const { setTimeout: pause } = require('node:timers/promises')
const { collectDefaultMetrics } = require('prom-client')

/** Returns how often this thread has slept so far, as counted by Linux. */
const status = () => readFileSync('/proc/thread-self/status', 'utf8')
const sleeps = () => Number(/^voluntary_ctxt_switches:\s+(\d+)/m.exec(status())[1])

async function perSecond() {
  await pause(1000)
  const before = sleeps()
  await pause(3000)
  return Math.round((sleeps() - before) / 3)
}

async function main() {
  const without = await perSecond()
  collectDefaultMetrics()
  const withIt = await perSecond()
  console.log(`prom-client 15.1.3, an idle process wakes ${without} times a second; after the call ${withIt} times`)
  process.exit(without < 10 && withIt > 80 ? 0 : 1)
}
main()
JS
node try.cjs

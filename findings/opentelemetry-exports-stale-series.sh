#!/usr/bin/env bash
# Expected: An OpenTelemetry observable gauge exports only the series that its callback currently reports.
# Actual: The last value of a removed series is exported forever as a fresh sample, so Prometheus never marks it stale.
# Versions: @opentelemetry/sdk-metrics 2.12.1 and exporter-prometheus 0.223.2.
# Impact: Sums over changing sets of queues, connections or members are too high, and alerts for removed ones never
#   resolve.
# Workaround: Report 0 for removed series, or restart the process.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund @opentelemetry/sdk-metrics@2.12.1 @opentelemetry/exporter-prometheus@0.223.2
cat >try.cjs <<'JS'
const { PrometheusExporter, PrometheusSerializer } = require('@opentelemetry/exporter-prometheus')
const { MeterProvider } = require('@opentelemetry/sdk-metrics')

async function main() {
  const exporter = new PrometheusExporter({ preventServerStart: true })
  const meter = new MeterProvider({ readers: [exporter] }).getMeter('cluster')
  let lags = { ann: 7, bob: 90 }
  meter.createObservableGauge('lag').addCallback((result) => {
    for (const [server, lag] of Object.entries(lags)) result.observe(lag, { server })
  })
  const exported = async () => {
    const text = new PrometheusSerializer().serialize((await exporter.collect()).resourceMetrics)
    return [...text.matchAll(/^lag\{server="(\w+)".*\} (\d+)/gm)].map(([, server, lag]) => `${server} ${lag}`)
  }

  const before = await exported()
  lags = { ann: 8 }
  const after = await exported()
  console.log('@opentelemetry/sdk-metrics 2.12.1: two servers', before, 'and when bob is gone', after)
  process.exitCode = before.includes('bob 90') && after.includes('ann 8') && after.includes('bob 90') ? 0 : 1
}
main()
JS
node try.cjs

#!/usr/bin/env bash
# Expected: If 99 of 100 requests take 1 to 3 ms, a prom-client Summary estimates the 90th percentile at about 3 ms.
# Actual: It reports 2200 ms if the remaining request takes 5 s. Equal values merge into one centroid of the t-digest,
#   which interpolates linearly between 3 ms and 5 s. Fractional values produce many centroids and a correct result.
# Versions: prom-client 15.1.3 and its tdigest 0.1.3.
# Impact: With integer observations, such as `Date.now()` differences or retry counts, a few outliers trigger alerts.
# Workaround: Measure with `performance.now()`, or use a Histogram.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund prom-client@15.1.3 tdigest@0.1.3
cat >try.cjs <<'JS'
const { Summary } = require('prom-client')

/** Returns the 90th percentile of 1000 requests that take 1 to 3 ms plus a fraction; every hundredth takes 5 s. */
async function p90(name, fractionOf) {
  const summary = new Summary({ name, help: name, percentiles: [0.9] })
  for (let i = 0; i < 1000; i++) summary.observe(i % 100 === 0 ? 5000 : 1 + (i % 3) + fractionOf(i))
  return (await summary.get()).values[0].value
}

async function main() {
  const whole = await p90('whole', () => 0)
  const fractions = await p90('fractions', (i) => i / 1000)
  console.log(`prom-client 15.1.3, 90th percentile in ms: of integers ${whole}, with fractions ${fractions}`)
  process.exitCode = whole > 1000 && fractions < 5 ? 0 : 1
}
main()
JS
node try.cjs

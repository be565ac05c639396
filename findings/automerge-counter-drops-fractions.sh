#!/usr/bin/env bash
# Expected: Automerge's `counter.increment(0.5)` adds 0.5 or throws, because its parameter is a number.
# Actual: Each increment is truncated to an integer, so 1.5 plus 1.5 is 2. There is no compile-time or run-time error. A
#   plain number in the same document keeps its fractional part.
# Versions: @automerge/automerge 3.5.0.
# Impact: Shared totals of hours, weights or money are wrong.
# Workaround: Use integers in the smallest unit.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund @automerge/automerge@3.5.0
cat >try.mjs <<'JS'
import * as Automerge from '@automerge/automerge'

let document = Automerge.from({ hours: new Automerge.Counter(0), plain: 0 })
const seen = [0.5, 1.5, 1.5].map((hours) => {
  document = Automerge.change(document, (draft) => {
    draft.hours.increment(hours)
    draft.plain += hours
  })
  return `+ ${hours}: ${document.hours.value} and ${document.plain}`
})
console.log('@automerge/automerge 3.5.0, a counter and a plain number:', seen)
process.exitCode = document.hours.value === 2 && document.plain === 3.5 ? 0 : 1
JS
node try.mjs

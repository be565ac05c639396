#!/usr/bin/env bash
# Expected: Replicas of a Loro document that have the same changes converge, as in any CRDT.
# Actual: A counter sums its increments in arrival order, and floating-point addition is not associative. With
#   fractional increments the last digit differs, and no later merge corrects it.
# Versions: loro-crdt 1.20.0.
# Impact: Comparing replicas by hash, or a balance with zero, gives inconsistent results.
# Workaround: Use integers in the smallest unit.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund loro-crdt@1.20.0
cat >try.mjs <<'JS'
import { LoroDoc } from 'loro-crdt'

/** Three users add these amounts, each on a separate replica. */
const updates = [0.1, 0.2, 0.3].map((hours) => {
  const document = new LoroDoc()
  document.getCounter('hours').increment(hours)
  document.commit()
  return document.export({ mode: 'update' })
})

const here = new LoroDoc()
for (const update of updates) here.import(update)
const there = new LoroDoc()
for (const update of updates.toReversed()) there.import(update)
// The replicas synchronize, and find no new changes.
here.import(there.export({ mode: 'update' }))
there.import(here.export({ mode: 'update' }))

const haveSame = here.version().compare(there.version()) === 0
const hours = [here, there].map((document) => document.toJSON().hours)
console.log('loro-crdt 1.20.0: two replicas have the same changes:', haveSame, '- their counters show', hours)
process.exitCode = haveSame && hours[0] !== hours[1] ? 0 : 1
JS
node try.mjs

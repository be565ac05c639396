#!/usr/bin/env bash
# Expected: `applyChangeset()` of node:sqlite returns true only if the changes were applied: "whether the changeset was
#   applied successfully".
# Actual: It skips every table that is missing or has fewer columns than at the sender, and returns true. Also,
#   `createSession()` records nothing for a table without a primary key.
# Versions: Node 24.16.0; 22 and 26 behave the same.
# Impact: After a migration adds a column, a replica with the old schema acknowledges changes that it has discarded.
# Workaround: Send the schema version with each changeset.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.mjs <<'JS'
import { DatabaseSync } from 'node:sqlite'

function open(...columns) {
  const database = new DatabaseSync(':memory:')
  if (columns.length > 0) database.exec(`CREATE TABLE orders (${columns})`)
  return database
}

/** Replicates a new order; returns the receiver's result and its number of orders. */
function sent(from, to) {
  const session = from.createSession()
  from.exec('INSERT INTO orders (number) VALUES (4711)')
  const returned = to.applyChangeset(session.changeset())
  const hasTable = to.prepare('SELECT name FROM sqlite_schema').get() !== undefined
  return { returned, orders: hasTable ? to.prepare('SELECT count(*) AS count FROM orders').get().count : 0 }
}

const [number, note] = ['number INTEGER PRIMARY KEY', 'note TEXT']
const seen = {
  'one schema': sent(open(number), open(number)),
  'a new column at the sender': sent(open(number, note), open(number)),
  'no such table': sent(open(number), open()),
  'no primary key': sent(open('number INTEGER'), open('number INTEGER')),
}
console.log(`Node ${process.version}, one order is sent:`, seen)
const results = Object.values(seen)
process.exitCode = results.every((one) => one.returned) && results.map((one) => one.orders).join() === '1,0,0,0' ? 0 : 1
JS
./node/bin/node --no-warnings try.mjs

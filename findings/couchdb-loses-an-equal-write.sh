#!/usr/bin/env bash
# Expected: When two PouchDB or CouchDB replicas update a document during a partition, both revisions are kept as a
#   conflict for the application to resolve.
# Actual: A revision id is a content hash, so identical updates become one revision. Two replicas that each increment 1
#   to 2 converge on 2 without a conflict.
# Versions: PouchDB 9.0.0.
# Impact: Counters and inventories in offline applications lose updates, and no conflict handler runs.
# Workaround: Write one document per increment, or add a random field.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund pouchdb-core@9.0.0 pouchdb-adapter-memory@9.0.0 pouchdb-replication@9.0.0
cat >try.cjs <<'JS'
const PouchDB = require('pouchdb-core')
PouchDB.plugin(require('pouchdb-adapter-memory')).plugin(require('pouchdb-replication'))

/** Two partitioned replicas each add to a stock of 1; returns their state after they synchronize. */
async function together(...steps) {
  const [here, there] = ['here', 'there'].map((name) => new PouchDB(name + steps, { adapter: 'memory' }))
  await here.put({ _id: 'stock', count: 1 })
  await here.replicate.to(there)
  for (const [i, replica] of [here, there].entries()) {
    const stock = await replica.get('stock')
    await replica.put({ ...stock, count: stock.count + steps[i] })
  }
  await here.sync(there)
  const { count, _conflicts = [] } = await here.get('stock', { conflicts: true })
  return { count, conflicts: _conflicts.length }
}

async function main() {
  const [unequal, equal] = [await together(1, 2), await together(1, 1)]
  console.log(`PouchDB ${PouchDB.version}: 1, and steps of 1 and 2 apart:`, unequal, '1, and steps of 1 and 1:', equal)
  process.exitCode = unequal.conflicts === 1 && equal.conflicts === 0 && equal.count === 2 ? 0 : 1
}
main()
JS
node try.cjs

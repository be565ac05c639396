#!/usr/bin/env bash
# Expected: `collection.watch()` in the MongoDB driver opens a change stream, so calling it before reading all documents
#   misses no change.
# Actual: The driver contacts the server only when the first change is requested. Writes between the read and that
#   request are silently missed.
# Versions: mongodb 7.10.1 (npm) and MongoDB 8.3.7.
# Impact: Caches, search indexes and read models occasionally lack a document until they are rebuilt.
# Workaround: Call `tryNext()` before reading.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund mongodb@7.10.1
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./server --channel conda-forge mongodb=8.3.7 >install.log
mkdir data
./server/bin/mongod --dbpath data --bind_ip 127.0.0.1 --port 26525 --nounixsocket --replSet one >server.log &
cat >try.mjs <<'JS'
import { setTimeout as pause } from 'node:timers/promises'
import { MongoClient } from 'mongodb'

const address = '127.0.0.1:26525'
const setup = await new MongoClient(`mongodb://${address}/?directConnection=true`).connect()
await setup.db('admin').command({ replSetInitiate: { _id: 'one', members: [{ _id: 0, host: address }] } })
await setup.close()
const client = await new MongoClient(`mongodb://${address}/?replicaSet=one`).connect()

/** Builds a copy: watches, reads all documents, and then applies changes until the last order arrives. */
async function copy(name, begin) {
  const orders = client.db('shop').collection(name)
  await orders.insertOne({ _id: 'first' })
  const changes = orders.watch()
  await begin(changes)
  const seen = (await orders.find().toArray()).map((order) => order._id)
  await orders.insertOne({ _id: 'second' })
  setTimeout(() => orders.insertOne({ _id: 'last' }), 1000)
  while (seen.at(-1) !== 'last') seen.push((await changes.next()).documentKey._id)
  await changes.close()
  return seen.join()
}

const plain = await copy('plain', () => pause(500))
const asked = await copy('asked', (changes) => changes.tryNext())
await client.close()
console.log('mongodb 7.10.1, of the orders first, second and last, a reader who watches before it reads has', plain)
console.log('with tryNext() before it reads:', asked)
process.exitCode = plain === 'first,last' && asked === 'first,second,last' ? 0 : 1
JS
node try.mjs

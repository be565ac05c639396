#!/usr/bin/env bash
# Expected: If the callback of lmdb's `transaction()` throws, its writes are rolled back.
# Actual: The promise rejects, but the earlier writes are committed, because `transaction()` shares one transaction with
#   all concurrent writes. Only `transactionSync()` and `childTransaction()` roll back.
# Versions: lmdb 3.5.9.
# Impact: A transfer that throws midway is reported as failed, but is half applied.
# Workaround: Validate before the first put, or use `childTransaction()`.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund lmdb@3.5.9
cat >try.mjs <<'JS'
import { open } from 'lmdb'

const db = open({ path: './data' })

/** Debits 10 from ann, and then finds that the recipient does not exist. */
async function transferWith(method) {
  await db.put('ann', 100)
  const move = () => {
    db.put('ann', db.get('ann') - 10)
    if (!db.doesExist('bob')) throw new Error('no such account')
  }
  try {
    await db[method](move)
  } catch (error) {
    return { error: error.message, ann: db.get('ann') }
  }
}

const seen = {}
for (const method of ['transaction', 'childTransaction', 'transactionSync']) seen[method] = await transferWith(method)
await db.close()
console.log('lmdb 3.5.9, after a transfer that threw:', seen)
const errors = Object.values(seen).map((one) => one.error)
const balances = Object.values(seen).map((one) => one.ann)
process.exitCode = errors.every((text) => text === 'no such account') && balances.join() === '90,100,100' ? 0 : 1
JS
node try.mjs

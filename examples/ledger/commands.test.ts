import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect } from 'epaxos'
import { checkMachine, testCluster } from 'epaxos/testing'
import { ledger, REQUEST_TTL_MS, statementPrefix } from './commands.ts'

test('the commands obey the rules of replication', () => {
  checkMachine(ledger, [
    ['open', 'ada', 100],
    ['open', 'bob', 100],
    ['transfer', 'ada', 'rent', 'bob', 30],
    ['hold', 'ada', 'hotel', 50, 60_000],
    ['hold', 'bob', 'car', 10, 1],
    ['balances', 'ada', 'bob'],
    ['capture', 'ada', 'hotel', 'bob'],
  ])
})

test('a request is applied once, and a hold is either captured or released', async () => {
  await using cluster = await testCluster({ machine: ledger, replicas: 1 })
  await using db = await connect(cluster.replica(0))
  await db.call('open', 'ada', 100)
  await db.call('open', 'bob', 100)
  const seq = await db.call('transfer', 'ada', 'rent', 'bob', 30)
  assert.equal(await db.call('transfer', 'ada', 'rent', 'bob', 30), seq)
  await assert.rejects(db.call('transfer', 'ada', 'rent', 'bob', 31), { code: 'id_reused', command: 'transfer' })
  assert.ok(((await db.ttl('request/{ada}/rent')) ?? Number.POSITIVE_INFINITY) <= REQUEST_TTL_MS)

  await db.call('hold', 'ada', 'hotel', 50, 60_000)
  await db.call('hold', 'ada', 'car', 20, 60_000)
  await assert.rejects(db.call('transfer', 'ada', 'food', 'bob', 1), { code: 'insufficient_funds' })
  await db.call('capture', 'ada', 'car', 'bob')
  await cluster.advance(61_000)
  await assert.rejects(db.call('capture', 'ada', 'hotel', 'bob'), { code: 'no_hold' })
  assert.deepEqual(await db.call('balances', 'ada', 'bob'), [
    { available: 50, held: 0 },
    { available: 150, held: 0 },
  ])

  const { entries } = await db.entries({ prefix: statementPrefix('ada'), reverse: true, limit: 3 })
  const latest = entries.map(({ value }) => JSON.parse(new TextDecoder().decode(value)).type)
  assert.deepEqual(latest, ['released', 'captured', 'held'])
})

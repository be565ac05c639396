import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect, incrementCommand, putCommand } from 'epaxos'
import { checkMachine, testCluster } from 'epaxos/testing'
import { createStore, ELECTION } from './commands.ts'

test('the commands obey the rules of replication', () => {
  const election = [incrementCommand(`leaders/${ELECTION}/token`, 1), putCommand(`leaders/${ELECTION}/holder`, 'me')]
  const { pairs } = checkMachine(createStore, [
    ['restock', 'tea', 3],
    ['placeOrder', 'a', 'tea', 2],
    ['placeOrder', 'b', 'rice', 1],
    ...election,
    ['undelivered', 1, 'a'],
    ['markDelivered', 1, 'a'],
    ['order', 'a'],
    ['markDelivered', 0, 'b'],
  ])
  assert.ok(pairs > 0)
})

test('a deposed leader can neither fetch a message nor mark it as delivered', async () => {
  await using cluster = await testCluster({ machine: createStore, replicas: 1 })
  const db = await connect(cluster.replica(0))
  await db.call('restock', 'tea', 1)
  const order = await db.call('placeOrder', 'a', 'tea', 1)
  const deposed = await db.elect(ELECTION)
  await deposed.resign()
  await assert.rejects(db.call('undelivered', deposed.term, 'a'), { code: 'fenced' })
  const { term } = await db.elect(ELECTION)
  await assert.rejects(db.call('markDelivered', deposed.term, 'a'), { code: 'fenced' })
  await db.call('markDelivered', term, 'a')
  assert.deepEqual(await db.call('order', 'a'), { ...order, deliveredInTerm: term })
})

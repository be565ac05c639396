import assert from 'node:assert/strict'
import { test } from 'node:test'
import { incrementCommand } from 'epaxos'
import { checkMachine } from 'epaxos/testing'
import { createStore, ELECTION } from './commands.ts'

test('the commands obey the rules of replication', () => {
  const election = incrementCommand(`leaders/${ELECTION}/token`, 1)
  const { pairs } = checkMachine(createStore, [
    ['restock', 'tea', 3],
    ['placeOrder', 'a', 'tea', 2],
    ['placeOrder', 'b', 'rice', 1],
    election,
    ['undelivered', 1, 'a'],
    ['markDelivered', 1, 'a'],
    ['order', 'a'],
    ['markDelivered', 0, 'b'],
  ])
  assert.ok(pairs > 0)
})

test('a deposed leader can neither fetch a message nor mark it as delivered', () => {
  const { undelivered, markDelivered } = createStore().commands
  const order = { item: 'tea', count: 1, deliveredInTerm: null }
  const message = { order: 'a', text: 'ship 1 of tea' }
  assert.throws(() => undelivered.read([2, message], 1), { code: 'fenced' })
  assert.throws(() => markDelivered.run([2, order, message], 1), { code: 'fenced' })
  assert.deepEqual(markDelivered.run([2, order, message], 2).values, [2, { ...order, deliveredInTerm: 2 }, undefined])
})

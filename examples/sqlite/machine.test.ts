import { test } from 'node:test'
import { checkMachine } from 'epaxos/testing'
import { command, sqliteMachine } from './machine.ts'

test('the machine obeys the rules of replication', () => {
  checkMachine(
    () => sqliteMachine(':memory:'),
    [
      command('deposit', { name: 'Ada', amount: 100 }),
      command('deposit', { name: 'Zoë\n', amount: 5 }),
      command('transfer', { from: 'Ada', to: 'Zoë\n', amount: 30 }),
      command('balance', { name: 'Ada' }),
      // These change nothing.
      command('transfer', { from: 'Zoë\n', to: 'Ada', amount: 1000 }),
      command('transfer', { from: 'Ada', to: 'Bob', amount: 1 }),
      command('deposit', { name: 'Ada', amount: 0.5 }),
      command('deposit', { name: 'Ada', amount: 'all' }),
      command('deposit', { name: 'Ada', amount: Number.MAX_SAFE_INTEGER }),
      command('total'),
    ],
  )
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkMachine, testCluster } from 'epaxos/testing'
import { command, sqliteMachine } from './machine.ts'
import { VERSIONS } from './schema.ts'

test('all migrations succeed', async () => {
  const cluster = await testCluster({ machine: () => sqliteMachine(VERSIONS), replicas: 1 })
  const result = await cluster.replica(0).query(command('lastMigration'))
  assert.deepEqual(JSON.parse(Buffer.from(result).toString()).rows, [{ version: VERSIONS.length - 1, error: null }])
  await cluster.close()
})

test('the machine obeys the rules of replication', () => {
  checkMachine(
    () => sqliteMachine(VERSIONS),
    [
      command('deposit', { name: 'Ada', amount: 100 }),
      command('deposit', { name: 'Zoë\n', amount: 5 }),
      command('transfer', { from: 'Ada', to: 'Zoë\n', amount: 30 }),
      command('setEmail', { name: 'Ada', email: 'ada@example.com' }),
      command('balance', { name: 'Ada' }),
      // These change nothing.
      command('transfer', { from: 'Zoë\n', to: 'Ada', amount: 1000 }),
      command('transfer', { from: 'Ada', to: 'Bob', amount: 1 }),
      command('deposit', { name: 'Ada', amount: 0.5 }),
      command('deposit', { name: 'Ada', amount: 'all' }),
      command('deposit', { name: 'Ada', amount: '9223372036854775807' }),
      command('total'),
    ],
  )
})

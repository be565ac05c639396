import { once } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { agreedTime, jsonMachine, KeyValueStore, machineVersion } from '../../../src/index.ts'
import { jsonCall } from '../../../src/store/json/call.ts'
import { testCluster, withContext } from '../../../src/testing/index.ts'
import { rejects, throws } from '../../support/throws.ts'

const test = suite('what a JSON command may use')

const commands = { get: { since: 2, keys: () => [], read: () => machineVersion() } }

test('the version defaults to the highest since, and must not be lower', () => {
  assert.is(jsonMachine(commands).create().versioning.version, 2)
  assert.is(new KeyValueStore({ commands, version: 5 }).versioning.version, 5)
  for (const version of [1, -1, 2.5, 2 ** 32, '3', null] as number[])
    throws(() => jsonMachine(commands, { version }), ['configuration', /invalid version/], `${version}`)
  for (const options of [{ since: 3 }, 3, null]) throws(() => jsonMachine(commands, options as never), 'configuration')
  throws(() => new KeyValueStore({ version: 1 }), ['configuration', /invalid commands/])
})

test('withContext supplies the time and the version, until its function returns or throws', () => {
  const both = () => [withContext({ agreedTime: 9 }, agreedTime), agreedTime(), machineVersion()]
  assert.equal(withContext({ agreedTime: 7, machineVersion: 0 }, both), [9, 7, 0])
  throws(() => withContext({ agreedTime: 0, machineVersion: 1 }, agreedTime), 'clock')
  for (const ask of [agreedTime, machineVersion]) throws(ask, ['configuration', /withContext/])
  for (const context of [{ time: 1 }, { agreedTime: new Date() }, { machineVersion: -1 }, null])
    throws(() => withContext(context as never, () => 0), 'configuration')
})

test('propose and query from inside a command are refused, and end no process if they are ignored', async () => {
  let nest = () => {}
  const keys = () => ['spent']
  const machine = jsonMachine({
    charge: { keys, run: ([spent = 0]: [number?]) => ({ values: [spent + 10] }) },
    order: { keys, run: () => ({ result: nest() }) },
  })
  const cluster = await testCluster({ machine })
  const replica = cluster.replica(0)
  const { command } = jsonCall('charge', [])
  const nested: Promise<unknown>[] = []
  nest = () => {
    const bound = replica.withSignal(new AbortController().signal)
    for (const each of [replica, bound]) nested.push(each.propose(command), each.query(command))
  }
  const warned = once(process, 'warning')
  await replica.call('order')
  await cluster.advance(100)
  assert.is(await replica.get('spent'), null)
  assert.is(nested.length, 3 * 4)
  for (const call of nested) await rejects(call, ['bad_command', /must not call a replica/])
  assert.match((await warned)[0].message, 'must not call a replica')
  await cluster.close()
})

test('a command that calls the store fails, as it does in a replay before the replica is open', async () => {
  let nest: (() => unknown) | undefined
  const run = () => {
    void (nest as () => unknown)()
    return { values: [1] }
  }
  const machine = jsonMachine({ order: { keys: () => ['orders'], run } })
  const cluster = await testCluster({ machine })
  const replica = cluster.replica(0)
  const bound = replica.withSignal(new AbortController().signal)
  for (nest of [() => replica.call('order').then(String), () => bound.increment('orders'), () => replica.get('orders')])
    await rejects(replica.call('order'), ['command_failed', /must not call a replica/])
  nest = undefined
  await cluster.deploy(machine, [0])
  assert.is(await cluster.replica(0).get('orders'), null)
  await cluster.close()
})

test.run()

import { once } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { agreedTime, jsonMachine, KeyValueStore, machineVersion } from '../../src/index.ts'
import { testCluster, withContext } from '../../src/testing/index.ts'
import { rejects, throws } from '../support/throws.ts'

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

test('calls of a replica from inside a command are refused, and end no process if they are ignored', async () => {
  let nest = () => {}
  const keys = () => ['spent']
  const machine = jsonMachine({
    charge: { keys, run: ([spent = 0]: [number?]) => ({ values: [spent + 10] }) },
    order: { keys, run: () => ({ result: nest() }) },
  })
  const cluster = await testCluster({ machine })
  const replica = cluster.replica(0)
  const nested: Promise<unknown>[] = []
  nest = () => {
    const bound = replica.withSignal(new AbortController().signal)
    nested.push(replica.call('charge'), bound.call('charge'), replica.increment('spent'), replica.get('spent'))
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

test.run()

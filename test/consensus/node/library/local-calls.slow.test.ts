import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect, jsonMachine } from '../../../../src/index.ts'
import { testCluster } from '../../../../src/testing/index.ts'
import { ask, codeOf } from '../../../server/http/ask.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'

const test = suite('stale and min calls')

const machine = jsonMachine({
  set: {
    keys: (key: string) => [key],
    run: (_: [number?], _key: string, value: number) => ({ values: [value] }),
  },
  sum: { keys: (...keys: string[]) => keys, read: (values: number[]) => values.reduce((sum, n = 0) => sum + n, 0) },
})

const SEVERAL = [['a'], ['a', 'b'], ['x:1', 'a', '{t}1', '{t}2']]

test('a replica that is cut off serves them, for one key or several, and refuses a write', async () => {
  await using cluster = await testCluster({ machine })
  const replica = cluster.replica(0)
  await using db = await connect(replica)
  await db.call('set', 'a', 1)
  await cluster.partition([0])
  await cluster.replica(1).call('set', 'a', 2)
  await cluster.advance(5000)
  for (const caller of [db, replica]) {
    for (const keys of SEVERAL) {
      assert.is(await caller.callLocal('sum', keys), 1)
      assert.is(await caller.callLocal('sum', keys, { consistency: 'stale' }), 1)
    }
    for (const consistency of ['min', 'stale'] as const) {
      // @ts-expect-error: the command writes.
      await rejects(caller.callLocal('set', ['a', 3], { consistency }), ['bad_command', /must not write: .* with call/])
    }
    await rejects(caller.callLocal('sum', []), ['bad_command', /read 1 to 512/])
    await rejects(caller.callLocal('sum', 'a' as never), ['bad_command', /must be an array/])
    await rejects(caller.callLocal('sum', ['a'], { consistency: 'log' as never }), ['bad_command', /min or stale/])
    const many = Array.from({ length: 511 }, (_, i) => `${i}:`)
    assert.is(await caller.callLocal('sum', [...many, 'a']), 1)
  }
})

test('a min call waits for the writes of its token to each of its keys', async () => {
  for (const written of ['x:1', 'a', '{t}2']) {
    await using cluster = await testCluster({ machine, requestTimeoutMs: 60_000 })
    await cluster.partition([0])
    await cluster.replica(1).call('set', written, 7)
    let sum: unknown = 'pending'
    const { token } = cluster.replica(1)
    const call = cluster.replica(0).callLocal('sum', ['x:1', 'a', '{t}1', '{t}2'], { token })
    call.then((result) => (sum = result)).catch((error) => (sum = error))
    await cluster.advance(1000)
    assert.is(sum, 'pending')
    await cluster.heal()
    assert.is(await call, 7)
  }
})

test('over HTTP, they work without a quorum', async () => {
  const replicas = await Replicas.open({ machine: () => machine.create() })
  try {
    const call = (path: string, args: unknown[], headers = {}) =>
      ask(replicas.url(0), 'POST', `/call/${path}`, JSON.stringify(args), headers)
    const token = { 'Epaxos-Token': String((await call('set', ['a', 4])).headers['epaxos-token']) }
    await Promise.all([1, 2].map((id) => replicas.replica(id).close()))
    await until(async () => (await ask(replicas.url(0), 'GET', '/readyz')).status !== 200, 'the loss of the quorum')
    assert.is(codeOf(await call('sum', ['a', 'b'])), 'not_ready')
    assert.is((await call('sum?consistency=stale', ['a', 'b'])).text.trim(), '4')
    assert.is((await call('sum?consistency=min', ['a', 'b'], token)).text.trim(), '4')
    assert.is(codeOf(await call('sum?consistency=min', ['a'])), 'malformed')
    assert.is(codeOf(await call('set?consistency=stale', ['a', 5])), 'bad_command')
    assert.is(codeOf(await call('set?consistency=min', ['a', 5], token)), 'bad_command')
  } finally {
    await replicas.close()
  }
})

test.run()

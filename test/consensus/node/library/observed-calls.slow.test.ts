import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type CommandEvent, connect, jsonMachine } from '../../../../src/index.ts'
import { testCluster } from '../../../../src/testing/index.ts'
import { ask } from '../../../server/http/ask.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'

const test = suite('what commands do')

function overdraw(): never {
  throw Object.assign(new RangeError('too much'), { missing: 3 })
}

const keys = () => ['a']
const machine = jsonMachine({
  put: { keys, run: (_: unknown, length: number) => ({ values: ['x'.repeat(length)] }) },
  get: { keys, read: () => 1 },
  fail: { keys, run: overdraw },
  'odd\t"\\\n': { keys, read: () => 1 },
})

const events: CommandEvent[] = []
const collect = (event: unknown) => void events.push(event as CommandEvent)
const taken = () => events.splice(0).map(({ name, outcome }) => `${name} ${outcome}`)
test.before(() => subscribe('epaxos:command', collect))
test.after(() => void unsubscribe('epaxos:command', collect))
test.before.each(() => void taken())

test('only the replica that took a call publishes it, with the original error, and not in a replay', async () => {
  await using cluster = await testCluster({ machine })
  const db = await connect(cluster.replica(1))
  await db.call('put', 1)
  await cluster.replica(2).call('get')
  await db.callLocal('get', [], { consistency: 'stale' })
  const error = await db.call('fail').catch((error) => error)
  assert.equal([error.name, error.command, error.message], ['CommandError', 'fail', 'RangeError: too much'])
  await db.close()
  for (const id of [0, 1, 2]) await cluster.restart(id)
  const { error: original, startMs, durationMs } = events.at(-1) as CommandEvent
  assert.match((original as Error).stack as string, /at (\S+\.)?overdraw/)
  assert.is((original as { missing: number }).missing, 3)
  assert.ok(startMs > performance.timeOrigin && durationMs > 0)
  assert.equal(taken(), ['put done', 'get done', 'get done', 'fail failed'])
})

test('a call that is rolled back after its function has returned does not count as done', async () => {
  await using cluster = await testCluster({ machine, replicas: 1, memoryLimitBytes: 1 << 20 })
  const replica = cluster.replica(0)
  assert.is(await replica.call('put', (1 << 20) - 2).catch(({ code }) => code), 'memory_full')
  assert.equal([...new Set(taken())], ['put exceeded'])
  const error = await replica.call('put', 1 << 20).catch((error) => error)
  assert.equal([error.code, error.command, taken().at(-1)], ['too_large', 'put', 'put failed'])
})

test('the metrics count the calls of each replica by command, whatever its name', async () => {
  const replicas = await Replicas.open({ machine: () => machine.create() })
  try {
    for (const name of ['get', 'get', 'fail']) await ask(replicas.url(0), 'POST', `/call/${name}`)
    const linesOf = async (id: number) =>
      (await ask(replicas.url(id), 'GET', '/metrics')).text.split('\n').filter((line) => /^epaxos_calls_/.test(line))
    const lines = await linesOf(0)
    assert.equal(
      lines.filter((line) => !line.endsWith(' 0')),
      ['epaxos_calls_total{outcome="done",command="get"} 2', 'epaxos_calls_total{outcome="failed",command="fail"} 1'],
    )
    assert.ok(lines.includes('epaxos_calls_total{outcome="done",command="odd\t\\"\\\\\\n"} 0'))
    assert.equal((await linesOf(1)).filter((line) => line.endsWith(' 0')).length, 12)
  } finally {
    await replicas.close()
  }
})

test.run()

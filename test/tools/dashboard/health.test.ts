import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { HealthMeter, hotKeysOf } from '../../../src/tools/dashboard/health.ts'
import { Model } from '../../../src/tools/dashboard/model.ts'
import { eventOf } from './events.ts'
import { NONE, status, vitals } from './statuses.ts'

const test = suite('the health of a cluster')

test('rates are those of the last seconds', () => {
  const meter = new HealthMeter()
  const all = (fast: number, slow: number, commands: number) =>
    [0, 1, 2].map((id) => status(id, { counts: { fast, slow, recovered: 0, commands } }))
  assert.is(meter.take(vitals(1000, all(100, 100, 5000))).commandsPerSecond, 0)
  const health = meter.take(vitals(3000, all(180, 120, 7000)), ['hot'])
  assert.is(health.commandsPerSecond, 1000)
  assert.is(health.fastRatio, 0.8)
  assert.is(health.slow.length, 1)
  assert.match(health.slow[0]!, /^20 % of writes take the slow path.*same keys: hot\.$/)
})

test('a healthy cluster has nothing that is slow', () => {
  assert.equal(new HealthMeter().take(vitals(1000, [status(0), status(1), status(2)])).slow, [])
})

test('bottlenecks are described in sentences', () => {
  const slow = [
    status(0, { roundTripMs: { 1: 1, 2: 180 }, oldestUncommittedMs: 3000 }),
    status(1, { journalWriteMs: 40, counts: { ...NONE, commands: 20 } }),
  ]
  const meter = new HealthMeter()
  meter.take(vitals(0, [status(0), status(1), status(2)]))
  assert.equal(meter.take(vitals(1000, [...slow, status(2)])).slow, [
    'The round trip to replica 2 takes 180 ms: it is far away or short of CPU.',
    'Disk writes on replica 1 take 40 ms: consider a faster disk.',
    'Some commands are uncommitted after 3000 ms: too few replicas respond.',
  ])
})

test('a disk is not blamed while the cluster is idle, but a very slow one is after a single write', () => {
  const adviceAfter = (commands: number, journalWriteMs: number) => {
    const meter = new HealthMeter()
    meter.take(vitals(0, [status(0, { journalWriteMs })]))
    return meter.take(vitals(5000, [status(0, { journalWriteMs, counts: { ...NONE, commands } })])).slow.length
  }
  assert.equal([adviceAfter(0, 900), adviceAfter(1, 40), adviceAfter(1, 900)], [0, 0, 1])
})

test('a replica that is up but reports no status raises no alarm, and its metrics are null', () => {
  const meter = new HealthMeter()
  const all = (commands: number) => [0, 1, 2].map((id) => status(id, { counts: { ...NONE, commands } }))
  meter.take(vitals(1000, all(0).slice(0, 1), [1, 2]))
  meter.take(vitals(2000, all(1000)))
  const { slow, replicas, verdict } = meter.take(vitals(3000, all(2000).slice(0, 2), [2]))
  assert.equal([slow, verdict.tone], [[], 'good'])
  assert.equal(
    replicas.map(({ isUp, state, commandsPerSecond }) => [isUp, state, commandsPerSecond]),
    [
      [true, 'up', 1000],
      [true, 'up', 1000],
      [true, 'no status', null],
    ],
  )
})

test('hot keys are those of instances that waited for others', () => {
  const model = new Model({ rows: 2 })
  for (let slot = 1; slot < 9; slot++) {
    model.add(eventOf(`0.${slot}`, { deps: [slot - 1, slot - 1], keys: [slot % 2 === 0 ? 'hot' : `k${slot}`] }))
    model.add(eventOf(`1.${slot}`, { deps: [0, slot - 1], keys: ['calm'] }))
  }
  assert.equal(hotKeysOf(model), ['hot'])
})

test.run()

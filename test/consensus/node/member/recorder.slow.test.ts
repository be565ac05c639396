import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { InstanceObservers } from '../../../../src/consensus/node/member/instance-observers.ts'
import { KeyTrail } from '../../../../src/consensus/node/member/key-trail.ts'
import { type Recorded, Recorder } from '../../../../src/consensus/node/member/recorder.ts'
import { FootprintBuilder, hashed, hashKey } from '../../../../src/core/engine/footprint.ts'
import type { Instance } from '../../../../src/core/protocol/instance.ts'
import { declareKey, namespaceOf } from '../../../../src/store/encoding/namespaces.ts'

const test = suite('the instance recorder')
const bytes = (text: string) => new TextEncoder().encode(text)

function footprintOf(...keys: string[]) {
  const builder = new FootprintBuilder()
  for (const key of keys) builder.write(bytes(key))
  return builder.take()
}

function touches(trail: KeyTrail, at: number, key: string): boolean {
  const namespace = namespaceOf(bytes(key))
  hashKey(bytes(key))
  return trail.touches(at, hashed.lo, hashed.hi, namespace)
}

test('the trail finds keys in the last footprints, and evicts the oldest', () => {
  const trail = new KeyTrail()
  const first = trail.add(footprintOf('a', 'b'))
  assert.equal(
    ['a', 'b', 'c'].map((key) => touches(trail, first, key)),
    [true, true, false],
  )
  const other = footprintOf('k', 'l')
  for (let i = 0; i < 400_000; i++) trail.add(other)
  assert.equal([trail.has(first), touches(trail, first, 'a')], [false, false])
  const places = Array.from({ length: 1000 }, (_, i) => trail.add(footprintOf(`k${i}`, `l${i}`)))
  for (const [i, place] of places.entries()) assert.is(touches(trail, place, `l${i}`), true)
})

test('a writer of a namespace touches its keys, and a command on another of its keys does not', () => {
  const [trail, builder] = [new KeyTrail(), new FootprintBuilder()]
  declareKey(builder, true, bytes('a:1'))
  builder.writeNamespace(namespaceOf(bytes('b:1')))
  const at = trail.add(builder.take())
  assert.equal(
    ['a:1', 'a:2', 'b:2', 'b'].map((key) => touches(trail, at, key)),
    [true, false, true, false],
  )
})

test('a footprint that is too large is cut, and everything touches every key', () => {
  const trail = new KeyTrail()
  assert.is(trail.isTruncated, false)
  const large = trail.add(footprintOf(...Array.from({ length: 20_000 }, (_, i) => `k${i}`)))
  assert.equal([touches(trail, large, 'k0'), trail.isTruncated], [true, true])
  const builder = new FootprintBuilder()
  builder.everything()
  assert.is(touches(trail, trail.add(builder.take()), 'whatever'), true)
})

test('a dependency is a conflict only if one of the two instances writes a key that the other accesses', () => {
  const observers = new InstanceObservers({ member: null })
  const options = { machine: {}, engine: { replicas: 6 }, clock: { now: () => 1 }, observers }
  const core = { executed: { has: () => true }, instance: () => undefined }
  const recorder = new Recorder({ options, core, time: { now: () => 1 } } as unknown as Recorded)
  const propose = (row: number, written: string, read: string, commands = new Uint8Array(64)) => {
    const builder = new FootprintBuilder()
    if (written === '*') builder.everything()
    else builder.write(bytes(written))
    builder.read(bytes(read))
    const instance = { row, slot: 1, deps: [1, 1, 1, 1, 1, 1], batch: { commands, footprint: builder.take() } }
    recorder.step(instance as unknown as Instance, 'committed', null)
  }
  propose(0, 'a', 'b')
  propose(1, 'x', 'b')
  propose(2, 'x', 'a')
  propose(3, 'b', 'x')
  propose(4, '*', 'x')
  // A barrier has no commands.
  propose(5, '*', 'x', new Uint8Array(0))
  assert.equal(recorder.account(0, 1).conflicts, ['2.1', '3.1', '4.1'])
})

test('a replica reports how far back it knows the keys of all instances', () => {
  let nowMs = 1000
  const options = {
    machine: {},
    engine: { replicas: 1 },
    clock: { now: () => nowMs },
    observers: new InstanceObservers({ member: null }),
  }
  const recorder = new Recorder({ options } as unknown as Recorded)
  assert.equal(recorder.reach, { lastMs: 0, isTruncated: false })
  const commands = new Uint8Array(64)
  const propose = (slot: number, ...keys: string[]) => {
    nowMs++
    const instance = { row: 0, slot, ballot: 0, batchNumber: 0, deps: [slot - 1] }
    const batch = { commands, footprint: footprintOf(...keys) }
    recorder.step({ ...instance, batch } as unknown as Instance, 'preaccepted', null)
  }
  for (let slot = 1; slot < 20_000; slot++) propose(slot, `k${slot}`)
  // The first step of one that is recovered may come before its batch.
  recorder.step({ row: 0, slot: 20_000, ballot: 5, deps: null, batch: null } as unknown as Instance, 'recovering', null)
  propose(20_000, 'k20000')
  const { lastMs } = recorder.reach
  assert.ok(lastMs > 10_000 && lastMs < 20_000, String(lastMs))
  const known = (slot: number) => recorder.touching(bytes(`k${slot}`), 3).map((instance) => instance.slot)
  const first = 20_001 - lastMs
  assert.equal([known(first - 1), known(first), known(20_000)], [[], [first], [20_000]])
  // Large batches need the space of others.
  const many = Array.from({ length: 20_000 }, (_, i) => `m${i}`)
  for (let slot = 20_001; slot <= 20_100; slot++) propose(slot, ...many)
  assert.equal([recorder.reach.isTruncated, recorder.reach.lastMs < 100], [true, true])
})

test('an instance is shown with all its steps or not at all, 1,000 in a second', () => {
  const observers = new InstanceObservers({ member: null })
  const end = observers.observe(() => {})
  const steps = new Map<number, number>()
  for (let slot = 1; slot <= 5000; slot++) {
    for (const isLast of [false, false, true]) {
      // Each ends long after it began.
      const nowMs = slot / 5 + (isLast ? 150 : 0)
      if (observers.samples(0, slot, isLast, nowMs)) steps.set(slot, (steps.get(slot) ?? 0) + 1)
    }
  }
  assert.ok([...steps.values()].every((count) => count === 3))
  assert.ok(steps.size >= 900 && steps.size <= 1200, String(steps.size))
  assert.is(observers.skipped, 5000 - steps.size)
  end()
  assert.is(observers.isObserved, false)
})

test('an instance that started before the observer subscribed is not shown', () => {
  const observers = new InstanceObservers({ member: null })
  observers.observe(() => {})
  assert.equal([observers.samples(1, 5, true, 1000), observers.skipped], [false, 0])
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { GroupReader } from '../../../src/consensus/execution/group-reader.ts'
import { encodeSweep, GroupKind, OPENED_MARK } from '../../../src/consensus/execution/groups.ts'
import { prepareGroup } from '../../../src/consensus/execution/prepare-group.ts'
import { Status } from '../../../src/consensus/execution/results.ts'
import { RESULT_COST_BYTES, type Session } from '../../../src/consensus/execution/session.ts'
import { SessionRegistry } from '../../../src/consensus/execution/sessions.ts'
import type { SessionLimits } from '../../../src/consensus/execution/sweep.ts'
import { Sweeper } from '../../../src/consensus/node/clients/session-sweeper.ts'
import { WriteLimits } from '../../../src/consensus/node/limits/write-limits.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { MIN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { partsOf, restore, snapshotOf } from '../../support/machines/sessions.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { assertWithin, quickestMs, references } from '../../support/time-limits.ts'
import { reduced, volume } from '../../support/volumes.ts'

const test = suite('sweeps of sessions')

const LIMITS: SessionLimits = { bytes: 1 << 20, numbers: 1 << 20, sessions: 1 << 20, tombstones: 1 << 20 }

/** Executes request `number` of a session, with a result of `size` bytes. */
function execute(registry: SessionRegistry, id: string, number: number, size: number): Status {
  const session = registry.open(id)
  if (session === null) return Status.expired
  const status = session.classify(number, 0)
  if (status === Status.applied) session.enter(number, new Uint8Array(size))
  return status
}

function judge(registry: SessionRegistry, id: string, number: number): Status {
  return registry.open(id)?.classify(number, 0) ?? Status.expired
}

test('a sweep does not depend on the order in which sessions were added, and the registries stay equal', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  let swept = 0
  const count = reduced(200, 40)
  for (let round = 0; round < count; round++) {
    const limits = {
      bytes: 2000 + random.below(4000),
      numbers: 20 + random.below(40),
      sessions: 4 + random.below(10),
      tombstones: 20 + random.below(40),
    }
    const [one, other] = [new SessionRegistry(limits), new SessionRegistry(limits)]
    for (let generation = 0; generation < 6; generation++) {
      const requests = Array.from({ length: random.below(30) }, () => ({
        id: `s${random.below(12)}`,
        size: random.below(200),
      }))
      // Sessions do not interfere: their requests come in another order, those of one session in the same.
      const byId = [...requests].sort((a, b) => (a.id < b.id ? -1 : a.id > b.id ? 1 : 0))
      for (const [registry, list] of [
        [one, requests],
        [other, byId],
      ] as const) {
        const next = new Map<string, number>()
        for (const { id, size } of list) {
          const number = (next.get(id) ?? 100 * generation) + 1
          next.set(id, number)
          execute(registry, id, number, size)
        }
      }
      const what = `seed ${seed}, round ${round}`
      assert.is(one.hash(), other.hash(), what)
      const result = one.sweep(generation)
      assert.equal(result, other.sweep(generation), what)
      assert.is(one.hash(), other.hash(), what)
      assert.equal(partsOf(snapshotOf(one)), partsOf(snapshotOf(other)), what)
      const { resultsDropped = [], cut = [], expired = [] } = result ?? {}
      swept += resultsDropped.length + cut.length + expired.length
    }
  }
  assert.ok(swept > 5 * count, `seed ${seed}: ${swept}`)
  volume('sessions swept', swept)
})

test('a result that was swept is gone, and its request is remembered: it is never applied again', () => {
  const registry = new SessionRegistry(LIMITS)
  for (let number = 1; number <= 8; number++) execute(registry, 'large', number, 100_000)
  execute(registry, 'small', 1, 10)
  const { bytes, numbers } = registry.kept
  assert.is(bytes, 8 * 100_000 + 10 + 9 * RESULT_COST_BYTES)
  assert.equal(registry.sweep(0), { resultsDropped: ['large'], cut: [], expired: [] })
  assert.equal(registry.kept, { bytes: 10 + RESULT_COST_BYTES, numbers, sessions: 2, tombstones: 0 })
  for (let number = 1; number <= 8; number++) assert.is(judge(registry, 'large', number), Status.gone)
  assert.is(judge(registry, 'large', 9), Status.applied)
  assert.is(judge(registry, 'small', 1), Status.kept)
  const restored = new SessionRegistry(LIMITS)
  restore(restored, registry.capture().chunks)
  assert.is(restored.hash(), registry.hash())
  assert.equal(restored.kept, registry.kept)
  assert.is(judge(restored, 'large', 8), Status.gone)
})

test('long-idle sessions are swept first, then the largest ones', () => {
  const registry = new SessionRegistry(LIMITS)
  const sizes: [string, number][] = [
    ['idle', 100_000],
    ['large', 400_000],
    ['middle', 300_000],
    ['small', 100],
  ]
  for (const [id, size] of sizes) execute(registry, id, 1, size)
  assert.equal(registry.sweep(0)?.resultsDropped, ['large'], 'of one generation the largest')
  for (const id of ['large', 'middle', 'small']) execute(registry, id, 2, id === 'large' ? 500_000 : 10)
  assert.equal(registry.sweep(1)?.resultsDropped, ['idle', 'large'])
  assert.is(registry.sweep(1), null, 'another sweep has ended it')
  assert.is(registry.generation, 2)
})

test('numbers are cut up to the highest one: none of these is applied, the next one is', () => {
  const registry = new SessionRegistry({ ...LIMITS, numbers: 100 })
  for (let number = 1; number <= 79; number += 2) execute(registry, 'greedy', number, 1)
  execute(registry, 'greedy', 900_000, 1)
  for (let number = 1; number <= 40; number++) execute(registry, 'other', number, 1)
  assert.equal(registry.sweep(0)?.cut, ['greedy'])
  assert.is(judge(registry, 'greedy', 2), Status.expired)
  assert.is(judge(registry, 'greedy', 900_000), Status.expired)
  assert.is(judge(registry, 'greedy', 900_001), Status.applied)
  assert.is(judge(registry, 'other', 7), Status.kept)
})

test('too many sessions: the oldest ones are closed permanently', () => {
  const registry = new SessionRegistry({ ...LIMITS, sessions: 8 })
  for (let i = 0; i < 3; i++) execute(registry, `idle ${i}`, 1, 1)
  registry.sweep(0)
  for (let i = 0; i < 4; i++) execute(registry, `busy ${i}`, 1, 1)
  assert.equal(registry.sweep(1)?.expired, ['idle 0', 'idle 1', 'idle 2'])
  assert.is(registry.open('idle 1'), null)
  assert.is(judge(registry, 'busy 1', 1), Status.kept)
})

/** The name of a session that a command opened. */
function openedName(name: string): string {
  return String.fromCharCode(OPENED_MARK) + name
}

for (const [crowd, other] of [
  [(i: number) => `chosen ${i}`, openedName],
  [(i: number) => openedName(`${i}`), (name: string) => `chosen ${name}`],
] as const) {
  test(`many sessions like ${JSON.stringify(crowd(1))} take nothing from ${JSON.stringify(other('x'))}`, () => {
    const registry = new SessionRegistry({ bytes: 8000, numbers: 40, sessions: 16, tombstones: 20 })
    const idle = ['a', 'b', 'c'].map(other)
    for (const id of idle) {
      registry.openNew(id)
      execute(registry, id, 1, 10)
    }
    for (let i = 0; i < 100; i++) {
      registry.openNew(crowd(i))
      for (let number = 1; number <= 5; number++) execute(registry, crowd(i), number, 100)
      if (i % 4 === 3) registry.sweep(registry.generation)
    }
    for (const id of idle) assert.is(judge(registry, id, 1), Status.kept)
  })
}

test('while there are too many chosen names, only those are refused', () => {
  const limits = new WriteLimits({ has: (session) => session === 'known', areFinal: () => false }, false)
  const group = {
    kind: GroupKind.commands,
    count: 1,
    writeCommands: 1,
    returnedBytes: 0,
    changes: 1,
    session: '',
    first: 1,
    acknowledged: 0,
    seenEntries: 0,
  }
  const opening = { ...group, kind: GroupKind.open, count: 0, writeCommands: 0, session: openedName('x') }
  limits.areCrowded.chosen = true
  throws(() => limits.check({ ...group, session: 'new' }, 100), 'busy')
  for (const passes of [{ ...group, session: 'known' }, opening, group]) limits.check(passes, 100)
  limits.areFull.chosen = true
  throws(() => limits.check({ ...group, session: 'known' }, 100), 'busy')
  for (const passes of [{ ...group, session: openedName('x') }, opening, group]) limits.check(passes, 100)
})

test('a client cannot ask for a sweep', () => {
  const keys = new FootprintBuilder()
  throws(() => prepareGroup(encodeSweep(0), new KeyValueMachine(), keys), /malformed command group: invalid kind/)
})

test('a replica proposes one sweep at a time, when a registry is full or has grown enough', () => {
  const registry = new SessionRegistry({ ...LIMITS, sessions: 16 })
  const proposed: number[] = []
  let response = (): void => {}
  const limits = new WriteLimits(registry, false)
  const sweeper = new Sweeper({
    sessions: registry,
    limits,
    options: {
      identity: { members: { epoch: 0, isReadOnly: false, clusterVersion: MIN_CLUSTER_VERSION } },
      shares: { sessionBytes: Number.POSITIVE_INFINITY },
      sessionTtlMs: 1e9,
    },
    notReady: null,
    core: { id: 0 },
    proposals: {
      submitAlone: (command, respond) => {
        const reader = new GroupReader()
        reader.open(command, 0)
        proposed.push(reader.first)
        response = () => respond({ outcome: 'unknown', code: 'timeout', message: '' })
      },
    },
  })
  sweeper.poll(0)
  for (let i = 0; i < 3; i++) registry.open(`a${i}`)
  sweeper.poll(1)
  sweeper.poll(2)
  assert.equal(proposed, [0], 'an eighth has come')
  response()
  registry.sweep(0)
  sweeper.poll(2)
  for (let i = 0; i < 3; i++) registry.open(`b${i}`)
  sweeper.poll(3)
  assert.equal(proposed, [0], 'not so soon again')
  sweeper.poll(6000)
  assert.equal(proposed, [0, 1])
  response()
  registry.sweep(1)
  sweeper.poll(6000)
  for (let i = 0; i < 11; i++) registry.open(`c${i}`)
  sweeper.poll(6001)
  assert.ok(limits.areCrowded.chosen)
  assert.equal(proposed, [0, 1, 2], 'at once, where it is full')
})

test('hashing a registry of 176 sessions with 3.4 MB each takes no time', () => {
  const registry = new SessionRegistry()
  const result = new Uint8Array(3_400_000)
  for (let i = 0; i < 176; i++) (registry.open(`s${i}`) as Session).enter(1, result)
  const tookMs = quickestMs(() => registry.hash())
  assertWithin(tookMs, references(0.3), 'the hash')
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SessionClock, TTL_TICKS } from '../../../src/consensus/execution/age.ts'
import { GroupReader } from '../../../src/consensus/execution/group-reader.ts'
import { encodeTick, GroupKind, OPENED_MARK } from '../../../src/consensus/execution/groups.ts'
import { prepareGroup } from '../../../src/consensus/execution/prepare-group.ts'
import { Status } from '../../../src/consensus/execution/results.ts'
import { type ExpiredSessions, SessionRegistry } from '../../../src/consensus/execution/sessions.ts'
import { isCrowded, SESSION_LIMITS } from '../../../src/consensus/execution/sweep.ts'
import { Sweeper } from '../../../src/consensus/node/clients/session-sweeper.ts'
import { WriteLimits } from '../../../src/consensus/node/limits/write-limits.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { MIN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { restore } from '../../support/machines/sessions.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'

const test = suite('the age of sessions')

/** Returns the status of request `number` of a session, and executes it if it is to be applied. */
function request(registry: SessionRegistry, id: string, number: number): Status {
  const session = registry.open(id)
  const status = session?.classify(number, 0) ?? Status.expired
  if (status === Status.applied) session?.enter(number, Uint8Array.of(number))
  return status
}

/** Two of three members claim that the current tick has ended. */
function tick(registry: SessionRegistry, keepsNames = false): ExpiredSessions {
  registry.tick(registry.ticks, 0, 0, 2, keepsNames)
  return registry.tick(registry.ticks, 1, 0, 2, keepsNames) as ExpiredSessions
}

test('a majority ends a tick; a minority does not, however often it claims', () => {
  const clock = new SessionClock()
  for (let i = 0; i < 9; i++) assert.not.ok(clock.claim(0, 4, 0, 3, 1))
  assert.not.ok(clock.claim(0, 2, 0, 3, 1))
  assert.not.ok(clock.claim(1, 0, 0, 3, 1), 'not the present tick')
  assert.ok(clock.hasClaimed(4, 0) && clock.hasClaimed(2, 0))
  assert.not.ok(clock.hasClaimed(0, 0) || clock.hasClaimed(4, 1))
  assert.ok(clock.claim(0, 0, 0, 3, 1))
  assert.is(clock.ticks, 1)
  assert.not.ok(clock.hasClaimed(4, 0), 'the next tick has no claims')
  assert.not.ok(clock.claim(0, 1, 0, 3, 1), 'a late claim counts for nothing')
})

test('claims of an epoch do not count in the next one, where rows are other members', () => {
  const clock = new SessionClock()
  clock.claim(0, 0, 0, 2, 1)
  assert.not.ok(clock.claim(0, 1, 1, 2, 1))
  assert.ok(clock.claim(0, 0, 1, 2, 1))
})

test('names that stay after their TTL close no other session, and are never refused a new request', () => {
  for (const [old, recent, closed] of [
    [70, 6, 0],
    [10, 70, 0],
    [1, 75, 0],
    [10, 76, 26],
  ] as const) {
    const registry = new SessionRegistry({ ...SESSION_LIMITS, sessions: 100 })
    const namesOf = (word: string, length: number) => Array.from({ length }, (_, i) => `${word}-${i}`)
    for (const name of namesOf('old', old)) request(registry, name, 1)
    for (let i = 0; i <= TTL_TICKS; i++) tick(registry, true)
    for (const name of namesOf('recent', recent)) request(registry, name, 1)
    const copy = new SessionRegistry(registry.limits)
    restore(copy, registry.capture().chunks)
    assert.equal(registry.sweep(registry.generation), copy.sweep(copy.generation))
    assert.is(registry.hash(), copy.hash())
    assert.equal([registry.kept.sessions, registry.kept.tombstones], [Math.max(50, recent - closed), closed])
    for (const name of namesOf('old', old)) assert.is(request(registry, name, 2), Status.applied, name)
    const retries = namesOf('recent', recent).map((name) => request(registry, name, 1))
    assert.is(retries.filter((status) => status === Status.kept).length, recent - closed)
  }
})

test('a duplicate is never applied within the TTL after the last use, and then the session is removed', () => {
  const registry = new SessionRegistry()
  tick(registry)
  assert.is(request(registry, 'open', 1), Status.applied)
  assert.is(request(registry, 'closed', 1), Status.applied)
  registry.expire('closed')
  registry.openNew(`${String.fromCharCode(OPENED_MARK)}opened`)
  // The rest of the current tick does not count.
  for (let i = 0; i < TTL_TICKS; i++) {
    assert.equal(tick(registry), { sessions: [], tombstones: [] }, `tick ${i}`)
    // Classifying a request does not count as a use of the session; only `open` does.
    assert.ok(registry.has('open') && registry.has('closed'))
  }
  const copy = new SessionRegistry()
  restore(copy, registry.capture().chunks)
  assert.is(request(copy, 'open', 1), Status.kept)
  assert.is(request(copy, 'closed', 1), Status.expired)
  const aged = tick(registry)
  assert.equal([aged.sessions.length, aged.tombstones], [2, ['closed']])
  assert.is(registry.size, 0)
  assert.equal(registry.kept, { bytes: 0, numbers: 0, sessions: 0, tombstones: 0 })
  assert.is(request(registry, `${String.fromCharCode(OPENED_MARK)}opened`, 1), Status.expired)
  assert.is(request(registry, 'open', 1), Status.applied)
  assert.equal(tick(copy), { sessions: [...aged.sessions].slice(1), tombstones: ['closed'] }, 'the copy has used one')
})

test('a session that is in use never expires', () => {
  const registry = new SessionRegistry()
  for (let number = 1; number <= 3 * TTL_TICKS; number++) {
    assert.is(request(registry, 's', number), Status.applied)
    assert.equal(tick(registry).sessions, [])
  }
  assert.is(request(registry, 's', 1), Status.kept)
})

test('equal histories give equal hashes, through snapshots, ticks, sweeps and restarts', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  let removed = 0
  for (let round = 0; round < 60; round++) {
    const limits = { ...SESSION_LIMITS, sessions: 8, tombstones: 30 }
    let [one, other] = [new SessionRegistry(limits), new SessionRegistry(limits)]
    for (let step = 0; step < 400; step++) {
      const id = `s${random.below(40)}`
      const number = 1 + random.below(3)
      const row = random.below(3)
      const act = (registry: SessionRegistry) => {
        if (step % 5 < 3) return request(registry, id, number)
        if (step % 5 === 3)
          return random.below(1) + Number(registry.tick(registry.ticks, row, 0, 2)?.tombstones.length ?? 0)
        return registry.kept.sessions > 6 ? registry.sweep(registry.generation) : registry.expire(id)
      }
      const results = [act(one), act(other)]
      assert.equal(results[0], results[1], `seed ${seed}`)
      if (step % 5 === 3) removed += results[0] as number
      assert.is(one.hash(), other.hash(), `seed ${seed}, round ${round}, step ${step}`)
      if (random.chance(0.02)) {
        const restored = new SessionRegistry(limits)
        restore(restored, other.capture().chunks)
        other = restored
      }
    }
    ;[one, other] = [other, one]
  }
  assert.ok(removed > 100, `seed ${seed}: ${removed}`)
})

test('a client cannot send a tick, and a corrupt one is malformed', () => {
  const keys = new FootprintBuilder()
  throws(() => prepareGroup(encodeTick(0, 0), new KeyValueMachine(), keys), /malformed command group: invalid kind/)
  const whole = encodeTick(7, 3)
  const reader = new GroupReader()
  reader.open(whole, 0)
  assert.equal([reader.kind, reader.first, reader.acknowledged], [GroupKind.tick, 7, 3])
  whole.fill(0xff, 12, 20)
  throws(() => new GroupReader().open(whole, 0), /invalid tick/)
})

test('at the tombstone limit no session with a chosen name is closed, and new names are refused', () => {
  const limits = { ...SESSION_LIMITS, sessions: 8, tombstones: 3 }
  const registry = new SessionRegistry(limits)
  for (let i = 0; i < 9; i++) request(registry, `chosen ${i}`, 1)
  registry.sweep(0)
  assert.equal(registry.kept.tombstones, 3)
  assert.equal(registry.kept.sessions, 6)
  assert.not.ok(isCrowded(registry.keptBy('chosen'), limits))
  for (let i = 0; i < 3; i++) request(registry, `more ${i}`, 1)
  assert.ok(isCrowded(registry.keptBy('chosen'), limits))
  assert.equal(registry.sweep(1)?.expired, [])
  for (let i = 0; i <= TTL_TICKS; i++) tick(registry)
  assert.is(registry.size, 0)
})

/** Members whose clocks run at these rates; what they propose executes at once, everywhere. */
class Members {
  readonly registries: readonly SessionRegistry[]
  /** When each tick began, in real ms. */
  readonly begins: number[] = [0]
  proposed = 0
  readonly #sweepers: readonly Sweeper[]
  readonly #rates: readonly number[]

  constructor(rates: readonly number[], ttlMs: number) {
    this.#rates = rates
    this.registries = rates.map(() => new SessionRegistry())
    this.#sweepers = rates.map((_, row) => this.#member(row, ttlMs))
    for (const registry of this.registries) request(registry, 's', 1)
  }

  #member(row: number, ttlMs: number): Sweeper {
    return new Sweeper({
      sessions: this.registries[row] as SessionRegistry,
      options: {
        identity: { members: { epoch: 0, isReadOnly: false, clusterVersion: MIN_CLUSTER_VERSION } },
        shares: { sessionBytes: Number.POSITIVE_INFINITY },
        sessionTtlMs: ttlMs,
      },
      notReady: null,
      core: { id: row },
      proposals: {
        submitAlone: (command, respond) => {
          this.proposed++
          const reader = new GroupReader()
          reader.open(command, 0)
          const majority = Math.floor(this.#rates.length / 2) + 1
          for (const registry of this.registries) registry.tick(reader.first, row, reader.acknowledged, majority)
          respond({ outcome: 'unknown', code: 'timeout', message: '' })
        },
      },
      limits: new WriteLimits(this.registries[row] as SessionRegistry, false),
    })
  }

  run(forMs: number): void {
    for (let ms = 0; ms < forMs; ms++) {
      this.#sweepers.forEach((sweeper, row) => {
        sweeper.poll(ms * (this.#rates[row] as number))
      })
      if ((this.registries[0] as SessionRegistry).ticks >= this.begins.length) this.begins.push(ms)
    }
  }
}

test('no minority of wrong clocks makes a tick shorter, nor keeps it from ending', () => {
  const lengthMs = 100
  for (const rates of [
    [1],
    [1, 1, 1000],
    [1000, 1, 1],
    [1, 0, 1],
    [1, 1000, 1, 1000, 1],
    [0, 1, 1000, 1, 1],
    [1, 1, 9, 9, 0],
  ]) {
    const members = new Members(rates, TTL_TICKS * lengthMs)
    members.run(2000)
    const { begins } = members
    const lengths = begins.slice(1).map((begin, i) => begin - (begins[i] as number))
    for (const length of lengths) assert.ok(length >= lengthMs, `${rates}: ${lengths}`)
    assert.ok(lengths.length >= 17, `${rates}: ${lengths}`)
    assert.ok(members.proposed <= rates.length * begins.length, 'each member claims once for each tick')
  }
})

test('a majority of wrong clocks does: that is the bound', () => {
  const members = new Members([1, 1000, 1000], TTL_TICKS * 100)
  members.run(100)
  assert.ok(members.begins.length > TTL_TICKS)
  assert.is(members.registries[0]?.size, 0)
})

test('nothing is proposed while there are no sessions', () => {
  const members = new Members([1], TTL_TICKS)
  restore(members.registries[0] as SessionRegistry, new SessionRegistry().capture().chunks)
  members.run(1000)
  assert.is(members.proposed, 0)
})

test.run()

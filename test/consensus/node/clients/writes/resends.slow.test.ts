import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { UNLIMITED } from '../../../../../src/consensus/execution/batch-execution.ts'
import { encodeGroup, type GroupOptions } from '../../../../../src/consensus/execution/groups.ts'
import { realClock } from '../../../../../src/consensus/node/base/clock.ts'
import { MaxAllowances } from '../../../../../src/consensus/node/base/max-allowances.ts'
import type { Requester, Respond } from '../../../../../src/consensus/node/base/requests.ts'
import type { Grant } from '../../../../../src/consensus/node/limits/memory-limit.ts'
import { WriteLimits } from '../../../../../src/consensus/node/limits/write-limits.ts'
import { Instance } from '../../../../../src/core/protocol/instance.ts'
import type { Batch } from '../../../../../src/core/protocol/messages.ts'
import { proposalsOnLan } from '../../../../support/clusters/lan.ts'
import { MeteredMachine, type Needs, needing, statusesOf } from '../../../../support/machines/metered-machine.ts'
import { freshSeed, Random } from '../../../../support/random.ts'
import { from } from '../../../execution/pair.ts'
import { Replica } from '../../../execution/support.ts'

const test = suite('resending halted groups')

const TIMEOUT_MS = 1000
const MAX_WORK = 1e6
const MIB = 1 << 20

const ORDERED: Requester = { acceptsLargeReplies: false, stream: 'session' }

/** The proposals of one replica. Its instances execute on `log` when the test says so. */
class Proposer {
  nowMs = 0
  /** The growth that is left; null while attempts must wait for room. */
  room: number | null = Number.POSITIVE_INFINITY
  /** Returns the most that the next attempt gets of that room. */
  share = () => Number.POSITIVE_INFINITY
  readonly grants = new Set<Grant>()
  readonly inFlight: { slot: number; batch: Batch }[] = []
  instances = 0
  journalBytes = 0
  readonly responses: string[] = []
  readonly log: Replica
  readonly limits = new WriteLimits({ has: () => true, areFinal: () => false }, false)
  readonly longCommands = { awakeMs: 0 }
  readonly proposals = proposalsOnLan({
    core: {
      id: 0,
      slot: 0,
      unexecutedWriters: () => new Float64Array(0),
      propose: (batch) => {
        this.journalBytes += batch.commands.length
        this.inFlight.push({ slot: ++this.instances, batch })
        return new Instance(0, this.instances)
      },
    },
    options: {
      machine: new MeteredMachine(),
      clock: { ...realClock, now: () => this.nowMs },
      requestTimeoutMs: TIMEOUT_MS,
      maxAllowances: new MaxAllowances({ maxCommandWorkMs: 1, maxCommandMemoryBytes: MIB, maxReplyBytes: MIB }),
    },
    limits: this.limits,
    longCommands: this.longCommands,
    isUsed: (name, number): boolean => this.log.executor.sessions.isUsed(name, number),
    grants: {
      grant: (wanted) => {
        if (this.room === null) return null
        const grant = { bytes: Math.min(wanted, this.room, this.share()), room: this.room }
        this.grants.add(grant)
        return grant
      },
      release: (grant) => assert.ok(this.grants.delete(grant), 'a grant is released once'),
    },
  })

  constructor(log = new Replica(new MeteredMachine())) {
    this.log = log
  }

  get applied(): string[] {
    return (this.log.machine as MeteredMachine).applied
  }

  submit(needs: readonly Needs[], session?: GroupOptions, requester = ORDERED): void {
    const respond: Respond = (response) => {
      const { outcome } = response
      this.responses.push(outcome === 'done' ? statusesOf(response.results) : `${outcome} ${response.code}`)
    }
    this.proposals.submit(encodeGroup(needs.map(needing), session), this.nowMs, respond, requester)
    this.proposals.turn(this.nowMs)
  }

  /** Executes the oldest instance in flight, if there is one, and lets `ms` pass. */
  step(ms = 1): void {
    const { slot, batch } = this.inFlight.shift() ?? {}
    if (slot !== undefined && batch !== undefined) {
      this.proposals.proposer.executed(
        slot,
        this.log.resultsOf(batch) as Uint8Array,
        this.nowMs,
        this.log.executor.reports,
      )
    }
    this.nowMs += ms
    this.longCommands.awakeMs = this.nowMs
    this.proposals.turn(this.nowMs)
    this.proposals.poll(this.nowMs)
    this.proposals.responses.run(UNLIMITED)
  }

  /** Goes on until nothing is left to do, and returns the responses. */
  drain(ms = 1): string[] {
    while (this.proposals.dueMs < Number.POSITIVE_INFINITY) this.step(ms)
    assert.is(this.grants.size, 0, 'all grants are released')
    return this.responses.splice(0)
  }
}

function many(count: number, needs: Needs): Needs[] {
  return Array.from({ length: count }, (_, i) => ({ ...needs, name: `${i}` }))
}

function repeated(count: number, status: string): string {
  return new Array(count).fill(status).join(' ')
}

test('a write that needs more growth is resent once, and the client gets the results of all attempts', () => {
  const proposer = new Proposer()
  proposer.submit([{ name: 'a' }, { name: 'b', growth: 100 * MIB }, { memory: 2 * MIB }])
  assert.equal(proposer.drain(), ['applied applied exceeded:memory'])
  assert.equal(proposer.applied, ['a', 'b'])
  assert.is(proposer.instances, 2)
  assert.equal(proposer.proposals.load.resends, { work: 0, reply: 0, growth: 1, order: 0, expiry: 0 })
})

test('large reads that fail their trial are resent one at a time', () => {
  const proposer = new Proposer()
  proposer.log.replyRoom.hasReplyRoom = false
  const large = { reads: true, reply: MIB / 2 }
  for (let i = 0; i < 3; i++) proposer.submit([large], undefined, { acceptsLargeReplies: false })
  for (let i = 0; i < 3; i++) proposer.step()
  assert.equal([proposer.responses, proposer.inFlight.length], [[], 1])
  assert.equal(proposer.drain(), ['applied', 'applied', 'applied'])
  assert.is(proposer.instances, 6)
})

test('a pipeline at a full cluster takes one instance', () => {
  const proposer = new Proposer()
  proposer.room = 0
  proposer.submit(many(1000, { growth: 1 }))
  assert.equal(proposer.drain(), [repeated(1000, 'exceeded:growth')])
  assert.is(proposer.instances, 1)
})

test('a long pipeline that halts at every command is journaled only a few times, and does not time out', () => {
  const proposer = new Proposer()
  proposer.submit(many(300, { work: MAX_WORK }))
  const groupBytes = proposer.journalBytes
  assert.equal(proposer.drain(TIMEOUT_MS / 4), [repeated(300, 'applied')])
  assert.ok(proposer.journalBytes < 6 * groupBytes, `${proposer.journalBytes} of ${groupBytes} bytes`)
})

test('the growth of a pipeline of large writes is found in a few attempts', () => {
  const proposer = new Proposer()
  proposer.submit(many(1000, { growth: MIB }))
  assert.equal(proposer.drain(), [repeated(1000, 'applied')])
  assert.ok(proposer.instances <= 12, `${proposer.instances} instances`)
})

test('a response is limited over all attempts: the commands that do not fit are deferred', () => {
  const proposer = new Proposer()
  proposer.submit(many(5, { work: MAX_WORK, reply: 0.4 * 1e6 }))
  assert.equal(proposer.drain(), ['applied applied deferred deferred deferred'])
  assert.equal(proposer.applied, ['0', '1'])
})

test('a resent read has room for half of the largest response', () => {
  const proposer = new Proposer()
  proposer.submit([{ work: MAX_WORK, reply: 600_000 }, {}, { reads: true, reply: 500_000 }, {}])
  assert.equal(proposer.drain(), ['applied deferred deferred deferred'])
})

test('a group that cannot go on is refused only if none of it has executed', () => {
  const obstacles: ((proposer: Proposer) => unknown)[] = [
    (proposer) => Object.assign(proposer.limits.maxWriteBytes, { backlog: 0 }),
    (proposer) => Object.assign(proposer, { room: null }),
  ]
  for (const obstruct of obstacles) {
    const proposer = new Proposer()
    proposer.submit([{ name: 'a' }, { growth: MIB }])
    proposer.submit([{ growth: MIB }])
    obstruct(proposer)
    assert.equal(proposer.drain(100).sort(), ['applied deferred', 'refused busy'])
    assert.equal(proposer.applied, ['a'])
  }
})

test('a resend that times out is unknown, and the group then goes no further', () => {
  const proposer = new Proposer()
  proposer.submit(many(4, { work: MAX_WORK }))
  // The first attempt is a trial.
  proposer.step()
  proposer.step()
  proposer.proposals.poll(2 * TIMEOUT_MS)
  assert.equal(proposer.drain(), ['unknown timeout'])
  assert.equal(proposer.applied, ['0', '1'])
})

test('at the end of an epoch, a partly executed group gets its results, and another halted one is carried over', () => {
  const proposer = new Proposer()
  const untouched = [{ growth: MIB }, {}, {}, {}]
  proposer.submit([{}, { growth: MIB }])
  proposer.submit(untouched)
  proposer.step()
  proposer.step()
  proposer.submit([{}])
  const carried = proposer.proposals.handOver(true).map(({ group }) => Uint8Array.from(group))
  assert.equal(proposer.drain(), ['applied deferred'])
  assert.equal(carried, [encodeGroup(untouched.map(needing)), encodeGroup([needing({})])])
})

test('a command that halts its group for good refuses the rest, also beyond the current attempt', () => {
  const proposer = new Proposer()
  proposer.submit([{ growth: MIB }, { halts: true }, {}, {}])
  assert.equal(proposer.drain(), ['applied applied refused refused'])
})

test('a group whose predecessor is missing is deferred without an instance, until its owner abandons that one', () => {
  const proposer = new Proposer()
  proposer.submit([{}], from(2))
  proposer.step()
  assert.equal([proposer.drain(), proposer.instances], [['deferred'], 0])
  proposer.submit([{}], from(2, 1))
  proposer.submit([{}], from(3))
  assert.equal(proposer.drain(), ['applied', 'applied'])
})

test('the groups behind a no-op are resent behind it', () => {
  const proposer = new Proposer()
  for (const [i, needs] of many(3, {}).entries()) proposer.submit([needs], from(i + 1))
  proposer.proposals.proposer.rejected(proposer.inFlight.shift()?.slot as number)
  assert.equal(proposer.drain(), ['applied', 'applied', 'applied'])
  assert.equal(proposer.applied, ['0', '1', '2'])
})

test('a stream that halts at every command journals a constant multiple of its size', () => {
  const journalBytes = (groups: number, work: number) => {
    const proposer = new Proposer()
    for (let i = 0; i < groups; i++) proposer.submit(many(5, { work }), from(5 * i + 1))
    assert.is(proposer.drain(0).join(' '), repeated(5 * groups, 'applied'))
    return proposer.journalBytes
  }
  for (const groups of [10, 100]) {
    const factor = journalBytes(groups, MAX_WORK) / journalBytes(groups, MAX_WORK / 100)
    assert.ok(factor < 8, `${factor} times the size of ${groups} groups`)
  }
})

test('a group that a client submits while the epoch ends is carried over behind those of its stream', () => {
  const proposer = new Proposer()
  const { proposals } = proposer
  const halting = encodeGroup([{}, { growth: MIB }].map(needing), from(1))
  const last = encodeGroup([needing({})], from(4))
  proposals.submit(halting, 0, () => proposals.submit(last, 0, () => {}, ORDERED), ORDERED)
  proposer.submit([{}], from(3))
  proposer.room = null
  proposer.step()
  const carried = proposals.handOver(true).map(({ group }) => Uint8Array.from(group))
  assert.equal(carried, [encodeGroup([needing({})], from(3)), last])
})

test('after a halt, a session under constant load returns to one attempt per group', () => {
  const proposer = new Proposer()
  const submit = (first: number, needs: Needs = {}) =>
    proposer.submit([needs], { session: 's', first, acknowledged: 0 })
  submit(1, { growth: MIB })
  for (let first = 2; first <= 200; first++) {
    submit(first)
    if (first > 10) proposer.step()
  }
  assert.is(proposer.drain().length, 200)
  assert.ok((proposer.proposals.load.resends.order as number) <= 11)
})

test('the groups of a pooled stream do not overtake one that is short of growth', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const proposer = new Proposer()
  proposer.share = () => random.pick([0, 100, MIB, MIB, MIB, MIB])
  const writes = many(300, {}).map((needs) => ({ ...needs, growth: random.pick([0, 100, 1000]) }))
  for (const [i, needs] of writes.entries()) {
    proposer.submit([needs], undefined, { ...ORDERED, stream: { chain: 7, number: i + 1, after: 0 } })
    while (random.chance(0.5)) proposer.step()
  }
  proposer.drain()
  assert.equal(
    proposer.applied,
    writes.map(({ name }) => name),
    `seed ${seed}`,
  )
})

test('the writes of a session are applied once and in order, also if two replicas resend them', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  for (let round = 0; round < 40; round++) {
    const old = new Proposer()
    const next = new Proposer(old.log)
    const groups: [Needs[], GroupOptions][] = []
    const names: string[] = []
    for (let first = 1; first < 30;) {
      const needs = Array.from({ length: 1 + random.below(5) }, (_, i) => ({
        name: `${first + i}`,
        ...random.pick<Needs>([{}, {}, { reads: true }, { work: MAX_WORK }, { growth: MIB << random.below(8) }]),
      }))
      names.push(...needs.filter(({ reads }) => !reads).map(({ name }) => name as string))
      groups.push([needs, { session: 's', first, acknowledged: 0 }])
      first += needs.length
    }
    for (const group of groups) {
      old.submit(...group)
      while (random.chance(0.5)) old.step()
    }
    for (const group of groups) {
      next.submit(...group)
      while (random.chance(0.7)) random.pick([old, next]).step()
    }
    while (next.proposals.dueMs < Number.POSITIVE_INFINITY) random.pick([old, next]).step()
    const where = `seed ${seed}, round ${round}`
    assert.equal(next.applied, names, where)
    assert.match(next.drain().join(' '), /^((applied|kept) ?)+$/, where)
    old.drain()
    assert.equal(old.applied, names, where)
  }
})

test.run()

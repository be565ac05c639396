import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../../../../src/consensus/node/base/logger.ts'
import { AgreedTime } from '../../../../../src/consensus/node/clients/time/agreed-time.ts'
import { reduced } from '../../../../support/volumes.ts'

const test = suite('the agreed time')

const HOUR_MS = 3_600_000
const BEGIN_MS = 1_800_000_000_000

interface Machine {
  off: number
  ahead: number
  silent: boolean
  /** Both of its clocks gain this fraction of the time that passes. */
  slew: number
  readonly time: AgreedTime
}

/** Members that exchange clock readings every 100 ms. Each has a wall clock and a monotonic one, which may jump. */
class Members {
  nowMs = 0
  roundTripMs = 2
  readonly warnings: string[] = []
  readonly all: readonly Machine[]

  constructor(offs: readonly number[]) {
    const logger = { ...SILENT, warn: (about: { reason?: string }) => this.warnings.push(about.reason ?? '') }
    this.all = offs.map((off, row) => {
      const machine = { off, ahead: row * 777, silent: false, slew: 0 }
      const clock = { now: () => this.nowMs + machine.ahead, wall: () => BEGIN_MS + this.nowMs + machine.off }
      return Object.assign(machine, { time: new AgreedTime({ clock, logger, members: offs.length }) })
    })
  }

  run(ms: number, every = 100): void {
    for (const end = this.nowMs + ms; this.nowMs < end; this.nowMs += every) {
      for (const [row, to] of this.all.entries()) {
        for (const [peer, from] of this.all.entries()) {
          if (peer === row || from.silent || to.silent) continue
          const [wallMs, ownMs] = [BEGIN_MS + this.nowMs + from.off, this.nowMs + from.ahead]
          to.time.heard(peer, wallMs, ownMs, this.roundTripMs)
        }
      }
      for (const machine of this.all) {
        machine.off += machine.slew * every
        machine.ahead += machine.slew * every
      }
    }
  }

  /** By how many ms the time of each member is wrong; null where it is not known. */
  get wrongBy(): (number | null)[] {
    return this.all.map(({ time }) => {
      const now = time.now()
      return now === null ? null : now - BEGIN_MS - this.nowMs
    })
  }
}

test('is the median: a wrong clock among three changes nothing, and one that jumps nothing for the others', () => {
  const members = new Members([0, 2, HOUR_MS])
  members.run(200)
  assert.equal(members.wrongBy, [2, 2, 2])
  for (const off of [-HOUR_MS, 0, 300]) {
    const jumping = members.all[2] as Machine
    jumping.off = off
    for (let i = 0; i < 20; i++) {
      members.run(10, 10)
      for (const [row, wrong] of members.wrongBy.entries()) {
        // A member whose clock has jumped may also have been suspended, so it waits for the others.
        assert.ok(wrong === null ? row === 2 : wrong >= 0 && wrong <= 2, `${off}: ${wrong} at ${row}`)
      }
    }
    members.run(2000)
    assert.ok(members.wrongBy.every((wrong) => wrong !== null))
  }
  assert.ok(members.warnings.every((reason) => reason === 'a clock has jumped'))
})

test('does not follow a clock that jumps just as another one is corrected, before the correction is received', () => {
  const members = new Members([HOUR_MS, 0, 0])
  members.run(2000)
  const [corrected, jumping, right] = members.all as [Machine, Machine, Machine]
  ;[corrected.off, corrected.silent, jumping.off] = [0, true, HOUR_MS]
  members.run(100)
  assert.is(right.time.passed(), Number.NEGATIVE_INFINITY)
  corrected.silent = false
  members.run(2000)
  assert.equal(members.wrongBy, [0, 0, 0])
})

test('is unknown after the machine was suspended, whatever older messages arrive', () => {
  const members = new Members([0, 0, 0])
  members.run(500)
  const [sleeper, ...others] = members.all as [Machine, Machine, Machine]
  const sent = others.map(({ ahead }) => [BEGIN_MS + members.nowMs, members.nowMs + ahead] as const)
  // Its monotonic clock has stood still for an hour.
  members.nowMs += HOUR_MS
  sleeper.ahead -= HOUR_MS
  assert.is(sleeper.time.now(), null)
  for (const [i, [wallMs, ownMs]] of sent.entries()) sleeper.time.heard(i + 1, wallMs, ownMs, 2)
  assert.is(sleeper.time.now(), null)
  members.run(3000)
  assert.equal(members.wrongBy, [0, 0, 0])
})

test('is unknown after a suspension in which all clocks stood still, until a majority agrees again', () => {
  for (const sleepMs of [190, 10_000]) {
    const members = new Members([0, 5, 0])
    members.run(1000)
    const [sleeper, awake, down] = members.all as [Machine, Machine, Machine]
    down.silent = true
    members.run(60_000)
    for (const peer of [1, 2]) sleeper.time.lost(peer)
    members.nowMs += sleepMs
    sleeper.ahead -= sleepMs
    sleeper.off -= sleepMs
    members.run(200)
    assert.is(sleeper.time.now(), null, `${sleepMs}`)
    assert.is(awake.time.now(), null, `${sleepMs}`)
    down.silent = false
    members.run(2000)
    for (const wrong of members.wrongBy) assert.ok(wrong !== null && Math.abs(wrong) <= 5, `${sleepMs}: ${wrong}`)
  }
})

test('is unknown while a majority is silent, or two reporting members contradict each other', () => {
  const members = new Members([0, 0, HOUR_MS])
  assert.equal(members.wrongBy, [null, null, null])
  const [one, two, three] = members.all as [Machine, Machine, Machine]
  two.silent = true
  members.run(2000)
  assert.equal([one.time.now(), three.time.now()], [null, null])
  assert.ok(members.warnings.includes('clock skew between the reachable members is too large'))
  two.silent = false
  members.run(200)
  assert.equal(members.wrongBy, [0, 0, 0])
  // A member that knows the time keeps it for a while, as when a peer is restarted.
  two.silent = true
  members.run(75_000)
  assert.equal(members.wrongBy, [0, null, 0])
  members.run(10_000)
  assert.equal(members.wrongBy, [null, null, null])
  two.silent = false
  members.run(200)
  assert.equal(members.wrongBy, [0, 0, 0])
})

test('stays known for hours with one member down, while the other clocks do not drift apart', () => {
  const members = new Members([0, 20, 10])
  members.run(1000)
  const [one, two, three] = members.all as [Machine, Machine, Machine]
  three.silent = true
  for (let hour = 0; hour < reduced(24, 2); hour++) {
    members.run(HOUR_MS, 900)
    assert.ok(one.time.now() !== null && two.time.now() !== null, `after ${hour + 1} hours`)
  }
  // One clock runs 50 ppm slow. Regression: after two hours the members were 361 ms apart, and both knew the time.
  for (let minute = 0; minute < 120; minute++) {
    two.off -= 3
    two.ahead -= 3
    members.run(60_000, 900)
    const [a, b] = members.wrongBy as [number | null, number | null]
    assert.ok(a === null || b === null || Math.abs(a - b) < 170, `${a} and ${b} after ${minute + 1} minutes`)
    assert.is(a !== null && b !== null, minute < 60, `after ${minute + 1} minutes`)
  }
  assert.ok(members.warnings.includes('clock skew between the reachable members is too large'))
})

test('stays within 140 ms, or becomes unknown, while one member is down and the clock of another is slewed', () => {
  for (const slew of [0.002, 0.01, 0.05, -0.05, 0.1, -0.1]) {
    for (const [roundTripMs, slewsBeforeMs] of [
      [2, 0],
      [300, 0],
      [2, 5000],
    ] as const) {
      const members = new Members([0, 0, 0])
      members.roundTripMs = roundTripMs
      members.run(1000)
      const [, slewed, down] = members.all as [Machine, Machine, Machine]
      slewed.slew = slew
      members.run(slewsBeforeMs)
      down.silent = true
      for (const endMs = members.nowMs + 400 / Math.abs(slew); members.nowMs < endMs;) {
        members.run(200, 200)
        const wrong = members.wrongBy.filter((ms) => ms !== null)
        const spreadMs = Math.max(0, ...wrong) - Math.min(0, ...wrong)
        assert.ok(spreadMs <= 140, `${members.wrongBy} at a slew of ${slew}, round trip ${roundTripMs} ms`)
      }
      assert.equal(members.wrongBy, [null, null, null])
    }
  }
})

test('stays known and right at all members while the slewed clock is outvoted', () => {
  const members = new Members([0, 0, 0])
  members.run(1000)
  ;(members.all[1] as Machine).slew = 0.1
  for (let i = 0; i < 300; i++) {
    members.run(200, 200)
    for (const wrong of members.wrongBy) assert.ok(wrong !== null && Math.abs(wrong) <= 21, `${members.wrongBy}`)
  }
})

test('is not known at a member whose clock was slewed while its process was paused', () => {
  const members = new Members([0, 0, 0])
  members.run(1000)
  const [, paused, down] = members.all as [Machine, Machine, Machine]
  down.silent = true
  paused.silent = true
  paused.slew = 0.05
  members.run(10_000)
  paused.time.abandon()
  paused.silent = false
  members.run(200)
  assert.is(paused.time.now(), null)
})

test('is not confirmed by heartbeats that were queued during a partition, in which a clock was slewed', () => {
  const members = new Members([0, 0, 0])
  const slewed = members.all[0] as Machine
  const heardLate = (delayMs: number) => {
    const sentMs = members.nowMs - delayMs / 2
    for (const peer of [1, 2]) slewed.time.heard(peer, BEGIN_MS + sentMs, sentMs + peer * 777, 2 + delayMs)
  }
  members.run(500)
  slewed.silent = true
  slewed.slew = -0.1
  members.run(2300)
  for (const delayMs of [390, 290, 190]) {
    heardLate(delayMs)
    assert.is(members.wrongBy[0], null)
  }
  slewed.silent = false
  slewed.slew = 0
  members.run(2000)
  assert.equal(members.wrongBy, [0, 0, 0])
})

test('is known again after a partition even if the links stay congested', () => {
  const members = new Members([0, 0, 0])
  const away = members.all[0] as Machine
  members.run(500)
  away.silent = true
  members.run(2000)
  away.silent = false
  members.roundTripMs = 300
  members.run(1200)
  assert.equal(members.wrongBy, [0, 0, 0])
})

test('is not known for a while when a monotonic clock jumps, and no key expires more than 200 ms early', () => {
  for (const jumpMs of [HOUR_MS, 900, -700, -HOUR_MS]) {
    const members = new Members([0, 1, 2])
    members.run(1000)
    const jumping = members.all[0] as Machine
    jumping.ahead += jumpMs
    assert.ok(jumping.time.passed() <= BEGIN_MS + members.nowMs + 200, `${jumpMs}`)
    members.run(200)
    assert.is(jumping.time.now(), null, `${jumpMs}`)
    members.run(1500)
    for (const wrong of members.wrongBy) assert.ok(wrong !== null && Math.abs(wrong) <= 2, `${jumpMs}: ${wrong}`)
  }
})

test('expires no key more than 200 ms early when both local clocks jump together, before the next heartbeat', () => {
  const members = new Members([0, 1, 2])
  members.run(1000)
  const jumping = members.all[0] as Machine
  jumping.ahead += 800
  jumping.off += 800
  assert.ok(jumping.time.passed() <= BEGIN_MS + members.nowMs + 200)
})

test('does not depend on one clock where the number of members is even, either', () => {
  for (const off of [HOUR_MS, -HOUR_MS]) {
    const [two, four] = [new Members([0, off]), new Members([0, 0, 0, off])]
    for (const members of [two, four]) members.run(2000)
    assert.equal(two.wrongBy, [null, null], `${off}`)
    assert.equal(four.wrongBy, [0, 0, 0, 0], `${off}`)
  }
  const right = new Members([0, 10])
  right.run(200)
  assert.equal(right.wrongBy, [5, 5])
})

test('is the local clock in a single-member cluster', () => {
  const members = new Members([5])
  assert.equal(members.wrongBy, [5])
})

test('an imprecise sample reveals a slew when it becomes usable, even if no heartbeat follows it', () => {
  let nowMs = 0
  const clock = { now: () => nowMs, wall: () => BEGIN_MS + nowMs }
  const time = new AgreedTime({ clock, logger: SILENT, members: 3 })
  const hear = (atMs: number, behindMs: number, roundTripMs: number) => {
    nowMs = atMs
    time.heard(1, BEGIN_MS + atMs - behindMs, atMs - behindMs, roundTripMs)
  }
  hear(0, 0, 2)
  assert.is(time.now(), BEGIN_MS)
  hear(2000, 200, 100)
  hear(2700, 270, 100)
  nowMs = 3100
  assert.is(time.now(), null)
})

test.run()

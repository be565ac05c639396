import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../../../../src/consensus/node/base/logger.ts'
import { AgreedTime } from '../../../../../src/consensus/node/clients/time/agreed-time.ts'
import { freshSeed, Random } from '../../../../support/random.ts'
import { rounds, volume } from '../../../../support/volumes.ts'

const test = suite('the agreed time with drifting clocks')

const SEEDS = Math.max(25, rounds(10))

const SECOND_MS = 1000
const HOUR_MS = 3_600_000
const BEGIN_MS = 1_800_000_000_000

/** The heartbeat interval. It is long, so that an hour is simulated quickly. */
const HEARTBEAT_MS = 400

/** The maximum drift of a clock, as a fraction of the elapsed time. This is the slew limit of NTP. */
const FASTEST = 0.0005

/** The maximum difference between members, which locks rely on. */
const APART_MS = 200

/** A machine whose two clocks go at one speed, as those of Linux do. */
interface Machine {
  wallMs: number
  ownMs: number
  rate: number
  /** Until then no process runs there. */
  downUntilMs: number
  time: AgreedTime
}

/** Draws a duration from a second to an hour, short ones as often as long ones. */
function drawWhile(random: Random): number {
  return SECOND_MS * 3600 ** random.next()
}

/** Members over an hour, whose clocks, links and processes are drawn from a seed. */
class Hour {
  readonly #random: Random
  readonly #machines: Machine[]
  /** The one-way delay of each pair, in ms. */
  readonly #distancesMs: readonly number[]
  readonly #cutUntilMs: number[]
  #nowMs = 0
  /** How far apart two members ever were while both knew the time. */
  maxApartMs = 0
  /** How often a member was asked, and how often it knew the time. */
  asked = 0
  known = 0

  constructor(seed: number) {
    this.#random = new Random(seed)
    const random = this.#random
    const members = random.pick([3, 3, 5])
    const offMs = random.pick([5, 50, 500])
    const wrong = random.chance(0.3) ? random.below(members) : -1
    this.#machines = Array.from({ length: members }, (_, row) => {
      const wallMs = BEGIN_MS + offMs * random.next() + (row === wrong ? HOUR_MS : 0)
      const machine = { wallMs, ownMs: random.next() * HOUR_MS, rate: this.#drawRate(), downUntilMs: 0 }
      return Object.assign(machine, { time: this.#start(machine, members) })
    })
    this.#distancesMs = Array.from({ length: members ** 2 }, () => random.pick([0.2, 0.2, 10, 100]))
    this.#cutUntilMs = new Array(members ** 2).fill(0)
  }

  #start(machine: Pick<Machine, 'wallMs' | 'ownMs'>, members: number): AgreedTime {
    const clock = { now: () => machine.ownMs, wall: () => machine.wallMs }
    return new AgreedTime({ clock, logger: SILENT, members })
  }

  #drawRate(): number {
    return 1 + FASTEST * this.#random.pick([-1, 1, 2 * this.#random.next() - 1])
  }

  run(): void {
    while (this.#nowMs < HOUR_MS) {
      this.#nowMs += HEARTBEAT_MS
      for (const machine of this.#machines) {
        machine.wallMs += HEARTBEAT_MS * machine.rate
        machine.ownMs += HEARTBEAT_MS * machine.rate
      }
      if (this.#random.chance(0.002)) this.#disturb()
      this.#hear()
      this.#compare()
    }
  }

  /** A member goes down, or stops receiving from another one, or its clock changes speed. */
  #disturb(): void {
    const random = this.#random
    const untilMs = this.#nowMs + drawWhile(random)
    const row = random.below(this.#machines.length)
    const machine = this.#machines[row] as Machine
    const what = random.next()
    if (what < 0.3) machine.rate = this.#drawRate()
    else if (what < 0.6) this.#cutUntilMs[this.#pair(row, random.below(this.#machines.length))] = untilMs
    else {
      machine.downUntilMs = untilMs
      machine.time = this.#start(machine, this.#machines.length)
    }
  }

  #pair(a: number, b: number): number {
    return Math.min(a, b) * this.#machines.length + Math.max(a, b)
  }

  #hear(): void {
    for (const [row, to] of this.#machines.entries()) {
      for (const [peer, from] of this.#machines.entries()) {
        if (peer === row) continue
        const pair = this.#pair(row, peer)
        if (Math.max(to.downUntilMs, from.downUntilMs, this.#cutUntilMs[pair] as number) > this.#nowMs) {
          to.time.lost(peer)
          continue
        }
        const [thereMs, backMs] = [this.#drawDelay(pair), this.#drawDelay(pair)]
        const halfMs = (thereMs + backMs) / 2
        to.time.heard(peer, from.wallMs - backMs + halfMs, from.ownMs - backMs + halfMs, 2 * halfMs)
      }
    }
  }

  /** One way: now and then a frame waits for a busy process. */
  #drawDelay(pair: number): number {
    const random = this.#random
    return (this.#distancesMs[pair] as number) + random.next() + (random.chance(0.02) ? 200 * random.next() : 0)
  }

  #compare(): void {
    const up = this.#machines.filter(({ downUntilMs }) => downUntilMs <= this.#nowMs)
    const times = up.map(({ time }) => time.now()).filter((time) => time !== null)
    this.asked += up.length
    this.known += times.length
    if (times.length > 1) this.maxApartMs = Math.max(this.maxApartMs, Math.max(...times) - Math.min(...times))
  }
}

test('never differs by 200 ms between two members that know it', () => {
  const first = freshSeed()
  let [asked, known] = [0, 0]
  for (let seed = first; seed < first + SEEDS; seed++) {
    const hour = new Hour(seed)
    hour.run()
    assert.ok(hour.maxApartMs < APART_MS, `seed ${seed}: ${hour.maxApartMs} ms apart`)
    asked += hour.asked
    known += hour.known
  }
  // This share varies from 0.3 to 0.9 between seeds, so only the mean of at least 25 is reliably above the limit.
  assert.ok(known > 0.4 * asked, `seed ${first}: known ${known} times of ${asked}`)
  volume('hours with clocks that run apart', SEEDS)
})

test.run()

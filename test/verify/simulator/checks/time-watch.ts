import type { Respond } from '../../../../src/consensus/node/base/requests.ts'
import { ErrorCode } from '../../../../src/core/base/errors.ts'
import { FootprintBuilder } from '../../../../src/core/engine/footprint.ts'
import { WALL_MS } from '../cluster/process.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import type { Fault } from '../faults/fault-plan.ts'
import { Violation } from './violation.ts'

/** After a fault, old measurements count for a second, and then the clocks must agree for 1.5 s. */
const RECOVERY_MS = 3000

/** Locks rely on this. */
const MAX_WRONG_MS = 200

/** Heartbeats with a longer round trip measure nothing. */
const MAX_ROUND_TRIP_MS = 400

/**
 * A replica may refuse a request with `clock`, or stamp a write without the agreed time, only while clocks, links or
 * other members are faulty. Neither the start of the replica itself nor an epoch change is exempt. While a minority
 * of the clocks is slewed, the time is right or unknown.
 *
 * Links that lose or repeat frames, or have little bandwidth, count as faulty for the whole run. A read may always be
 * stamped without the time.
 */
export class TimeWatch {
  readonly #world: World
  /** Until when, in virtual time, a fault of a clock or of a link exempts all replicas. */
  #exemptUntilMs = 0
  /** When each replica was last started after it had been down. */
  readonly #returnedMs = new Map<SimulatedReplica, number>()

  constructor(world: World) {
    this.#world = world
  }

  struck(fault: Fault): void {
    const forMs = disturbedMs(fault)
    if (forMs === null) return
    this.#exemptUntilMs = Math.max(this.#exemptUntilMs, this.#world.time.now + forMs + RECOVERY_MS)
  }

  /** A process of the replica is about to start. */
  watch(replica: SimulatedReplica, { machine, boot, requests }: ReplicaRun): void {
    const { options, time } = this.#world
    if (boot.number > 1 || (options.firstStarts[replica.id] ?? 0) > 0) this.#returnedMs.set(replica, time.now)
    const route = requests.route.bind(requests)
    requests.route = (group, mode, respond, ...rest) => {
      const watched: Respond = (response) => {
        if (response.outcome === 'refused' && response.code === ErrorCode.clock) this.#lacksTime(replica)
        respond(response)
      }
      route(group, mode, watched, ...rest)
    }
    const { timestamps } = machine
    if (timestamps === undefined) return
    const stamp = timestamps.stamp.bind(timestamps)
    timestamps.stamp = (bytes, start, end, now) =>
      stamp(bytes, start, end, () => {
        const timeMs = now()
        if (timeMs !== null) return this.#check(replica, timeMs)
        // Stale reads never wait for the time.
        const keys = new FootprintBuilder()
        machine.footprint(bytes, start, end, keys)
        if (keys.writes > 0) this.#lacksTime(replica)
        return null
      })
  }

  /** Returns the time. Clocks that are set wrong or drift apart have no true time to compare with; slewed ones have. */
  #check(replica: SimulatedReplica, timeMs: number): number {
    const world = this.#world
    const wrongMs = timeMs - WALL_MS - world.time.now
    if (Math.abs(wrongMs) <= MAX_WRONG_MS || world.replicas.every(({ slew }) => slew.rate === 0)) return timeMs
    world.fail(new Violation('Time', `the time of replica ${replica.id} is wrong by ${Math.round(wrongMs)} ms`))
    return timeMs
  }

  #lacksTime(replica: SimulatedReplica): void {
    const world = this.#world
    const isExempt = world.time.now < this.#exemptUntilMs || this.#areLinksFaulty || this.#isOtherFaulty(replica)
    if (isExempt) return world.counters.add('requests without the time')
    world.fail(new Violation('Time', `replica ${replica.id} lacks the time although nothing is faulty: ${world.state}`))
  }

  get #areLinksFaulty(): boolean {
    const { loss, duplicate, lostCommit, lostOk, deaf, bytesPerMs, distanceMs, farMs, jitterMs } =
      this.#world.options.network
    const isTooFar = 2 * (distanceMs + farMs + jitterMs) > MAX_ROUND_TRIP_MS
    return isTooFar || loss + duplicate + lostCommit + lostOk + deaf + bytesPerMs > 0
  }

  #isOtherFaulty(replica: SimulatedReplica): boolean {
    const { replicas, time } = this.#world
    const members = replica.runner?.members
    return replicas.some((other) => {
      if (other === replica || !members || !other.isIn(members)) return false
      const hasJustReturned = time.now < (this.#returnedMs.get(other) ?? Number.NEGATIVE_INFINITY) + RECOVERY_MS
      return !other.up || other.away || hasJustReturned
    })
  }
}

/** For how long the fault disturbs a clock, a link or the heartbeats of a member that is up; null if it does not. */
function disturbedMs(fault: Fault): number | null {
  switch (fault.kind) {
    case 'jump':
      return 0
    case 'slew':
      return 2 * fault.forMs
    case 'longTurns':
      return fault.times * (fault.turnMs + fault.gapMs)
    case 'wrongClock':
    case 'sleep':
    case 'pause':
    case 'copyBeside':
    case 'cut':
    case 'partition':
    case 'shortDisk':
      return fault.forMs
    default:
      return null
  }
}

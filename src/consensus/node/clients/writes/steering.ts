import type { Engine, Vector } from '../../../engine/engine.ts'
import type { Footprint } from '../../../engine/footprint.ts'
import { equal, zeros } from '../../../protocol/executed.ts'
import type { Instance } from '../../../protocol/instance.ts'
import type { Peers } from '../../../protocol/peers.ts'
import type { TurnPart } from '../../base/turn-part.ts'
import { Contention } from './contention.ts'
import { ForwardingCost, type Health, isHeard } from './forwarding-cost.ts'
import { allKeysOf, type Range } from './key-counts.ts'

/**
 * A new ranking takes effect after this time plus the longest round trip. A failure changes the costs of all members,
 * and they cannot be compared until each has noticed it and sent a heartbeat.
 */
const SETTLE_MS = 500

/** How long nothing is forwarded to a member that has failed to propose a batch in time. */
const AVOID_MS = 5000

/** A commit may take this fraction of a floor longer to arrive and execute than the distance explains. */
const SLACK = 1 / 8

/** At most this many keys of a batch are looked up in the conflict index. */
const EXAMINED_KEYS = 1024

/** The interval between two updates of the contended keys. */
const POLL_MS = 100

export interface SteeringOptions {
  readonly row: number
  readonly peers: Peers
  readonly engine: Pick<Engine, 'replicas' | 'writersBeyond'>
  /** Whether this replica forwards batches, and proposes those of others. */
  readonly isEnabled: boolean
  /** Whether this replica accepts writes now. */
  readonly acceptsWrites: () => boolean
}

/**
 * Decides which keys are steered, and to which member (protocol.md §8, Forwarding). Each member announces its cost, and
 * the member with the lowest one is the target. There is no election: replicas that disagree only lose speed.
 */
export class Steering implements TurnPart {
  readonly contention = new Contention()
  readonly peers: Peers
  readonly #options: SteeringOptions
  readonly #ownCost: ForwardingCost
  /** The cost that was last announced. */
  #cost = 0
  /** The rows of the members that accept forwarded batches, best first, and when their costs last confirmed that. */
  #ranking: readonly number[] = []
  #rankedMs = 0
  #avoided = { row: -1, untilMs: 0 }
  #polledMs = 0

  constructor(options: SteeringOptions) {
    this.#options = options
    this.peers = options.peers
    this.#ownCost = new ForwardingCost(options.peers)
  }

  /** Returns the cost for a heartbeat (see {@link ForwardingCost.update}), or 0 if nothing should be forwarded here. */
  announceCost(health: Health, nowMs: number): number {
    const { peers, isEnabled, acceptsWrites } = this.#options
    this.#cost = 0
    if (!isEnabled || peers.floorMs === 0) return 0
    const cost = this.#ownCost.update(health, nowMs)
    if (acceptsWrites()) this.#cost = cost
    this.#rank(nowMs)
    return this.#cost
  }

  #rank(nowMs: number): void {
    const { row, peers } = this.#options
    const ranking = [row, ...peers.others.filter((peer) => isHeard(peer, nowMs)).map(({ id }) => id)]
      .filter((id) => this.accepts(id))
      .sort((a, b) => this.#costOf(a) - this.#costOf(b) || a - b)
    const isSame = ranking.join() === this.#ranking.join()
    if (!isSame && nowMs - this.#rankedMs < SETTLE_MS + peers.farthestMs) return
    this.#ranking = ranking
    this.#rankedMs = nowMs
  }

  #costOf(row: number): number {
    return row === this.#options.row ? this.#cost : this.peers.of(row).forwardingCost
  }

  /** Whether this replica proposes the batches that others forward. */
  get isTarget(): boolean {
    return this.#cost > 0
  }

  /** Returns the row of the member to which contended keys are forwarded; null if this replica proposes them itself. */
  target(nowMs: number): number | null {
    const { row, peers, isEnabled } = this.#options
    if (!isEnabled || peers.floorMs === 0) return null
    const best = this.#ranking.find((id) => this.accepts(id)) ?? row
    const isAvoided = best === this.#avoided.row && nowMs < this.#avoided.untilMs
    return best === row || isAvoided ? null : best
  }

  /** Whether a member is up, and proposes forwarded batches. */
  accepts(row: number): boolean {
    return this.peers.alive(row) && this.#costOf(row) > 0
  }

  avoid(row: number, nowMs: number): void {
    this.#avoided = { row, untilMs: nowMs + AVOID_MS }
  }

  /** Returns the slots of the last own instances that write the keys in the range. They may have executed. */
  ownWriters(footprint: Footprint, range: Range): number[] {
    const { row, engine } = this.#options
    const writers = engine.writersBeyond(examinedKeys(footprint, range), zeros(engine.replicas))
    const slots: number[] = []
    for (let at = 0; at < writers.length; at += 3) if (writers[at + 1] === row) slots.push(writers[at + 2] as number)
    return slots
  }

  /** Called across regions when an instance has executed, after the clients of this replica have their results. */
  executed({ row, batch, deps, initDeps }: Instance, nowMs: number): void {
    if (batch === null) return
    const { peers, contention } = this
    const committedMs = nowMs - peers.of(row).distanceMs / 2 - SLACK * peers.floorMs
    if (contention.isTracking) contention.executed(batch.footprint, committedMs)
    if (row !== this.#options.row || deps === null || initDeps === null || equal(deps, initDeps)) return
    this.#trackConflicts(batch.footprint, initDeps, nowMs)
  }

  /** Tracks the keys for which an own instance has met writes that were unknown when it was proposed. */
  #trackConflicts(footprint: Footprint, initDeps: Vector, nowMs: number): void {
    const keys = examinedKeys(footprint, allKeysOf(footprint).written)
    const writers = this.#options.engine.writersBeyond(keys, initDeps)
    for (let at = 0; at < writers.length; at += 3) {
      if (writers[at + 1] !== this.#options.row) this.contention.add(keys[2 * (writers[at] as number)] as number, nowMs)
    }
  }

  poll(nowMs: number): void {
    if (!this.contention.isTracking || nowMs - this.#polledMs < POLL_MS) return
    this.#polledMs = nowMs
    this.contention.poll(nowMs)
  }
}

function examinedKeys(footprint: Footprint, [start, end]: Range): Uint32Array {
  return footprint.subarray(start, Math.min(end, start + 2 * EXAMINED_KEYS))
}

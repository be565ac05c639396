import type { Engine, Vector } from '../../../engine/engine.ts'
import type { Footprint } from '../../../engine/footprint.ts'
import { equal, zeros } from '../../../protocol/executed.ts'
import type { Instance } from '../../../protocol/instance.ts'
import type { Peers } from '../../../protocol/peers.ts'
import type { TurnPart } from '../../base/turn-part.ts'
import { Contention } from './contention.ts'
import { allKeysOf, type Range } from './key-counts.ts'

/** The announced cost changes only by more than this fraction, so that jitter does not move the best member. */
const HYSTERESIS = 0.05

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
  #cost = 0
  #avoided = { row: -1, untilMs: 0 }
  #polledMs = 0

  constructor(options: SteeringOptions) {
    this.#options = options
    this.peers = options.peers
  }

  /**
   * Updates and returns the cost of this member: the sum, over all sites that are up, of the latency in ms of a write
   * that they forward here. Returns 0 if nothing should be forwarded here.
   */
  announceCost(): number {
    const { peers, isEnabled, acceptsWrites } = this.#options
    const isTarget = isEnabled && peers.floorMs > 0 && acceptsWrites()
    let cost = peers.floorMs
    for (const { alive, distanceMs } of peers.others) if (alive) cost += distanceMs + peers.floorMs
    if (!isTarget) this.#cost = 0
    else if (Math.abs(cost - this.#cost) > HYSTERESIS * cost) this.#cost = Math.ceil(cost)
    return this.#cost
  }

  /** Whether this replica proposes the batches that others forward. */
  get isTarget(): boolean {
    return this.#cost > 0
  }

  /** Returns the row of the member to which contended keys are forwarded; null if this replica proposes them itself. */
  target(nowMs: number): number | null {
    const { row, peers, isEnabled } = this.#options
    if (!isEnabled || peers.floorMs === 0) return null
    let best = { row, cost: this.#cost || Number.POSITIVE_INFINITY }
    for (const { id, forwardingCost: cost } of peers.others) {
      if (this.accepts(id) && (cost < best.cost || (cost === best.cost && id < best.row))) best = { row: id, cost }
    }
    const isAvoided = best.row === this.#avoided.row && nowMs < this.#avoided.untilMs
    return best.row === row || isAvoided ? null : best.row
  }

  /** Whether a peer is up, and proposes forwarded batches. */
  accepts(row: number): boolean {
    const { alive, forwardingCost } = this.peers.of(row)
    return alive && forwardingCost > 0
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

import type { Engine, Vector } from '../../../../../core/engine/engine.ts'
import type { Footprint } from '../../../../../core/engine/footprint.ts'
import { allKeysOf, type KeyCounts } from '../../../../../core/engine/key-counts.ts'
import type { InstanceView } from '../../../../../core/protocol/effects.ts'
import { equal, union } from '../../../../../core/protocol/executed.ts'
import type { CoreStatus, PeersView } from '../../../../../core/protocol/handle.ts'
import { Refuses } from '../../../../../core/protocol/messages.ts'
import type { Executor } from '../../../../execution/executor.ts'
import type { MemberParts, TurnPart } from '../../../base/turn-part.ts'
import { Contention } from './contention.ts'
import { ForwardingCost, type Health, isHeard } from './forwarding-cost.ts'
import { FullForwarding } from './full-forwarding.ts'

/**
 * A new ranking of the members by forwarding cost takes effect after this time plus the longest round trip. A failure
 * changes the costs of all members, and the costs are comparable only once every member has announced its new cost.
 */
const SETTLE_MS = 500

/** How long nothing is forwarded to a member that has failed to propose a batch in time. */
const AVOID_MS = 5000

/** At most this many keys of a batch are looked up in the conflict index. */
const EXAMINED_KEYS = 1024

interface SteeringParts extends Pick<MemberParts, 'notReady'> {
  readonly options: {
    readonly engine: Pick<Engine, 'writers' | 'writersBeyond'>
    /** Whether this replica forwards batches, and proposes those of others. */
    readonly forwarding: boolean
  }
  readonly core: Pick<CoreStatus, 'id' | 'peers' | 'executed' | 'refuses'>
  readonly executor: Pick<Executor, 'isBehind'>
}

/**
 * Decides which keys are contended, which means written concurrently from several regions, and to which member their
 * writes are forwarded. That member, the target, proposes them. Each member announces its cost, the total latency if
 * all members forwarded to it, and the member with the lowest cost is the target. There is no election: replicas that
 * disagree only lose speed. A site is a member with its clients.
 */
export class Steering implements TurnPart {
  readonly contention = new Contention()
  readonly peers: PeersView
  readonly #member: SteeringParts
  readonly #row: number
  readonly #ownCost: ForwardingCost
  #cost = 0
  /** The rows of the members that accept forwarded batches, cheapest first, and when that order was last seen. */
  #ranking: readonly number[] = []
  #rankedMs = 0
  #avoided = { row: -1, untilMs: 0 }
  readonly #full = new FullForwarding()
  /** When the executor last had nothing to do. An instance that was committed by then was waiting for dependencies. */
  #idleMs = 0
  #commands = 0

  constructor(member: SteeringParts) {
    this.#member = member
    this.#row = member.core.id
    this.peers = member.core.peers
    this.#ownCost = new ForwardingCost(this.peers)
  }

  /** Returns this member's cost for a heartbeat, as an integer in ms, or 0 if nothing should be forwarded here. */
  announceCost(health: Health, nowMs: number): number {
    const { core, options } = this.#member
    const { id: row, peers } = core
    this.#cost = 0
    if (!options.forwarding || peers.floorMs === 0) return 0
    const cost = this.#ownCost.update(health, nowMs)
    if (this.#member.notReady === null && core.refuses(row) === Refuses.nothing) this.#cost = cost
    this.#rank(nowMs)
    const isSettledTarget = this.#ranking[0] === row && this.#rankedMs === nowMs
    this.#full.update(isSettledTarget && !this.#ownCost.isDegraded, nowMs)
    return this.#cost
  }

  #rank(nowMs: number): void {
    const { id: row, peers } = this.#member.core
    const ranking = [row, ...peers.others.filter((peer) => isHeard(peer, nowMs)).map(({ id }) => id)]
      .filter((id) => this.accepts(id))
      .sort((a, b) => this.#costOf(a) - this.#costOf(b) || a - b)
    const isSame = ranking.join() === this.#ranking.join()
    if (!isSame && nowMs - this.#rankedMs < SETTLE_MS + peers.farthestMs) return
    this.#ranking = ranking
    this.#rankedMs = nowMs
  }

  #costOf(row: number): number {
    return row === this.#row ? this.#cost : this.peers.of(row).forwardingCost
  }

  /** Whether this replica proposes the batches that others forward. */
  get isTarget(): boolean {
    return this.#cost > 0
  }

  /** Returns the row of the member to which contended keys are forwarded; null if this replica proposes them itself. */
  target(nowMs: number): number | null {
    const { core, options } = this.#member
    const { id: row, peers } = core
    if (!options.forwarding || peers.floorMs === 0) return null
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

  /** Returns for how much longer this member asks the others to forward all their writes, as an integer in ms. */
  fullForwardingMs(nowMs: number): number {
    return Math.max(0, Math.ceil(this.#full.untilMs - nowMs))
  }

  /** Whether the target, which may be this member, asks the others to forward all their writes. */
  isFullForwarding(nowMs: number): boolean {
    const target = this.target(nowMs)
    if (target !== null) return this.peers.of(target).fullForwardingMs > 0
    return this.#ranking[0] === this.#row && nowMs < this.#full.untilMs
  }

  /**
   * Marks the keys of a new batch as contended if they have unexecuted writes by other sites.
   *
   * @param forwarded the keys of this site's forwarded batches, whose writes are in another row but are no conflicts
   */
  examine(footprint: Footprint, forwarded: KeyCounts, nowMs: number): void {
    const { executed } = this.#member.core
    for (const { key, row, slot } of this.#foreignWriters(footprint, executed.vector)) {
      if (!executed.has(row, slot) && !forwarded.writes(key)) this.#addConflict(key, nowMs)
    }
  }

  /**
   * Called when an instance has executed, except on a LAN. {@link Contention.executedOwn} must be called first, so that
   * this site's writes are not taken for those of others.
   *
   * @param commands the number of commands that have executed so far, including those of this instance
   */
  executed({ row, batch, deps, initDeps, committedMs }: InstanceView, commands: number, nowMs: number): void {
    if (batch === null) return
    const { peers, contention } = this
    // Forwarding here would cost the proposer two round trips: from it to this member, and from this member to a
    // majority. It would save its own round trip to a majority, which is estimated as the longer of those two.
    const detourMs = Math.min(peers.of(row).distanceMs, peers.floorMs)
    const waitedMs = Math.max(0, this.#idleMs - committedMs)
    this.#full.count(commands - this.#commands, waitedMs - detourMs)
    this.#commands = commands
    if (contention.size > 0) contention.executed(batch.footprint, nowMs)
    if (row !== this.#row || deps === null || initDeps === null || equal(deps, initDeps)) return
    for (const { key } of this.#foreignWriters(batch.footprint, initDeps)) this.#addConflict(key, nowMs)
  }

  /** Yields, for each key that `footprint` writes, its last writer in each other row, unless `known` covers it. */
  *#foreignWriters(footprint: Footprint, known: Vector): Generator<{ key: number; row: number; slot: number }> {
    const { engine } = this.#member.options
    const [start, end] = allKeysOf(footprint).written
    const keys = footprint.subarray(start, Math.min(end, start + 2 * EXAMINED_KEYS))
    // A barrier, which interferes with everything, counts as a writer of every key, but makes none contended. Looking
    // up a hash that no key has yields the last barriers, and the instances up to those barriers are left out.
    const writers = engine.writersBeyond(keys, union(known, engine.writers(0, 0)))
    for (let at = 0; at < writers.length; at += 3) {
      const [index, row, slot] = [writers[at] as number, writers[at + 1] as number, writers[at + 2] as number]
      if (row !== this.#row) yield { key: keys[2 * index] as number, row, slot }
    }
  }

  #addConflict(key: number, nowMs: number): void {
    this.contention.add(key, nowMs)
    this.#full.hasConflict = true
  }

  turned(nowMs: number): void {
    if (this.isTarget && !this.#member.executor.isBehind) this.#idleMs = nowMs
    if (this.contention.size > 0) this.contention.expire(nowMs)
  }
}

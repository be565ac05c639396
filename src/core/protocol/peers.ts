import type { InstanceId } from '../engine/engine.ts'
import { zeros } from './executed.ts'
import { type Ask, Refuses } from './messages.ts'
import { addVote, type Votes } from './quorums.ts'

/** The maximum timeout. A longer silence is not caused by a long turn, and the link times out by itself. */
const LONGEST_MS = 3000

/** How much longer than the last silence the next one may be. */
const MARGIN = 1.5

/**
 * The fraction of the timeout above its minimum that remains after each heartbeat. The half-life is about 35 s, or
 * twice that while the cluster is idle.
 */
const KEPT = 0.998

/**
 * How long a peer may be silent before it is suspected to be down. The timeout starts at `suspectMs`, and grows after a
 * false suspicion, when the peer sends again on the same link. Otherwise a replica with long turns would be suspected
 * in each of them, and recoveries would turn the instances that it is coordinating into no-ops.
 */
class SuspicionTimeout {
  readonly #minMs: number
  ms: number

  constructor(suspectMs: number) {
    this.#minMs = suspectMs
    this.ms = suspectMs
  }

  /** Notes that the peer was silent for this long but is alive. */
  onFalseSuspicion(silentMs: number): void {
    if (silentMs <= LONGEST_MS) this.ms = Math.max(this.ms, Math.min(MARGIN * silentMs, LONGEST_MS))
  }

  /** Called for each heartbeat from the peer. */
  decay(): void {
    this.ms = this.#minMs + (this.ms - this.#minMs) * KEPT
  }

  /** Called when the link closes, because the next link may lead to another process. */
  reset(): void {
    this.ms = this.#minMs
  }
}

/**
 * The work that the requests of one peer may cause on this replica between two checks (`timing.checkIntervalMs`).
 * Requests are cheap and responses are not, so a request beyond the quota is dropped like a lost message, and the
 * peer retries it.
 */
interface Quota {
  /** Bytes of batches, across all responses. */
  bytes: number
  /** Commits and promises. */
  responses: number
  /** Slots looked up for Asks. */
  slots: number
  /** Recoveries started by a TryRecover. */
  recoveries: number
  /** Keys looked up for Probes, plus a fixed cost per Probe. */
  keys: number
}

export const QUOTA: Readonly<Quota> = {
  bytes: 1 << 20,
  responses: 1024,
  slots: 8192,
  recoveries: 256,
  keys: 1 << 16,
}

export interface Peer {
  readonly id: number
  linked: boolean
  /** When the link came up, in ms. Messages sent before that are not in flight. */
  linkedMs: number
  lastReceivedMs: number
  /** Whether the link is up and a message arrived recently. The core waits only for such peers. */
  alive: boolean
  /**
   * When the peer was last found in an outage, in ms; 0 once a message has arrived that it sent later. Until then its
   * proposals may have waited in the buffers of the link, and are dropped (architecture.md, Outages).
   */
  outageMs: number
  /** The smoothed round-trip time, in ms; 0 until it is measured. */
  roundTripMs: number
  /** The shortest round trip on the current link, in ms, which load does not lengthen; and how many were measured. */
  distanceMs: number
  roundTrips: number
  /** See `Heartbeat.forwardingCost`. */
  forwardingCost: number
  /** See `Heartbeat.fullForwardingMs`. */
  fullForwardingMs: number
  /** The smoothed time that the peer takes to respond to a PreAccept, including its disk, in ms; 0 until it has. */
  responseMs: number
  /** Whether the peer responds more slowly than a local write takes, so that fast commits do not wait for it. */
  respondsLate: boolean
  /** Whether a thrifty instance has timed out on the peer, and no PreAcceptOk of it has been in time since. */
  isOverdue: boolean
  /** The timestamp in the peer's latest heartbeat; 0 until the first heartbeat on the current link. */
  sentMs: number
  heartbeatMs: number
  /** When batches that may be duplicates were last sent to the peer, in ms. */
  repeatedMs: number
  /** Its Asks of the last round trip: the sizes of their responses, and when these were sent, in ms. */
  responsesInFlight: (Ask & { readonly bytes: number; readonly sentMs: number })[]
  /** See `Heartbeat.transfers`. */
  transfers: readonly InstanceId[]
  committed: readonly number[]
  /** The highest durably executed prefixes that the peer has announced. */
  executed: readonly number[]
  /** The floor that the peer has announced: what it knows every member to have durably executed. */
  floor: readonly number[]
  /** The peer includes all its own slots up to here in every dependency vector that it computes (protocol.md §9). */
  rowFloor: number
  /** An instance that is open here and that the peer has truncated; null for none. */
  lacking: { readonly row: number; readonly slot: number } | null
  readonly suspicionTimeout: SuspicionTimeout
  /** The remaining work that the peer's requests may cause until the next check. */
  readonly quota: Quota
  /** The number of consecutive checkpoint requests on this link that no checkpoint of this replica could satisfy. */
  checkpointRefusals: number
  /** The highest durable journal value that the peer has reported. */
  journal: number
  /** Which client requests the peer refuses, as one of `Refuses`. */
  refuses: number
  /** What differed in the last comparison with this replica: the sums of these rows, or the state hash. */
  readonly differences: Set<number | 'hash'>
  /** For each row, a sum that the peer has reported for a slot that this replica has not executed yet. */
  readonly pendingSums: Map<number, { readonly slot: number; readonly sum: number }>
}

/**
 * A cluster spans regions if the round trip to the nearest majority takes at least this many ms. On a busy machine,
 * every round trip over loopback can take several ms for a while.
 */
export const WIDE_AREA_MS = 20

/** The shortest of fewer round trips may be that of a busy process. */
export const MIN_ROUND_TRIPS = 8

/** The other members, and the failure detector's view of them. */
export class Peers {
  readonly others: readonly Peer[]
  /** The peers with congested links. Messages that may still be in flight to them are not resent. */
  congested: Votes = 0
  /** The round trip to the nearest majority, in ms. It is 0 on a LAN, and until it has been measured. */
  floorMs = 0
  readonly #peers: readonly Peer[]
  readonly #self: number

  constructor(self: number, replicas: number, suspectMs: number) {
    this.#self = self
    this.#peers = Array.from({ length: replicas }, (_, id) => ({
      id,
      linked: id === self,
      linkedMs: 0,
      lastReceivedMs: 0,
      alive: id === self,
      outageMs: 0,
      roundTripMs: 0,
      distanceMs: 0,
      roundTrips: 0,
      forwardingCost: 0,
      fullForwardingMs: 0,
      responseMs: 0,
      respondsLate: false,
      isOverdue: false,
      sentMs: 0,
      heartbeatMs: 0,
      repeatedMs: 0,
      responsesInFlight: [],
      transfers: [],
      committed: zeros(replicas),
      executed: zeros(replicas),
      floor: zeros(replicas),
      rowFloor: 0,
      lacking: null,
      suspicionTimeout: new SuspicionTimeout(suspectMs),
      quota: { ...QUOTA },
      checkpointRefusals: 0,
      journal: 0,
      refuses: Refuses.nothing,
      differences: new Set(),
      pendingSums: new Map(),
    }))
    this.others = this.#peers.filter(({ id }) => id !== self)
  }

  of(id: number): Peer {
    return this.#peers[id] as Peer
  }

  alive(id: number): boolean {
    return this.of(id).alive
  }

  /** Restarts the suspicion timers, so that the silence up to now does not count as a failure. */
  resetSilence(nowMs: number): void {
    for (const peer of this.others) peer.lastReceivedMs = nowMs
  }

  /** Restarts the suspicion timer of a peer. Only a whole message ends a suspicion. */
  onSignOfLife(id: number, nowMs: number): void {
    const peer = this.of(id)
    if (peer.alive) peer.lastReceivedMs = nowMs
  }

  /** Notes that a long command caused the peer's last silence, which therefore must not lengthen its timeout. */
  onWasBusy(id: number): void {
    this.of(id).suspicionTimeout.reset()
  }

  /** Whether a peer that is up has announced that it is transferring the batch of an instance. */
  isTransferring(row: number, slot: number): boolean {
    return this.others.some(
      ({ alive, transfers }) => alive && transfers.some((id) => id.slot === slot && id.row === row),
    )
  }

  /** Returns the peers to which a message sent at `sentMs` is probably still in flight. */
  awaiting(sentMs: number): Votes {
    let reached: Votes = 0
    for (const { id, linkedMs } of this.others) if (linkedMs <= sentMs) reached = addVote(reached, id)
    return this.congested & reached
  }

  /** The longest round-trip time to a peer that is up, in ms; 0 until one is measured. */
  get farthestMs(): number {
    let farthest = 0
    for (const { alive, roundTripMs } of this.others) if (alive) farthest = Math.max(farthest, roundTripMs)
    return farthest
  }

  /** Recomputes {@link floorMs} for quorums of this size. It keeps its value while too few peers are up. */
  updateFloor(quorum: number, wideAreaMs = WIDE_AREA_MS): void {
    const measured = this.others.filter(({ alive, roundTrips }) => alive && roundTrips >= MIN_ROUND_TRIPS)
    const floorMs = measured.map(({ distanceMs }) => distanceMs).sort((a, b) => a - b)[quorum - 2]
    if (floorMs !== undefined) this.floorMs = floorMs < wideAreaMs ? 0 : floorMs
  }

  /** The number of members that this replica considers up, including itself. */
  get live(): number {
    return this.#peers.reduce((count, { alive }) => count + Number(alive), 0)
  }

  /** Returns the number of members that this replica has heard since a time, in ms, including itself. */
  countHeard(sinceMs: number): number {
    let count = 1
    for (const { lastReceivedMs } of this.others) if (lastReceivedMs >= sinceMs) count++
    return count
  }

  /**
   * Returns the replica responsible for recovering the row: the first that is up in the order row, row + 1, …
   * (protocol.md §4).
   */
  responsible(row: number): number {
    const n = this.#peers.length
    for (let i = 0; i < n; i++) {
      const id = (row + i) % n
      if (this.alive(id)) return id
    }
    return this.#self
  }
}

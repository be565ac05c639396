import { zeros } from './executed.ts'
import { Refuses } from './messages.ts'
import { addVote, type Votes } from './quorums.ts'

/**
 * A silence of this length has another reason than a long turn: patience would not help, and the link ends by itself.
 */
const LONGEST_MS = 3000

/** How much longer than the last silence the next one may be. */
const MARGIN = 1.5

/**
 * The fraction of what is above the minimum that each heartbeat keeps: half of it is gone after some 35 s, or after
 * twice that while nothing is open.
 */
const KEPT = 0.998

/**
 * How long the silence of one peer is tolerated: `suspectMs`, until a suspicion turns out to be wrong, because the peer
 * is heard again on the same link. Otherwise a replica with long turns would be recovered in each of them, and a
 * recovery turns what its live coordinator works on into no-ops.
 */
class SuspicionTimeout {
  readonly #minMs: number
  ms: number

  constructor(suspectMs: number) {
    this.#minMs = suspectMs
    this.ms = suspectMs
  }

  /** The peer was silent for this long, but is alive. */
  onFalseSuspicion(silentMs: number): void {
    if (silentMs <= LONGEST_MS) this.ms = Math.max(this.ms, Math.min(MARGIN * silentMs, LONGEST_MS))
  }

  /** With each heartbeat of the peer. */
  decay(): void {
    this.ms = this.#minMs + (this.ms - this.#minMs) * KEPT
  }

  /** The link is closed: what follows may be another process. */
  reset(): void {
    this.ms = this.#minMs
  }
}

/**
 * How much work the requests of one peer may cause at this replica between two checks (`timing.lookMs`). Asking is
 * cheap and answering is not. So what exceeds the allowance is dropped like a lost message, and the peer asks again.
 */
interface Allowance {
  /** Bytes of batches, in all answers. */
  bytes: number
  /** Commits and promises. */
  responses: number
  /** Slots looked up for Asks. */
  slots: number
  /** Recoveries begun because of a TryRecover. */
  recoveries: number
  /** Keys looked up for Probes; a Probe counts for a few more. */
  keys: number
}

export const ALLOWANCE: Readonly<Allowance> = {
  bytes: 1 << 20,
  responses: 1024,
  slots: 8192,
  recoveries: 256,
  keys: 1 << 16,
}

export interface Peer {
  readonly id: number
  linked: boolean
  /** Since when, in ms: what was sent before is not on its way. */
  linkedMs: number
  lastReceivedMs: number
  /** Its link is up and it was heard recently: the core waits for it. */
  alive: boolean
  /** Round trip, smoothed, in ms; 0 before it was measured. */
  roundTripMs: number
  /** How long it takes to answer a PreAccept, with its disk, smoothed, in ms; 0 before it has. */
  responseMs: number
  /** Fast commits wait for it in vain: it takes longer than a record does. */
  isLate: boolean
  /** From its newest heartbeat; `sentMs` is 0 until the first one since the link to it came up. */
  sentMs: number
  heartbeatMs: number
  /** When it last got batches that it may have been sent before, in ms. */
  repeatedMs: number
  committed: readonly number[]
  /** What it has executed durably: the most that it announced. */
  executed: readonly number[]
  /** What it knows every member to have executed durably. */
  floor: readonly number[]
  /** Every slot of its row up to here is in all that it computes (protocol.md §9). */
  rowFloor: number
  /** An instance that is open here and forgotten there; null for none. */
  lacking: { readonly row: number; readonly slot: number } | null
  readonly suspicionTimeout: SuspicionTimeout
  /** The rest of what its requests may make this replica do. */
  readonly allowance: Allowance
  /** How often in a row it asked for a checkpoint, on this link, and none of this replica could help it. */
  checkpointRefusals: number
  /** The highest number of a durable journal value that it has reported. */
  journal: number
  /** What it refuses its clients: one of `Refuses`. */
  refuses: number
  /** What differed when it was last compared with this replica: the sums of these rows, or the hash of the state. */
  readonly differences: Set<number | 'hash'>
  /** By row: a sum that it has reported for a slot that this replica has yet to execute. */
  readonly pendingSums: Map<number, { readonly slot: number; readonly sum: number }>
}

/** The other members, and which of them can be counted on. */
export class Peers {
  readonly others: readonly Peer[]
  /** Peers with much data in flight to them: nothing that may be on its way is sent to them again. */
  behind: Votes = 0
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
      roundTripMs: 0,
      responseMs: 0,
      isLate: false,
      sentMs: 0,
      heartbeatMs: 0,
      repeatedMs: 0,
      committed: zeros(replicas),
      executed: zeros(replicas),
      floor: zeros(replicas),
      rowFloor: 0,
      lacking: null,
      suspicionTimeout: new SuspicionTimeout(suspectMs),
      allowance: { ...ALLOWANCE },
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

  /** Does not count any silence up to now as a failure. */
  resetSilence(nowMs: number): void {
    for (const peer of this.others) peer.lastReceivedMs = nowMs
  }

  /** The peers to which what was sent at that time is probably on its way. */
  awaiting(sentMs: number): Votes {
    let reached: Votes = 0
    for (const { id, linkedMs } of this.others) if (linkedMs <= sentMs) reached = addVote(reached, id)
    return this.behind & reached
  }

  /** The longest round trip to a peer that is up, in ms; 0 before one was measured. */
  get farthestMs(): number {
    let farthest = 0
    for (const { alive, roundTripMs } of this.others) if (alive) farthest = Math.max(farthest, roundTripMs)
    return farthest
  }

  /** Members that are up as far as this replica knows, including itself. */
  get live(): number {
    return this.#peers.reduce((count, { alive }) => count + Number(alive), 0)
  }

  /**
   * The first replica that is up in the order row, row + 1, …: it is responsible for the instances of the row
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

import type { PeersView, PeerView } from '../../../../../core/protocol/handle.ts'

/** A member's {@link ForwardingCost} changes only by more than this fraction, so jitter does not reorder members. */
const HYSTERESIS = 0.05

/** The latency that a peer without a stable link adds to the cost. It cannot forward, so its writes conflict. */
const UNLINKED_MS = 1000

/** A longer silence counts as a link failure. The failure detector would miss it, because it adapts to silences. */
const SILENCE_MS = 700

/** A heartbeat that is sent this late may look like a silence of {@link SILENCE_MS} to the peers. */
const STALL_MS = 400

/** A link that has failed twice must stay up for this long to be stable. The time doubles with each further failure. */
const FIRST_BACKOFF_MS = 4000
const MAX_BACKOFF_MS = 32_000

/** The failures of a link are forgotten when it has been up for this long. */
const FAILURE_MEMORY_MS = 60_000

/**
 * A member's {@link Delay} is sampled in periods of this length. It rises once the samples were higher in all of the
 * last {@link RISING_PERIODS}, and falls once they were lower in all of the last {@link FALLING_PERIODS}.
 */
const PERIOD_MS = 300
const RISING_PERIODS = 3
const FALLING_PERIODS = 12

/**
 * Delays up to this are ignored, because any busy member has them. Otherwise the load of the forwarded writes would by
 * itself raise the cost of the member that receives them, and move them to another member.
 */
const ORDINARY_DELAY_MS = 100

/** How much the disk and the event loop of this member delay a write. A single stall does not change it. */
class Delay {
  ms = 0
  /** The longest delay in each of the last periods, and in the current one. */
  readonly #periods = new Array<number>(FALLING_PERIODS).fill(0)
  #longestMs = 0
  #periodEndMs = 0

  sample(delayMs: number, nowMs: number): void {
    if (delayMs > ORDINARY_DELAY_MS) this.#longestMs = Math.max(this.#longestMs, delayMs)
    if (nowMs < this.#periodEndMs) return
    const periods = this.#periods
    periods.shift()
    periods.push(this.#longestMs)
    this.#longestMs = 0
    this.#periodEndMs = nowMs + PERIOD_MS
    const lastingMs = Math.min(...periods.slice(-RISING_PERIODS))
    this.ms = Math.min(Math.max(this.ms, lastingMs), Math.max(...periods))
  }
}

/** Whether the peer is up, and has been heard from so recently that its cost is current. */
export function isHeard({ alive, lastReceivedMs }: PeerView, nowMs: number): boolean {
  return alive && nowMs - lastReceivedMs <= SILENCE_MS
}

/** The recent failures of the link to one peer. */
class LinkHistory {
  readonly peer: PeerView
  /** Since when the peer has been up, in ms; null while it is down. */
  #upMs: number | null = null
  #failures = 0

  constructor(peer: PeerView) {
    this.peer = peer
  }

  /**
   * Samples the link, and returns whether it has been up for long enough since its last failure. Both ends must count a
   * failure, or the member that has caused it would have the lowest cost.
   *
   * @param hasFailedHere whether this member has just been unavailable to its peers
   */
  isStable(hasFailedHere: boolean, nowMs: number): boolean {
    const { linkedMs, forwardingCost } = this.peer
    const isUp = !hasFailedHere && isHeard(this.peer, nowMs)
    if (this.#upMs !== null && (!isUp || linkedMs > this.#upMs)) {
      this.#failures = nowMs - this.#upMs > FAILURE_MEMORY_MS ? 1 : this.#failures + 1
      this.#upMs = null
    }
    if (!isUp) return false
    // A peer that has restarted announces a cost of 0 at first. It has forgotten the failures, so this end does too.
    if (forwardingCost === 0) this.#failures = 0
    this.#upMs ??= nowMs
    const backoffMs = this.#failures < 2 ? 0 : Math.min(FIRST_BACKOFF_MS * 2 ** (this.#failures - 2), MAX_BACKOFF_MS)
    return nowMs - this.#upMs >= backoffMs
  }
}

/** The condition of this member when it sends a heartbeat. */
export interface Health {
  /** The time that a journal write takes, in ms. A commit waits for two. */
  readonly writeMs: number
  /** How long after its due time the heartbeat is sent, in ms. */
  readonly lateMs: number
  readonly isDiskHung: boolean
}

/**
 * The cost of this member as the target of forwarded writes: the sum, over all members, of the latency of a write that
 * they forward here.
 *
 * Each latency is the round trip to this member, its round trip to the nearest majority, and the delay of its own disk
 * and event loop. Slow members of its quorum are not included.
 */
export class ForwardingCost {
  readonly #peers: PeersView
  readonly #links: readonly LinkHistory[]
  readonly #delay = new Delay()
  /** The part of the cost for this member and the peers with stable links. */
  #linkedMs = 0

  constructor(peers: PeersView) {
    this.#peers = peers
    this.#links = peers.others.map((peer) => new LinkHistory(peer))
  }

  /** Whether this member is slow, or loss or overload delays a peer by more than half the round trip to a majority. */
  get isDegraded(): boolean {
    const { others, floorMs } = this.#peers
    return this.#delay.ms > 0 || others.some((peer) => peer.alive && peer.roundTripMs - peer.distanceMs > floorMs / 2)
  }

  /** Returns the cost as an integer in ms. Call it for each heartbeat. */
  update({ writeMs, lateMs, isDiskHung }: Health, nowMs: number): number {
    this.#delay.sample(2 * writeMs + lateMs, nowMs)
    const commitMs = this.#peers.floorMs + this.#delay.ms
    const stable = this.#links.filter((link) => link.isStable(isDiskHung || lateMs > STALL_MS, nowMs))
    const linkedMs = stable.reduce((sum, { peer }) => sum + peer.distanceMs + commitMs, commitMs)
    if (Math.abs(linkedMs - this.#linkedMs) > HYSTERESIS * linkedMs) this.#linkedMs = Math.ceil(linkedMs)
    return this.#linkedMs + (this.#links.length - stable.length) * UNLINKED_MS
  }
}

import type { Clock } from '../clock.ts'

/** A command may take this many times its metered work. Beyond that, the process was paused during the command. */
const MAX_SLOWDOWN = 10

const WORK_PER_MS = 1e6

/** While requests are waiting, each peer sends a heartbeat more often than this, unless it is executing a command. */
const SILENT_MS = 150

/** The longest wait for peers after a command. By then, the links to a silent peer have been closed. */
const MAX_WAIT_MS = 5000

/** The notice by which a replica tells its peers that a long command was the reason for its silence. */
export const WAS_BUSY: Uint8Array = Uint8Array.of(0x42)

interface LongCommandsOptions {
  readonly clock: Pick<Clock, 'now' | 'soon'>
  /** The number of peers that this replica needs for a quorum. */
  readonly quorumPeers: number
  /** Postpones all running timeouts by this many ms. */
  readonly discount: (ms: number) => void
  /** Schedules a turn. */
  readonly arm: () => void
}

/**
 * Decides which time counts against no timeout, because long commands took it:
 *
 * - the time inside a long command, in which this replica could not respond to anything;
 * - afterwards, the time in which a quorum is silent. Peers execute the same command, and may finish it later.
 *
 * Both end at {@link MAX_SLOWDOWN} times the command's metered work, so a pause or a failure is still detected. The
 * clock itself is not stopped: the agreed time, round trips and the age of stale reads need the real time.
 */
export class LongCommands {
  /**
   * True from a long command until the event loop has polled for I/O. No command starts meanwhile, so that results,
   * heartbeats and pongs are sent between any two long commands.
   */
  isYielding = false
  /** Until when the peers may be executing a long command, in ms; 0 once that time has passed. */
  waitsUntilMs = 0
  readonly #options: LongCommandsOptions
  /** The time up to here is accounted for, in ms. */
  #accountedMs = 0
  /** When a quorum was last heard, in ms, and the peers that were heard since. */
  #quorumMs = 0
  readonly #heard = new Set<number>()

  constructor(options: LongCommandsOptions) {
    this.#options = options
  }

  /**
   * Called when a long command has ended. Returns the discounted time, in ms.
   *
   * @param work the metered work of the command, in ns
   */
  ended(work: number, startMs: number): number {
    const { clock, quorumPeers, discount, arm } = this.#options
    const nowMs = clock.now()
    const creditMs = (MAX_SLOWDOWN * work) / WORK_PER_MS
    const discountedMs = Math.min(nowMs - Math.max(startMs, this.#accountedMs), creditMs)
    discount(discountedMs)
    this.#accountedMs = this.#quorumMs = nowMs
    this.#heard.clear()
    const waitMs = quorumPeers === 0 ? 0 : Math.min(creditMs - discountedMs, MAX_WAIT_MS)
    this.waitsUntilMs = Math.max(this.waitsUntilMs, nowMs + waitMs)
    this.isYielding = true
    // If the command ran in an I/O callback, the first action runs before the next poll.
    clock.soon(() =>
      clock.soon(() => {
        this.isYielding = false
        arm()
      }),
    )
    return discountedMs
  }

  /** Called for each frame from a peer while {@link waitsUntilMs} is set. */
  heard(peer: number, nowMs: number): void {
    if (this.#heard.add(peer).size < this.#options.quorumPeers) return
    this.discountSilence(nowMs)
    this.#heard.clear()
    this.#quorumMs = nowMs
  }

  /** Discounts the time for which a quorum has been silent. Call it before any timeout is checked. */
  discountSilence(nowMs: number): void {
    if (this.waitsUntilMs === 0) return
    const silentMs = Math.min(nowMs, this.waitsUntilMs) - Math.max(this.#accountedMs, this.#quorumMs + SILENT_MS)
    if (silentMs > 0) this.#options.discount(silentMs)
    this.#accountedMs = nowMs
    if (nowMs >= this.waitsUntilMs) this.waitsUntilMs = 0
  }
}

import { RETRY_ELSEWHERE } from '../../codec/client-messages.ts'
import { FootprintBuilder } from '../../engine/footprint.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import { prepareGroup } from '../../execution/groups.ts'
import { type Answer, type Respond, refusalBy } from '../requests.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'
import type { AgreedTime } from './agreed-time.ts'
import { MAX_WAITING_BYTES } from './proposals.ts'

/** Requests wait for the time for at most this long, and for at most half of the request timeout. */
export const MAX_HOLD_MS = 1000

/** A member counts as warming up for this long after its first request. */
export const WARM_UP_MS = 5000

/** The memory that a held request takes beside its bytes. */
const REQUEST_BYTES = 256

interface TimeHoldOptions extends Pick<PartOptions, 'machine' | 'clock' | 'notReady' | 'arm' | 'requestTimeoutMs'> {
  readonly time: Pick<AgreedTime, 'isBeingMeasured'>
}

interface HeldRequest {
  readonly group: Uint8Array
  readonly respond: Respond
  readonly submit: (group: Uint8Array) => void
}

/**
 * Holds the requests that ask for the agreed time while it is being measured. A replica can be ready before that: after
 * a start, a change of the members or a reconnect, measuring takes up to three heartbeats. Writes that arrive behind a
 * held request are held, too, so that they keep their order.
 *
 * After {@link MAX_HOLD_MS}, nothing more is held until the time has been known again: a replica that cannot measure it
 * must not delay every request. A member that is warming up is probably just too busy to measure, so it refuses these
 * requests with `clock`, and clients retry at another replica. Later, they go on without the time: most commands that
 * ask for it, such as `HSET` or the calls of a `jsonMachine`, never use it.
 */
export class TimeHold implements TurnPart {
  /** The memory that the held requests take, in bytes; 0 if none is held. */
  heldBytes = 0
  readonly #options: TimeHoldOptions
  #held: HeldRequest[] = []
  /** When holding ends, in ms; null if nothing was held since the time was last known. */
  #untilMs: number | null = null
  /** When the warm-up ends, in ms; null before the first request. */
  #warmMs: number | null = null

  constructor(options: TimeHoldOptions) {
    this.#options = options
  }

  /** Whether the group must be given to {@link hold}. Throws an `EpaxosError` if it is invalid, or with `clock`. */
  mustHold(group: Uint8Array, isLogged: boolean): boolean {
    const { time, clock } = this.#options
    this.#warmMs ??= clock.now() + WARM_UP_MS
    if (this.#held.length > 0 && isLogged) return true
    if (!time.isBeingMeasured) {
      if (this.#held.length === 0) this.#untilMs = null
      return false
    }
    if (clock.now() < (this.#untilMs ?? Number.POSITIVE_INFINITY)) return this.#asksForTime(group)
    this.#refuseWhileWarmingUp(group)
    return false
  }

  #refuseWhileWarmingUp(group: Uint8Array): void {
    const { time, clock } = this.#options
    if (!time.isBeingMeasured || clock.now() >= (this.#warmMs as number) || !this.#asksForTime(group)) return
    throw new EpaxosError(ErrorCode.clock, 'this replica has not measured the agreed time yet')
  }

  /**
   * Copies the group, and later either calls `submit` with the copy or refuses the request through `respond`. What
   * `submit` throws becomes a refusal. Throws an `EpaxosError` with code `busy` if too much is held.
   */
  hold(group: Uint8Array, respond: Respond, submit: (group: Uint8Array) => void): void {
    const { clock, requestTimeoutMs } = this.#options
    const bytes = this.heldBytes + group.length + REQUEST_BYTES
    if (bytes > MAX_WAITING_BYTES) throw new EpaxosError(ErrorCode.busy, 'too many commands are waiting for the time')
    this.heldBytes = bytes
    this.#untilMs ??= clock.now() + Math.min(MAX_HOLD_MS, requestTimeoutMs / 2)
    this.#held.push({ group: Uint8Array.from(group), respond, submit })
  }

  get dueMs(): number {
    return this.#held.length > 0 ? 0 : Number.POSITIVE_INFINITY
  }

  poll(nowMs: number): void {
    if (this.#untilMs === null) return
    const { time, notReady, arm } = this.#options
    const { isBeingMeasured } = time
    if (isBeingMeasured && nowMs < this.#untilMs) return
    if (!isBeingMeasured) this.#untilMs = null
    if (this.#held.length === 0) return
    const reason = notReady()
    if (reason === null) this.#release()
    else this.abandon(ErrorCode.notReady, reason)
    arm()
  }

  /** Held requests were never proposed, so another replica may be asked. */
  abandon(_: ErrorCode, message: string): void {
    for (const { respond } of this.#take()) respond({ outcome: 'refused', code: ErrorCode.notReady, message })
  }

  /** After a refusal that clients retry elsewhere, the requests behind it are refused, too: none may overtake it. */
  #release(): void {
    let fence: Answer | null = null
    const refused: [Respond, Answer][] = []
    for (const { group, respond, submit } of this.#take()) {
      if (fence !== null) {
        refused.push([respond, fence])
        continue
      }
      try {
        this.#refuseWhileWarmingUp(group)
        submit(group)
      } catch (error) {
        const refusal = refusalBy(error)
        if (RETRY_ELSEWHERE.includes(refusal.code)) fence = refusal
        refused.push([respond, refusal])
      }
    }
    // A client may react at once, and its next request belongs behind all that were held.
    for (const [respond, refusal] of refused) respond(refusal)
  }

  #take(): HeldRequest[] {
    const held = this.#held
    this.#held = []
    this.heldBytes = 0
    return held
  }

  /** Stamps a copy of the group to find out: only the state machine knows its commands. */
  #asksForTime(group: Uint8Array): boolean {
    let asks = false
    prepareGroup(Uint8Array.from(group), this.#options.machine, new FootprintBuilder(), () => {
      asks = true
      return Math.floor(this.#options.clock.wall())
    })
    return asks
  }
}

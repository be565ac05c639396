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
 * If the time is still unknown after {@link MAX_HOLD_MS}, the requests go on without it, and nothing more is held until
 * the time has been known again. Otherwise a replica that cannot measure it would delay every request.
 */
export class TimeHold implements TurnPart {
  readonly #options: TimeHoldOptions
  #held: HeldRequest[] = []
  #heldBytes = 0
  /** When holding ends, in ms; null if nothing was held since the time was last known. */
  #untilMs: number | null = null

  constructor(options: TimeHoldOptions) {
    this.#options = options
  }

  /** Whether the group must be given to {@link hold}. Throws an `EpaxosError` for a group that is invalid. */
  mustHold(group: Uint8Array, isLogged: boolean): boolean {
    const { time, clock } = this.#options
    if (this.#held.length > 0 && isLogged) return true
    if (!time.isBeingMeasured) {
      if (this.#held.length === 0) this.#untilMs = null
      return false
    }
    return clock.now() < (this.#untilMs ?? Number.POSITIVE_INFINITY) && this.#asksForTime(group)
  }

  /**
   * Copies the group, and later either calls `submit` with the copy or refuses the request through `respond`. What
   * `submit` throws becomes a refusal. Throws an `EpaxosError` with code `busy` if too much is held.
   */
  hold(group: Uint8Array, respond: Respond, submit: (group: Uint8Array) => void): void {
    const { clock, requestTimeoutMs } = this.#options
    const bytes = this.#heldBytes + group.length + REQUEST_BYTES
    if (bytes > MAX_WAITING_BYTES) throw new EpaxosError(ErrorCode.busy, 'too many commands are waiting for the time')
    this.#heldBytes = bytes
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
      try {
        if (fence === null) submit(group)
        else refused.push([respond, fence])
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
    this.#heldBytes = 0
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

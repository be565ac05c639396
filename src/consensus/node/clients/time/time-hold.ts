import { EpaxosError, ErrorCode } from '../../../../core/base/errors.ts'
import { FootprintBuilder } from '../../../../core/engine/footprint.ts'
import type { StateMachine } from '../../../execution/machine.ts'
import { prepareGroup } from '../../../execution/prepare-group.ts'
import { notReadyRefusal, type Respond, refusalBy } from '../../base/requests.ts'
import type { MemberParts, PartOptions, TurnPart } from '../../base/turn-part.ts'
import { MAX_WAITING_BYTES } from '../writes/proposals.ts'
import type { AgreedTime } from './agreed-time.ts'

/** Requests wait for the agreed time, the median of the members' clocks, at most this long or half their timeout. */
export const MAX_HOLD_MS = 1000

/** Replaces {@link MAX_HOLD_MS} for a key that seems expired. After a clock jump, the time is known again by then. */
const MAX_DUE_HOLD_MS = 2000

/** Requests that ask for the time are held or refused for this long, counted from the first that finds it unknown. */
export const REFUSAL_MS = 5000

/**
 * Requests check this often whether the state has timestamps ahead of the agreed time. That happens only when the
 * clocks are set back, which leaves the agreed time unknown for longer than this, so no case is missed.
 */
const CHECK_MS = 100

/** The memory overhead of a held request, in addition to its bytes. */
const REQUEST_BYTES = 256

interface TimeHoldParts extends Pick<MemberParts, 'notReady' | 'arm'> {
  readonly options: Pick<PartOptions, 'machine' | 'clock' | 'requestTimeoutMs'>
  readonly time: Pick<AgreedTime, 'now' | 'isBeingMeasured' | 'knownUntilMs'>
}

/** Submits a request that was held. Its timeout counts from `sinceMs`. */
type Submit = (group: Uint8Array, sinceMs: number) => void

interface HeldRequest {
  readonly group: Uint8Array
  readonly respond: Respond
  readonly submit: Submit
  sinceMs: number
  /** Whether it asks for the time; undefined until that matters. */
  asks?: boolean
}

/**
 * Holds requests while the agreed time cannot be used. Even a ready replica needs up to three heartbeats to measure
 * that time after a start, a membership change, a reconnect or a long command. Requests that are not held overtake the
 * held ones. If a request must stay in order behind a held one, it has no effect, and is sent again.
 *
 * A request that asks for the time is treated as follows:
 * - While the time is being measured, the request waits for up to {@link MAX_HOLD_MS}. It also waits while the state
 *   has timestamps ahead of the agreed time, because the clocks were set back.
 * - After that wait, or if the time is unknown for another reason, the request is refused with `clock`, and its client
 *   tries another replica. If it were proposed, a command that needs the time would fail permanently.
 * - Once the time has been unknown for {@link REFUSAL_MS}, requests proceed without it until it is known again. Most
 *   commands that ask for the time, such as `HSET`, never use it.
 *
 * Any other request waits only if the time is unknown and one of its keys seems to have expired, because expiring a key
 * needs the agreed time. After {@link MAX_DUE_HOLD_MS} it proceeds, and finds the key unless a peer has expired it.
 */
export class TimeHold implements TurnPart {
  /** Whether a request has found the time unknown, so that the member's main loop must call {@link turned}. */
  hasWork = false
  /** Until this monotonic time, in ms, no request needs {@link mustHold} while the agreed time is known. */
  checkedUntilMs = Number.NEGATIVE_INFINITY
  #heldBytes = 0
  readonly #member: TimeHoldParts
  #held: HeldRequest[] = []
  /** When a request first asked for the unknown time, in ms; null if none has since the time was last known. */
  #sinceMs: number | null = null

  constructor(member: TimeHoldParts) {
    this.#member = member
  }

  /**
   * Whether a request must be passed to {@link hold}. Throws an `EpaxosError` if it is invalid, or with `clock`.
   *
   * @param seemsExpired whether a key of the group has expired by an estimate of the time
   */
  mustHold(group: Uint8Array, seemsExpired = () => false): boolean {
    const { time } = this.#member
    const { clock, machine } = this.#member.options
    const [timeMs, nowMs] = [time.now(), clock.now()]
    if (timeMs !== null) {
      if (this.#held.length === 0) this.#sinceMs = null
      if (!this.#isUsable(timeMs)) return asksForTime(group, machine)
      this.checkedUntilMs = nowMs + CHECK_MS
      return false
    }
    if (nowMs >= (this.#sinceMs ?? nowMs) + REFUSAL_MS) return false
    if (!asksForTime(group, machine)) return seemsExpired() && this.awaitsTime(nowMs)
    this.#beginWait(nowMs)
    if (this.#mayWait(nowMs)) return true
    throw unknownTime()
  }

  /** Whether a request for a key that seems to have expired must wait. Call it only while the time is unknown. */
  awaitsTime(nowMs: number): boolean {
    this.#beginWait(nowMs)
    return nowMs < (this.#sinceMs as number) + Math.min(MAX_DUE_HOLD_MS, this.#member.options.requestTimeoutMs / 2)
  }

  #isUsable(timeMs: number | null): boolean {
    return timeMs !== null && this.#member.options.machine.keyspace?.bookkeeping?.isAhead(timeMs) !== true
  }

  #beginWait(nowMs: number): void {
    this.#sinceMs ??= nowMs
    this.hasWork = true
  }

  #mayWait(nowMs: number, sinceMs = this.#sinceMs as number, isBrief = this.#member.time.isBeingMeasured): boolean {
    return isBrief && nowMs < sinceMs + Math.min(MAX_HOLD_MS, this.#member.options.requestTimeoutMs / 2)
  }

  /**
   * Copies the group, and later either calls `submit` with the copy or refuses the request through `respond`. What
   * `submit` throws becomes a refusal. Throws an `EpaxosError` with code `busy` if too much is held.
   */
  hold(group: Uint8Array, respond: Respond, submit: Submit): void {
    const bytes = this.#heldBytes + group.length + REQUEST_BYTES
    if (bytes > MAX_WAITING_BYTES)
      throw new EpaxosError(ErrorCode.busy, 'too many commands are waiting for the agreed time')
    this.#heldBytes = bytes
    this.#held.push({ group: Uint8Array.from(group), respond, submit, sinceMs: this.#member.options.clock.now() })
  }

  discount(ms: number): void {
    if (this.#sinceMs !== null) this.#sinceMs += ms
    for (const held of this.#held) held.sinceMs += ms
  }

  get dueMs(): number {
    return this.#held.length > 0 ? 0 : Number.POSITIVE_INFINITY
  }

  /**
   * Resets `#sinceMs` as soon as the time is known, so that the time limits start again when it is next unknown. Only
   * {@link poll} releases requests, but between two pauses of the process the time may be known too briefly for `poll`.
   */
  turned(nowMs: number): void {
    if (nowMs >= this.#member.time.knownUntilMs) return
    this.#sinceMs = null
    this.hasWork = false
  }

  poll(nowMs: number): void {
    if (this.#sinceMs === null && this.#held.length === 0) return
    const { time } = this.#member
    const timeMs = time.now()
    if (timeMs !== null) this.#sinceMs = null
    else if (this.#sinceMs !== null && this.#mayWait(nowMs)) return
    const [oldest] = this.#held
    if (oldest === undefined || this.#mayWait(nowMs, oldest.sinceMs, timeMs !== null && !this.#isUsable(timeMs))) return
    const reason = this.#member.notReady
    if (reason === null) this.#release(nowMs)
    else for (const { respond } of this.#take()) respond(notReadyRefusal(reason))
    this.#member.arm()
  }

  /** Held requests were never proposed, so clients can retry on another replica. */
  abandon(_: ErrorCode, message: string): void {
    for (const { respond } of this.#take()) respond({ outcome: 'refused', code: ErrorCode.notReady, message })
  }

  #release(nowMs: number): void {
    for (const held of this.#take()) {
      try {
        if (this.#waitsAgain(held, nowMs)) {
          this.#heldBytes += held.group.length + REQUEST_BYTES
          this.#held.push(held)
        } else held.submit(held.group, held.sinceMs)
      } catch (error) {
        held.respond(refusalBy(error))
      }
    }
  }

  /** Whether a request must stay held. The time may be unknown again, if the process was paused since it was known. */
  #waitsAgain(held: HeldRequest, nowMs: number): boolean {
    const timeMs = this.#member.time.now()
    if (this.#isUsable(timeMs)) return false
    held.asks ??= asksForTime(held.group, this.#member.options.machine)
    if (!held.asks) return timeMs === null && this.awaitsTime(nowMs)
    this.#beginWait(nowMs)
    if (this.#mayWait(nowMs)) return true
    throw unknownTime()
  }

  #take(): HeldRequest[] {
    const held = this.#held
    this.#held = []
    this.#heldBytes = 0
    return held
  }
}

/**
 * Whether a group, the commands of one request, asks for the time. Only the state machine knows, so it prepares a copy
 * of the group. Its first request for the time throws, because it might remember a made-up time. The remaining commands
 * are validated when the group is submitted.
 */
export function asksForTime(group: Uint8Array, machine: StateMachine): boolean {
  let asks = false
  try {
    prepareGroup(Uint8Array.from(group), machine, new FootprintBuilder(), () => {
      asks = true
      throw unknownTime()
    })
  } catch (error) {
    if (!asks) throw error
  }
  return asks
}

function unknownTime(): EpaxosError {
  return new EpaxosError(ErrorCode.clock, 'agreed time is currently unknown on this replica')
}

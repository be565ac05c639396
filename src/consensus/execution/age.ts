import { mix } from './session.ts'

/** The session TTL, in ticks of the replicated clock. It is part of the format. */
export const TTL_TICKS = 24

/** The state of the clock, as stored in a snapshot. */
export interface SessionClockState {
  readonly ticks: number
  /** The epoch of `claims`, which has a bit for each row that has claimed that the current tick has ended. */
  readonly epoch: number
  readonly claims: number
  /** The generations in which the most recent ticks started. The last entry is for the current tick. */
  readonly begins: readonly number[]
}

/**
 * The session clock: replicated state that only commands advance. A member claims that the current tick has ended when
 * it has measured one tick's duration since it executed the start of that tick. A majority of claims ends the tick.
 *
 * Unless a majority of clocks is wrong, a tick therefore lasts at least its duration on some correct clock: a member
 * with a fast clock claims early but alone, and one with a stopped clock is not needed. Only durations are measured,
 * with monotonic clocks, so a wrong date has no effect. After a restart a member measures from zero, so it claims late,
 * never early. A clock that jumps ahead ends at most one tick, because measuring the next one starts only when the end
 * of the previous one has executed.
 */
export class SessionClock {
  /** The number of completed ticks. */
  ticks = 0
  #epoch = 0
  #claims = 0
  #begins: number[] = [0]

  /** Sessions that were last used before this generation are older than the TTL. */
  get oldest(): number {
    return this.#begins.length > TTL_TICKS ? (this.#begins[0] as number) : 0
  }

  hasClaimed(row: number, epoch: number): boolean {
    return epoch === this.#epoch && (this.#claims & (1 << row)) !== 0
  }

  /**
   * Records the claim of the member with this row in `epoch` that tick number `tick` has ended. Returns whether that
   * completes a majority; the next tick then starts in `generation`.
   */
  claim(tick: number, row: number, epoch: number, majority: number, generation: number): boolean {
    if (tick !== this.ticks) return false
    if (epoch !== this.#epoch) this.#claims = 0
    this.#epoch = epoch
    this.#claims |= 1 << row
    if (bits(this.#claims) < majority) return false
    this.ticks++
    this.#claims = 0
    this.#begins.push(generation)
    if (this.#begins.length > TTL_TICKS + 1) this.#begins.shift()
    return true
  }

  get state(): SessionClockState {
    return { ticks: this.ticks, epoch: this.#epoch, claims: this.#claims, begins: [...this.#begins] }
  }

  set state({ ticks, epoch, claims, begins }: SessionClockState) {
    this.ticks = ticks
    this.#epoch = epoch
    this.#claims = claims
    this.#begins = [...begins]
  }

  /** Returns a 32-bit hash. Like the ticks, the start generations follow from the executed commands. */
  hash(salt: number): number {
    return mix(salt, this.ticks, this.#claims) ^ mix(salt, this.#begins[0] as number, this.#epoch)
  }
}

function bits(set: number): number {
  let count = 0
  for (let rest = set; rest !== 0; rest &= rest - 1) count++
  return count
}

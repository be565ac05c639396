/** A stamp is its era times this span, plus its time in ms since 1970. Eras wrap around, to keep it below 2⁵³. */
const ERA_SPAN_MS = 2 ** 44
const LAST_ERA = 511

/**
 * The stamp of a key or a field is the latest time of the commands that set its TTL. After the clocks were set back,
 * two commands that are ordered with all others lower all stamps, without visiting any. The first ends the current era.
 * The second limits the stamps of past eras to a time that was taken after the first had executed. So however long
 * either is delayed, no correct stamp is lowered, which would let a delayed renewal shorten a lock.
 */
export class TtlStamps {
  /** See `Format.lowersStamps`. If it is false, {@link state} stays all 0. */
  isTracked = true
  /** Stamps of past eras count as at most `pastMs`. Commands only raise `latestMs`, the latest time of this era. */
  state = { era: 0, pastMs: 0, latestMs: 0 }
  /** The latest stamp that this replica has restored, or has set in an earlier format. It is not part of the state. */
  untrackedMs = 0

  /** The latest time of this era that this replica knows of. No command may depend on it. */
  get knownMs(): number {
    const { era, latestMs } = this.state
    return era === 0 && this.isTracked ? Math.max(latestMs, this.untrackedMs) : latestMs
  }

  /** The time of a stamp, in ms since 1970; 0 for the stamp 0, which stands for none. */
  timeOf(stamp: number): number {
    const { era, pastMs } = this.state
    if (era === 0) return stamp
    const timeMs = stamp % ERA_SPAN_MS
    return stamp - timeMs === era * ERA_SPAN_MS ? timeMs : Math.min(timeMs, pastMs)
  }

  later(a: number, b: number): number {
    return this.timeOf(a) >= this.timeOf(b) ? a : b
  }

  /** Returns what replaces a stamp when a command with the time `sentMs` sets the TTL. */
  renew(stamp: number, sentMs: number): number {
    const { state } = this
    // A stamp of the first era may come from an earlier format, which has not tracked it.
    if (this.isTracked) state.latestMs = Math.max(state.latestMs, sentMs, state.era === 0 ? stamp : 0)
    else this.untrackedMs = Math.max(this.untrackedMs, sentMs)
    return this.later(state.era * ERA_SPAN_MS + sentMs, stamp)
  }

  /** Applies the first or the second command, whose proposer has seen the era `seen` at the time `nowMs`. */
  lower(seen: number | undefined, isFirst: boolean, nowMs: number): void {
    const { era, pastMs, latestMs } = this.state
    if (seen !== era || !this.isTracked) return
    // The correct stamps of an earlier format are not after `nowMs`.
    if (isFirst) this.state = { era: (era % LAST_ERA) + 1, pastMs: Math.max(pastMs, latestMs, nowMs), latestMs: 0 }
    // A renewal between the two commands keeps a stamp that is ahead, which must not fall below that renewal.
    else this.state.pastMs = Math.min(pastMs, Math.max(nowMs, latestMs))
  }
}

import { OPEN_PER_ROW } from '../../../../../core/protocol/liveness.ts'
import type { MemberParts, PartOptions } from '../../../base/turn-part.ts'

/** Across regions, the own unexecuted instances are limited to this many times {@link WINDOW}. */
const WIDE_WINDOWS = 4

/**
 * The maximum number of own unexecuted instances on a LAN; further commands wait for the next batch (protocol.md §6).
 * There is one such window for held batches, which wait for other replicas, and one for the others, which are free.
 * Across regions, both kinds share {@link WIDE_WINDOWS}.
 */
export const WINDOW = 16

// Peers consider only the first `OPEN_PER_ROW` uncommitted instances of a row for recovery. That must cover all the
// instances that a replica leaves uncommitted, even across several restarts.
if (4 * WIDE_WINDOWS * WINDOW > OPEN_PER_ROW)
  throw new RangeError('the window must be a quarter of OPEN_PER_ROW or less')

/** The batches of a window are spread over this many round trips, so that the first executes before it is full. */
const PACE_MARGIN = 1.15

export interface PacerParts extends Pick<MemberParts, 'arm'> {
  readonly options: Pick<PartOptions, 'clock'>
}

/** Spreads the batches of a large window over a round trip. Otherwise a burst would fill it, and stall later ones. */
export class Pacer {
  readonly #member: PacerParts
  #nextMs = 0
  #isArmed = false

  constructor(member: PacerParts) {
    this.#member = member
  }

  /**
   * Returns whether one more batch of a kind, free or held, may be proposed now. Each kind may have `window` instances
   * in flight. Across regions, the two kinds share the rest of {@link WIDE_WINDOWS} times `window`.
   *
   * @param count the unexecuted instances of this kind; `otherCount` is those of the other kind
   * @param flightMs the round trip to the nearest majority; 0 on a LAN
   */
  mayPropose(count: number, otherCount: number, window: number, flightMs: number, nowMs: number): boolean {
    return count < window || this.allows(count, WIDE_WINDOWS * window - Math.max(otherCount, window), flightMs, nowMs)
  }

  /**
   * Returns whether one more batch may be sent now. If it is only too early, wakes the replica when it is time.
   *
   * @param count the batches in flight, of which there may be `size`
   * @param flightMs the shortest time from sending to execution; 0 on a LAN, where the result is always false
   */
  allows(count: number, size: number, flightMs: number, nowMs: number): boolean {
    if (flightMs === 0 || count >= size) return false
    const isDue = nowMs >= this.#nextMs
    if (isDue) this.#nextMs = nowMs + (PACE_MARGIN * flightMs) / size
    else if (!this.#isArmed) {
      this.#isArmed = true
      this.#member.options.clock.after(Math.ceil(this.#nextMs - nowMs), () => {
        this.#isArmed = false
        this.#member.arm()
      })
    }
    return isDue
  }
}

/** The weight of the latest flight in the average. A flight is the time from a batch's proposal to its execution. */
const WEIGHT = 1 / 32

/** If the work in flight is limited to the right amount, the event loop idles for about this fraction of a sync. */
const IDLE_FRACTION = 1 / 2

const MAX_SYNC_MS = 30

/**
 * Estimates the part of a flight that the disk syncs of a quorum take. The estimate sizes the window, which is the
 * limit on work in flight. Under load, flights and syncs take long mostly because of queues, so a window that followed
 * their duration would grow without end. The estimate therefore uses the event loop's idle time during a flight, which
 * falls as the window grows, and is 0 once a larger window would only add delay.
 *
 * Peers that are short of CPU time look like slow disks, and enlarge the window too.
 */
export class SyncTime {
  ms = 0

  /** Notes a flight, and the idle time during it. Both exclude the round trip across regions. */
  add(flightMs: number, idleMs: number): void {
    // One sync that hangs says little about the next ones.
    const sampleMs = Math.min(idleMs / IDLE_FRACTION, 2 * MAX_SYNC_MS)
    this.ms = Math.max(Math.min(this.ms + WEIGHT * (sampleMs - this.ms), flightMs, MAX_SYNC_MS), 0)
  }
}

/** The weight of the latest flight in the average. A flight is the time from a batch's proposal to its execution. */
const WEIGHT = 1 / 32

/** With a window of the right size, the event loop is idle for about this fraction of the time of the syncs. */
const IDLE_FRACTION = 1 / 2

const MAX_SYNC_MS = 30

/**
 * Estimates the part of a flight that the disks of a quorum take, to size the window of work in flight. Under load, the
 * duration of a flight or of a sync mostly shows the queues, so a window that followed it would grow without end. The
 * event loop's idle time during a flight falls when the window grows, and is 0 if a larger window would only add delay.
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

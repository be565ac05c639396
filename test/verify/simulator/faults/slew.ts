/** The fastest slew that replicas must tolerate, as a fraction of the time. */
export const MAX_SLEW = 0.1

/**
 * What a time daemon does to both clocks of a machine: it makes them run faster or slower for a while, and then
 * corrects that at the same rate.
 */
export class Slew {
  /** The fraction of the time that the clocks gain in the first half; 0 for a machine that is never slewed. */
  rate = 0
  #sinceMs = 0
  #halfMs = 0

  /** Returns false if the machine has been slewed before. */
  begin(nowMs: number, rate: number, halfMs: number): boolean {
    if (this.rate !== 0) return false
    this.rate = rate
    this.#sinceMs = nowMs
    this.#halfMs = halfMs
    return true
  }

  /** How far the clocks are ahead because of it, at a virtual time. */
  gainedMs(atMs: number): number {
    return this.rate * Math.max(0, this.#halfMs - Math.abs(atMs - this.#sinceMs - this.#halfMs))
  }

  /** What it adds to the rate of the clocks, at a virtual time. */
  rateAt(atMs: number): number {
    return this.gainedMs(atMs + 1) - this.gainedMs(atMs)
  }
}

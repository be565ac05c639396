/**
 * Makes writes wait until the watches that were created before them have their positions, so that those watches cover
 * them. A watch that cannot start, as at the watch limit, must not make writes fail. So they wait for at most half of
 * their timeout, and the watch learns that it was overtaken.
 */
export class WriteHolds {
  /** Oldest first. `order` is the sequence number of the first call that must wait. */
  readonly #holds = new Set<{ readonly order: number; readonly untilMs: number }>()
  readonly #clock: { now(): number }
  readonly #maxMs: number

  constructor(clock: { now(): number }, requestTimeoutMs: number) {
    this.#clock = clock
    this.#maxMs = requestTimeoutMs / 2
  }

  /** Holds the writes from `order` on. The result releases them, and returns false if one has passed already. */
  add(order: number): () => boolean {
    const hold = { order, untilMs: this.#clock.now() + this.#maxMs }
    this.#holds.add(hold)
    return () => this.#holds.delete(hold)
  }

  /** Whether the write with this sequence number may be sent now. If so, it counts as sent. */
  admit(order: number): boolean {
    if (this.#holds.size === 0) return true
    for (const hold of this.#holds) {
      if (hold.order > order) break
      if (this.#clock.now() < hold.untilMs) return false
      this.#holds.delete(hold)
    }
    return true
  }
}

/**
 * Running sums of the changes that the instances of one row have made to the state (protocol.md §9, Divergence).
 *
 * A change is the difference that an instance makes to `Checksums.stateSum`. It is the same at every replica, in
 * whichever order independent instances execute. So the sum up to a slot is the same at every replica that has executed
 * the row up to there, whatever it has executed of other rows. All values are signed 32-bit integers.
 */
export class ChangeSums {
  /** `#sums[i]` covers the slots up to `#firstSlot + i`. The last entry covers the executed prefix. */
  #sums = [0]
  #firstSlot = 0
  /** The changes of slots that have executed after a gap. A slot without an entry changed nothing. */
  readonly #early = new Map<number, number>()

  get #lastSlot(): number {
    return this.#firstSlot + this.#sums.length - 1
  }

  /** Returns the sum of the slots up to `slot`; null if they have not all executed, or if that sum was truncated. */
  upTo(slot: number): number | null {
    return slot < this.#firstSlot || slot > this.#lastSlot ? null : (this.#sums[slot - this.#firstSlot] as number)
  }

  /** Returns {@link upTo} as heartbeats and the journal carry it: from 1 to 2³², or 0 for null. */
  report(slot: number): number {
    const sum = this.upTo(slot)
    return sum === null ? 0 : (sum >>> 0) + 1
  }

  /** Returns the change of a slot that has executed after a gap. */
  earlyChange(slot: number): number {
    return this.#early.get(slot) ?? 0
  }

  /** Records that `slot` has executed, and that the row has now executed without a gap up to `prefix`. */
  add(slot: number, change: number, prefix: number): void {
    if (slot > prefix) {
      if (change !== 0) this.#early.set(slot, change)
      return
    }
    this.#append(change)
    for (let next = slot + 1; next <= prefix; next++) {
      this.#append(this.earlyChange(next))
      this.#early.delete(next)
    }
  }

  /** Changes are mixed with their slots: otherwise a wrong value and its later deletion would cancel each other. */
  #append(change: number): void {
    const sums = this.#sums
    const share = change === 0 ? 0 : mix(change, this.#lastSlot + 1)
    sums.push(((sums[sums.length - 1] as number) + share) | 0)
  }

  /** Drops the sums below `slot`, which is in the executed prefix. */
  truncate(slot: number): void {
    if (slot <= this.#firstSlot) return
    this.#sums.splice(0, slot - this.#firstSlot)
    this.#firstSlot = slot
  }

  /** Replaces all sums with those of a checkpoint: the sum of its prefix, and the changes of the slots after it. */
  restore(prefix: number, sum: number, earlySlots: readonly number[], earlyChanges: readonly number[]): void {
    this.#firstSlot = prefix
    this.#sums = [sum]
    this.#early.clear()
    for (const [i, slot] of earlySlots.entries()) this.#early.set(slot, earlyChanges[i] as number)
  }
}

/** For a given slot, different changes give different results. */
function mix(change: number, slot: number): number {
  let hash = Math.imul(change ^ Math.imul(slot, 0x9e3779b1), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 15), 0xc2b2ae35)
  return hash ^ (hash >>> 13)
}

import { EVERYTHING, type Footprint } from './footprint.ts'

/** A range of the words of a footprint. */
type Range = readonly [start: number, end: number]

/** The keys of some groups of a batch. */
export interface KeyRanges {
  readonly written: Range
  readonly read: Range
}

export function allKeysOf(footprint: Footprint): KeyRanges {
  const reads = 1 + 2 * ((footprint[0] as number) % EVERYTHING)
  return { written: [1, reads], read: [reads, footprint.length] }
}

/**
 * The keys of a changing set of batches, with a reference count for each. A key is identified by the lower lane of its
 * hash, so a collision adds interference, which is harmless.
 */
export class KeyCounts {
  readonly #written = new Map<number, number>()
  readonly #read = new Map<number, number>()
  #everything = 0

  /** @param written keys that count as written */
  constructor(written: Iterable<number> = []) {
    for (const key of written) this.#written.set(key, 1)
  }

  get isEmpty(): boolean {
    return this.#written.size + this.#read.size + this.#everything === 0
  }

  writes(key: number): boolean {
    return this.#written.has(key)
  }

  /** Adds the keys (`sign` 1), or removes keys that were added before (-1). */
  count(footprint: Footprint, sign: 1 | -1, { written, read } = allKeysOf(footprint)): void {
    if ((footprint[0] as number) >= EVERYTHING) this.#everything += sign
    countRange(this.#written, footprint, written, sign)
    countRange(this.#read, footprint, read, sign)
  }

  /** Whether these keys interfere with the counted ones. Two reads of a key do not. */
  interferes(footprint: Footprint, { written, read } = allKeysOf(footprint)): boolean {
    if (this.isEmpty) return false
    if (this.#everything > 0 || (footprint[0] as number) >= EVERYTHING) return true
    const isWritten = hasAny(this.#written, footprint, written) || hasAny(this.#written, footprint, read)
    return isWritten || hasAny(this.#read, footprint, written)
  }
}

function countRange(counts: Map<number, number>, footprint: Footprint, [start, end]: Range, sign: 1 | -1): void {
  for (let at = start; at < end; at += 2) {
    const key = footprint[at] as number
    const count = (counts.get(key) ?? 0) + sign
    if (count === 0) counts.delete(key)
    else counts.set(key, count)
  }
}

export function hasAny(counts: ReadonlyMap<number, unknown>, footprint: Footprint, [start, end]: Range): boolean {
  if (counts.size === 0) return false
  for (let at = start; at < end; at += 2) if (counts.has(footprint[at] as number)) return true
  return false
}

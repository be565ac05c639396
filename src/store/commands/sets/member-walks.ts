import { compareMetered } from '../../base/scratch.ts'
import type { Collection } from '../../keyspace/collection.ts'
import type { Entry, Walk } from '../../tree/entries.ts'

// Set operations as walks. All sets keep their members in the same order, so they can be merged without copying them.

export const EMPTY_WALK: Walk<never> = { next: () => null }

/** In a set that is this many times as large as another, it is faster to look up the other's members than to merge. */
const MUCH_LARGER = 32

export function walkOf(entries: Iterable<Entry>): Walk {
  const iterator: Iterator<Entry, undefined> = entries[Symbol.iterator]()
  return { next: () => iterator.next().value ?? null }
}

/** The members that are in any of the sets. */
export function union(sets: readonly Collection[]): Walk {
  const walks = sets.map(({ elements }) => walkOf(elements.entries()))
  return mergeWalks(walks, false)
}

/**
 * Merges walks whose keys ascend.
 * @param keepsAll equal keys come in the order of their walks; otherwise only the first of them comes
 */
export function mergeWalks<Item extends Key>(walks: readonly Walk<Item>[], keepsAll: boolean): Walk<Item> {
  if (walks.length < 2) return walks[0] ?? EMPTY_WALK
  const half = walks.length >>> 1
  return new Merged(mergeWalks(walks.slice(0, half), keepsAll), mergeWalks(walks.slice(half), keepsAll), keepsAll)
}

/** The members that are in all of the sets. Null stands for an empty set. */
export function intersection(sets: readonly (Collection | null)[]): Walk {
  if (sets.includes(null)) return EMPTY_WALK
  const [smallest, ...others] = (sets as Collection[]).slice().sort((a, b) => a.count - b.count)
  if (smallest === undefined) return EMPTY_WALK
  const tests = others.map((other) => (isMuchLarger(other, smallest) ? lookup(other) : follower(union([other]))))
  return filtered(smallest, (entry) => tests.every((has) => has(entry)))
}

/** The members of a set that are in none of the others. */
export function difference(set: Collection, others: readonly Collection[]): Walk {
  const tests = others.filter((other) => isMuchLarger(other, set)).map(lookup)
  // Merging the small sets costs less than asking each of them about every member.
  tests.unshift(follower(union(others.filter((other) => !isMuchLarger(other, set)))))
  return filtered(set, (entry) => !tests.some((has) => has(entry)))
}

export type Key = Pick<Entry, 'bytes' | 'keyStart' | 'keyEnd'>

export function compareKeys(a: Key, b: Key): number {
  return compareMetered(a.bytes, a.keyStart, a.keyEnd, b.bytes, b.keyStart, b.keyEnd)
}

/** Merges two walks; see {@link mergeWalks}. */
class Merged<Item extends Key> implements Walk<Item> {
  readonly #a: Walk<Item>
  readonly #b: Walk<Item>
  /** The value of {@link #order} for equal keys. */
  readonly #tie: number
  #one: Item | null = null
  #other: Item | null = null
  /** How the two current entries compare. The walk with the smaller one advances next, or both if this is 0. */
  #order = 0

  constructor(a: Walk<Item>, b: Walk<Item>, keepsAll: boolean) {
    this.#a = a
    this.#b = b
    this.#tie = keepsAll ? -1 : 0
  }

  next(): Item | null {
    if (this.#order <= 0) this.#one = this.#a.next()
    if (this.#order >= 0) this.#other = this.#b.next()
    const one = this.#one
    const other = this.#other
    if (one === null) this.#order = 1
    else this.#order = other === null ? -1 : compareKeys(one, other) || this.#tie
    return this.#order > 0 ? other : one
  }
}

/** Tests whether a set has the member of an entry. */
type Test = (entry: Entry) => boolean

function isMuchLarger(set: Collection, other: Collection): boolean {
  return set.count > MUCH_LARGER * other.count
}

function lookup({ elements }: Collection): Test {
  return ({ key }) => elements.find(key) >= 0
}

/** A test that advances a walk, so it must be called with ascending entries. */
function follower(members: Walk): Test {
  let next = members.next()
  return (entry) => {
    for (; next !== null; next = members.next()) {
      const order = compareKeys(next, entry)
      if (order >= 0) return order === 0
    }
    return false
  }
}

function filtered(set: Collection, isWanted: Test): Walk {
  const members = walkOf(set.elements.entries())
  return {
    next() {
      let entry = members.next()
      while (entry !== null && !isWanted(entry)) entry = members.next()
      return entry
    },
  }
}

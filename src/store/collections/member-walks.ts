import { compareBytes } from '../../consensus/execution/bytes.ts'
import type { Collection } from './collection.ts'
import { Entry, type Walk } from './entries.ts'
import { EMPTY, type Span } from './spans.ts'

/**
 * Walks over the members of sets, which have the same order everywhere. Nothing is copied on the way: to get new memory
 * for a million members takes longer than to combine them.
 */

export const EMPTY_WALK: Walk = { next: () => null }

/** Where a set has so many times the members of another one, each of these is looked up. */
const MUCH_LARGER = 32

/** Over the members that the set has now, whatever the command does to it meanwhile. */
class Members implements Walk {
  readonly #leaves: Iterator<Span, undefined>
  readonly #entry = new Entry()
  #leaf = EMPTY
  #at = 0

  constructor({ elements }: Collection) {
    this.#leaves = elements.leaves()
  }

  next(): Entry | null {
    while (this.#at === this.#leaf.end) {
      const { value } = this.#leaves.next()
      if (value === undefined) return null
      this.#leaf = value
      this.#at = value.start
    }
    const entry = this.#entry
    entry.read(this.#leaf.bytes, this.#at, true)
    this.#at = entry.end
    return entry
  }
}

/** What is in any of the sets, each once. */
export function union(sets: readonly Collection[]): Walk {
  if (sets.length < 2) return sets[0] === undefined ? EMPTY_WALK : new Members(sets[0])
  const half = sets.length >>> 1
  return new Merged(union(sets.slice(0, half)), union(sets.slice(half)))
}

class Merged implements Walk {
  readonly #a: Walk
  readonly #b: Walk
  #one: Entry | null = null
  #other: Entry | null = null
  /** Of the two entries, when one was last taken: both walks go on if they were equal. */
  #order = 0

  constructor(a: Walk, b: Walk) {
    this.#a = a
    this.#b = b
  }

  next(): Entry | null {
    if (this.#order <= 0) this.#one = this.#a.next()
    if (this.#order >= 0) this.#other = this.#b.next()
    const one = this.#one
    const other = this.#other
    if (one === null) this.#order = 1
    else this.#order = other === null ? -1 : compareEntries(one, other)
    return this.#order > 0 ? other : one
  }
}

/** The members of a set that all the others have; or those that none of them has. */
export function filtered(set: Collection, others: readonly Collection[], isIn: boolean): Walk {
  const isLarge = ({ count }: Collection) => set.count * MUCH_LARGER < count
  const small = others.filter((other) => !isLarge(other))
  // Most members may be in none of many sets: these are walked over as one.
  const finders = (isIn ? small.map((other) => new Members(other)) : [union(small)]).map(finder)
  for (const { elements } of others.filter(isLarge)) finders.push(({ key }) => elements.find(key) >= 0)
  return chosen(set, (entry) => finders.every((has) => has(entry) === isIn))
}

/** The members of a set that are wanted. */
export function chosen(set: Collection, isWanted: (entry: Entry) => boolean): Walk {
  const members = new Members(set)
  return {
    next() {
      let entry = members.next()
      while (entry !== null && !isWanted(entry)) entry = members.next()
      return entry
    },
  }
}

/** Tells of ascending entries whether they are among the members. */
function finder(members: Walk): (entry: Entry) => boolean {
  let next = members.next()
  return (entry) => {
    for (; next !== null; next = members.next()) {
      const order = compareEntries(next, entry)
      if (order >= 0) return order === 0
    }
    return false
  }
}

function compareEntries(a: Entry, b: Entry): number {
  return compareBytes(a.bytes, a.keyStart, a.keyEnd, b.bytes, b.keyStart, b.keyEnd)
}

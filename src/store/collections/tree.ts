import { hashed } from '../../consensus/engine/footprint.ts'
import { compareBytes, copyBytes } from '../../consensus/execution/bytes.ts'
import {
  afterChild,
  afterEntry,
  afterLength,
  changeChild,
  childEntryOf,
  childrenOf,
  countOf,
  Entry,
  entryOf,
  numberOf,
  readLength,
  sizeOfLength,
  type Walk,
  writeLength,
} from './entries.ts'
import type { Pages } from './pages.ts'
import type { PageRun, Top } from './root.ts'
import { copyOf, EMPTY, joined, lengthOf, type Span, scratch } from './spans.ts'

/**
 * A node with more bytes is divided, if each part has one entry, or above the leaves two. Keys that begin alike have
 * long separators: with one of these in each node, no level would be smaller than the one below it.
 */
const MAX_BYTES = 1024
/** The same for the top, which is written with each change. */
const MAX_TOP_BYTES = 512
/** A node with fewer bytes is joined with the one beside it, if both together have at most {@link JOINED_BYTES}. */
const FEW_BYTES = 256
const JOINED_BYTES = 768
/** So many bytes of a walk are divided into leaves at a time. */
const FILLED_BYTES = 32 << 10

/** Where a node grows: what was there is left full, so that a queue takes little memory. */
type Edge = 'first' | 'last' | null

/** The changed content of a child, before it has pages again. */
interface Piece {
  readonly separator: Span
  /** Of its page; -1 if it has none yet. */
  readonly number: number
  readonly content: Span
}

/** Gives a collection the name of its pages. */
export type NameRun = () => Uint8Array

/**
 * Entries in order, in a B+-tree that counts them: the place of an entry, and the entry at a place, are found in a few
 * steps. The order is that of the bytes of the keys; the entries of a list have none, and only a place.
 *
 * How a tree is divided into pages follows from the changes of this collection alone, in their order. So it is the same
 * at all replicas, which compare the hashes of the pages.
 */
export class Tree implements Top {
  level: number
  count: number
  content: Span
  /** What was found last; valid until the next call. */
  readonly entry = new Entry()
  readonly #pages: Pages
  readonly #run: PageRun
  readonly #nameRun: NameRun
  readonly #isKeyed: boolean
  #edge: Edge = null
  /** The first place in the leaf, or the child, that was found last. */
  #first = 0
  /** Where the entry before that child begins; -1 if it is the first. */
  #previous = -1

  constructor(pages: Pages, run: PageRun, nameRun: NameRun, { level, count, content }: Top, isKeyed: boolean) {
    this.#pages = pages
    this.#run = run
    this.#nameRun = nameRun
    this.level = level
    this.count = count
    this.content = content
    this.#isKeyed = isKeyed
  }

  /** Finds the entry with the key, and returns its place; if there is none, `~place` of where it would be. */
  find(key: Uint8Array): number {
    let node = this.content
    let place = 0
    for (let { level } = this; level > 0; level--) {
      const { bytes, end } = node
      let child = afterChild(bytes, node.start)
      while (child < end && compareSeparator(bytes, child, key) <= 0) {
        place += countOf(bytes, child)
        child = afterChild(bytes, child)
      }
      node = this.#load(numberOf(bytes, child))
    }
    const { entry } = this
    const { bytes, end } = node
    for (let at = node.start; at < end; at = entry.end, place++) {
      entry.read(bytes, at, true)
      const order = compareBytes(bytes, entry.keyStart, entry.keyEnd, key, 0, key.length)
      if (order === 0) return place
      if (order > 0) break
    }
    return ~place
  }

  /** The value of the key, a view; null if there is none. */
  get(key: Uint8Array): Uint8Array | null {
    return this.find(key) < 0 ? null : this.entry.value
  }

  /** The entry at a place that there is. */
  at(place: number): Entry {
    const { bytes, start } = this.#leafOf(place)
    this.entry.read(bytes, this.#skip(bytes, start, place - this.#first), this.#isKeyed)
    return this.entry
  }

  /** The entries at the places from `from` up to `to`, without that one. Each is valid until the next step. */
  *entries(from = 0, to = this.count): Iterable<Entry> {
    const { entry } = this
    for (let place = from; place < to; ) {
      const { bytes, start, end } = this.#leafOf(place)
      this.#pages.walk(end - start)
      let at = this.#skip(bytes, start, place - this.#first)
      for (; at < end && place < to; at = entry.end, place++) {
        entry.read(bytes, at, this.#isKeyed)
        yield entry
      }
    }
  }

  /** The same entries, the last one first. */
  *reversed(from = 0, to = this.count): Iterable<Entry> {
    const { entry } = this
    for (let place = to - 1; place >= from; ) {
      const { bytes, start, end } = this.#leafOf(place)
      this.#pages.walk(end - start)
      const first = this.#first
      const starts: number[] = []
      for (let at = start; at < end; at = afterEntry(bytes, at, this.#isKeyed)) starts.push(at)
      for (; place >= from && place >= first; place--) {
        entry.read(bytes, starts[place - first] as number, this.#isKeyed)
        yield entry
      }
    }
  }

  /** Replaces the entries at the places from `from` up to `to` by others: in a tree with keys by one at most. */
  splice(from: number, to: number, entries: readonly Span[] = []): void {
    const count = entries.length
    if (from === to && count === 0) return
    const added = joined(entries)
    const isPatched = this.level > 0 && to - from <= 1 && count <= 1 && this.#patch(from, to, added)
    this.#edge = from === this.count ? 'last' : to === 0 ? 'first' : null
    if (!isPatched) this.content = this.#changed(this.level, this.content, from, to, added)
    this.count += count - (to - from)
    this.#fitTop()
  }

  /** An empty tree with keys gets all entries of a walk. They go into pages as they come. */
  fill(walk: Walk): void {
    const children: Span[] = []
    let bytes = new Uint8Array(FILLED_BYTES)
    let separator = EMPTY
    // The last entry begins and ends there.
    let last = 0
    let end = 0
    this.#edge = 'last'
    for (let entry = walk.next(); entry !== null; entry = walk.next()) {
      const own = entryOf(entry.key, entry.value)
      const { start } = own
      const size = own.end - start
      if (end > 0 && end + size > bytes.length) {
        children.push(...this.#stored([{ separator, number: -1, content: { bytes, start: 0, end } }], 0))
        separator = copyOf(separatorBetween(separatorAt(bytes, last), separatorAt(own.bytes, start)))
        end = 0
      }
      if (size > bytes.length) bytes = new Uint8Array(size)
      copyBytes(own.bytes, start, own.end, bytes, end)
      last = end
      end += size
      this.count++
    }
    this.content = { bytes, start: 0, end }
    if (children.length > 0) {
      this.content = joined([...children, ...this.#stored([{ separator, number: -1, content: this.content }], 0)])
      this.level = 1
    }
    this.#fitTop()
  }

  /** The tree gets more levels while its top is too large, and fewer while its only child would do. */
  #fitTop(): void {
    while (lengthOf(this.content) > MAX_TOP_BYTES) {
      const piece = { separator: EMPTY, number: -1, content: this.content }
      this.content = joined(this.#stored([piece], this.level))
      this.level++
    }
    while (this.level > 0) {
      const { bytes, start, end } = this.content
      if (start === end) this.level = 0
      else {
        const isAlone = afterChild(bytes, start) === end
        const number = isAlone ? numberOf(bytes, end) : -1
        if (!isAlone || this.#sizeOf(number) > MAX_TOP_BYTES / 2) return
        this.content = copyOf(this.#load(number))
        this.level--
        this.#pages.remove(this.#run.name as Uint8Array, number)
      }
    }
  }

  /** Puts an entry with this key, in the place of the one that has it. Returns whether there was none. */
  put(key: Uint8Array, entry: Span): boolean {
    const place = this.find(key)
    if (place < 0) this.splice(~place, ~place, [entry])
    else this.splice(place, place + 1, [entry])
    return place < 0
  }

  /** Returns whether there was such a key. */
  delete(key: Uint8Array): boolean {
    const place = this.find(key)
    if (place >= 0) this.splice(place, place + 1)
    return place >= 0
  }

  /** Those that it has now. They stay as they are until the command ends, also if it removes all of them at once. */
  leaves(): Generator<Span, undefined> {
    return this.#leavesOf(this.content, this.level)
  }

  *#leavesOf(node: Span, level: number): Generator<Span, undefined> {
    const { bytes, start, end } = node
    if (level === 0) {
      this.#pages.walk(end - start)
      yield node
    } else for (const number of childrenOf(bytes, start, end)) yield* this.#leavesOf(this.#load(number), level - 1)
  }

  /** The leaf with a place. */
  #leafOf(place: number): Span {
    let node = this.content
    let first = 0
    for (let { level } = this; level > 0; level--) {
      const { bytes } = node
      let child = afterChild(bytes, node.start)
      for (let count = countOf(bytes, child); first + count <= place; count = countOf(bytes, child)) {
        first += count
        child = afterChild(bytes, child)
      }
      node = this.#load(numberOf(bytes, child))
    }
    this.#first = first
    return node
  }

  /** Where the entry begins that comes behind so many others. */
  #skip(bytes: Uint8Array, start: number, count: number): number {
    let at = start
    for (let left = count; left > 0; left--) at = afterEntry(bytes, at, this.#isKeyed)
    return at
  }

  #load(number: number): Span {
    const { records } = this.#pages.table
    const record = this.#pages.find(this.#run.name as Uint8Array, number)
    return { bytes: records.bytes(record), start: records.valueStart(record), end: records.valueEnd(record) }
  }

  #sizeOf(number: number): number {
    return lengthOf(this.#load(number))
  }

  /**
   * Does what {@link #changed} does, where that neither divides nor joins a node, as with nearly every change of one
   * entry: the leaf gets other content, and the nodes above it another count and hash. Otherwise returns false.
   */
  #patch(from: number, to: number, added: Span): boolean {
    const name = this.#run.name as Uint8Array
    const nodes: Span[] = []
    /** Where the entry of the child ends, in each of the nodes. */
    const ends: number[] = []
    let node = this.content
    let place = from
    /** Where the entry of the child beside that child begins; the end of the node if there is none. */
    let beside = -1
    for (let { level } = this; level > 0; level--) {
      const child = this.#childFor(node, place, added)
      place -= this.#first
      const childEnd = afterChild(node.bytes, child)
      nodes.push(node)
      ends.push(childEnd)
      beside = this.#previous >= 0 ? this.#previous : childEnd
      const above = node
      node = this.#load(numberOf(above.bytes, childEnd))
      if (level > 1 && this.#joins(above, beside, lengthOf(node))) return false
    }
    const { bytes, start, end } = node
    const above = nodes.at(-1) as Span
    const count = countOf(above.bytes, ends.at(-1) as number)
    if (place + to - from > count) return false
    const first = place === count ? end : this.#skip(bytes, start, place)
    const last = this.#skip(bytes, first, to - from)
    const size = first - start + lengthOf(added) + end - last
    if (size === 0 || size > MAX_BYTES || this.#joins(above, beside, size)) return false
    let content = joined([{ bytes, start, end: first }, added, { bytes, start: last, end }])
    const change = (lengthOf(added) > 0 ? 1 : 0) - (to - from)
    for (let at = nodes.length - 1; at >= 0; at--) {
      const above = nodes[at] as Span
      const until = ends[at] as number
      this.#pages.put(name, numberOf(above.bytes, until), content.bytes, content.start, content.end)
      content = copyOf(above)
      changeChild(content.bytes, until - above.start + content.start, change, hashed.lo, hashed.hi)
    }
    this.content = content
    return true
  }

  /** What a node contains when its entries from `from` up to `to` are replaced by `added`. */
  #changed(level: number, node: Span, from: number, to: number, added: Span): Span {
    if (level > 0) return this.#changedAbove(level, node, from, to, added)
    const { bytes, start, end } = node
    const first = this.#skip(bytes, start, from)
    const last = this.#skip(bytes, first, to - from)
    return joined([{ bytes, start, end: first }, added, { bytes, start: last, end }])
  }

  #changedAbove(level: number, node: Span, from: number, to: number, added: Span): Span {
    const { bytes, start, end } = node
    const target = lengthOf(added) === 0 ? -1 : this.#childFor(node, from, added)
    const pieces: Piece[] = []
    const name = this.#run.name as Uint8Array
    // The entries of the children that change are bytes[first, last); one before them begins at `previous`.
    let first = -1
    let last = start
    let previous = -1
    let place = 0
    for (let at = start; at < end && (place < to || first < 0 || at <= target); ) {
      const next = afterChild(bytes, at)
      const count = countOf(bytes, next)
      const own = Math.min(Math.max(from - place, 0), count)
      const until = Math.min(to - place, count)
      if (at === target || own < until) {
        if (first < 0) first = at
        last = next
        const number = numberOf(bytes, next)
        if (at !== target && own === 0 && until === count) this.#pages.drop(name, number, level - 1)
        else {
          const part = at === target ? added : EMPTY
          const content = this.#changed(level - 1, this.#load(number), own, Math.max(own, until), part)
          if (lengthOf(content) > 0) pieces.push({ separator: separatorAt(bytes, at), number, content })
          else this.#pages.remove(name, number)
        }
      } else if (first < 0) previous = at
      place += count
      at = next
    }
    const [only] = pieces
    const beside = previous >= 0 ? previous : last
    if (only !== undefined && pieces.length === 1 && this.#joins(node, beside, lengthOf(only.content))) {
      const next = afterChild(bytes, beside)
      const number = numberOf(bytes, next)
      const piece = { separator: separatorAt(bytes, beside), number, content: copyOf(this.#load(number)) }
      if (beside === previous) {
        pieces.unshift(piece)
        first = previous
      } else {
        pieces.push(piece)
        last = next
      }
    }
    const stored = this.#stored(pieces.length > 1 ? this.#joined(pieces, level - 1) : pieces, level - 1)
    return joined([{ bytes, start, end: first }, ...stored, { bytes, start: last, end }])
  }

  /** Whether a child of so many bytes is joined with the one beside it, whose entry in the node begins at `beside`. */
  #joins({ bytes, end }: Span, beside: number, size: number): boolean {
    if (beside === end || size >= FEW_BYTES) return false
    return size + this.#sizeOf(numberOf(bytes, afterChild(bytes, beside))) <= JOINED_BYTES
  }

  /** The entry of the child that gets what is added at the place `from`. Sets {@link #first} and {@link #previous}. */
  #childFor({ bytes, start, end }: Span, from: number, added: Span): number {
    const key = this.#isKeyed && lengthOf(added) > 0 ? separatorAt(added.bytes, added.start) : null
    let next = afterChild(bytes, start)
    let count = countOf(bytes, next)
    let child = start
    let first = 0
    this.#previous = -1
    while (next < end) {
      if (key === null ? from < first + count : compareSpans(separatorAt(bytes, next), key) > 0) break
      first += count
      this.#previous = child
      child = next
      next = afterChild(bytes, next)
      count = countOf(bytes, next)
    }
    this.#first = first
    return child
  }

  /** Joins the first two nodes if they are small together. */
  #joined(pieces: readonly Piece[], level: number): readonly Piece[] {
    const [first, second, ...rest] = pieces as [Piece, Piece, ...Piece[]]
    if (lengthOf(first.content) + lengthOf(second.content) > JOINED_BYTES) return pieces
    this.#pages.remove(this.#run.name as Uint8Array, second.number)
    // Its first separator may be too high: what came before it went there, too.
    const behind = level === 0 ? second.content : withSeparator(second.content, second.separator)
    return [{ ...first, content: joined([first.content, behind]) }, ...rest]
  }

  /** Gives the pieces pages; returns the entries of these for the node above. */
  #stored(pieces: readonly Piece[], level: number): Span[] {
    const run = this.#run
    run.name ??= this.#nameRun()
    const entries: Span[] = []
    for (const { separator, number, content } of pieces) {
      let start = content.start
      let before = start
      for (const { end, last, count } of this.#divided(content, level)) {
        const isFirst = start === content.start
        const own = isFirst && number >= 0 ? number : run.next++
        this.#pages.put(run.name, own, content.bytes, start, end)
        const { lo, hi } = hashed
        const between = isFirst ? separator : this.#separator(content.bytes, before, start, level)
        entries.push(childEntryOf({ separator: between, number: own, count, lo, hi }))
        start = end
        before = last
      }
    }
    return entries
  }

  /** Where a node is divided: the end of each part, where its last entry begins, and its count. */
  #divided({ bytes, start, end }: Span, level: number): { end: number; last: number; count: number }[] {
    const parts: { end: number; last: number; count: number }[] = []
    const number = Math.ceil((end - start) / MAX_BYTES)
    const isFull = this.#edge !== null
    let enough = isFull ? MAX_BYTES : (end - start) / number
    if (this.#edge === 'first' && number > 1) enough = (end - start) % MAX_BYTES
    let first = start
    let last = start
    let count = 0
    for (let at = start; at < end; ) {
      const next = level === 0 ? afterEntry(bytes, at, this.#isKeyed) : afterChild(bytes, at)
      const mayDivide = level === 0 ? at > first : last > first && next < end
      if (mayDivide && (at - first >= enough || next - first > MAX_BYTES)) {
        parts.push({ end: at, last, count })
        first = at
        count = 0
        if (isFull) enough = MAX_BYTES
      }
      count += level === 0 ? 1 : countOf(bytes, next)
      last = at
      at = next
    }
    parts.push({ end, last, count })
    return parts
  }

  /** Between the entry at `before` and the next one, at `start`. */
  #separator(bytes: Uint8Array, before: number, start: number, level: number): Span {
    if (!this.#isKeyed) return EMPTY
    const high = separatorAt(bytes, start)
    return level > 0 ? high : separatorBetween(separatorAt(bytes, before), high)
  }
}

/** Of two keys: no longer than it must be. */
function separatorBetween(low: Span, { bytes, start }: Span): Span {
  let length = 0
  while (length < lengthOf(low) && low.bytes[low.start + length] === bytes[start + length]) length++
  return { bytes, start, end: start + length + 1 }
}

/** Of the entry at `at`: its separator, or its key, as both begin alike. */
function separatorAt(bytes: Uint8Array, at: number): Span {
  const start = afterLength(bytes, at)
  return { bytes, start, end: start + readLength(bytes, at) }
}

function compareSeparator(bytes: Uint8Array, at: number, key: Uint8Array): number {
  const start = afterLength(bytes, at)
  return compareBytes(bytes, start, start + readLength(bytes, at), key, 0, key.length)
}

function compareSpans(a: Span, b: Span): number {
  return compareBytes(a.bytes, a.start, a.end, b.bytes, b.start, b.end)
}

/** The node, whose first entry gets another separator. */
function withSeparator(content: Span, separator: Span): Span {
  const { bytes, start, end } = content
  const length = sizeOfLength(lengthOf(separator))
  const at = scratch.reserve(length)
  const own = { bytes: scratch.bytes, start: at, end: at + length }
  writeLength(own.bytes, at, lengthOf(separator))
  return joined([own, separator, { bytes, start: separatorAt(bytes, start).end, end }])
}

import { fromLatin1, latin1 } from '../../../core/base/bytes.ts'
import { concatenated } from '../../base/scratch.ts'
import { MAX_VALUE_BYTES } from '../../encoding/commands.ts'
import { databaseOf, storedKey } from '../../encoding/databases.ts'
import { Collection } from '../../keyspace/collection.ts'
import { Entry } from '../../tree/entries.ts'
import type { Tree } from '../../tree/tree.ts'
import { type CommandContext, ReplyError, SYNTAX, WRONG_TYPE } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { EntryBuffer } from '../handler/entry-buffer.ts'
import { SORT_KEYS, SORT_RO_KEYS } from '../handler/key-specs.ts'
import { HASH_BYTES, memberKey } from '../handler/members.ts'
import { readScore, SCORE_BYTES } from '../handler/scores.ts'
import { liveValue } from '../hashes/field-ttls.ts'
import { walkOf } from '../sets/member-walks.ts'
import { rankTree } from '../sorted-sets/sorted-members.ts'

/** `SORT`, which also reads other keys if one of its patterns has a star. */
export const SORTING: Declarations = {
  sort: {
    spec: [-2, SORT_KEYS, 'write denyoom'],
    help: [
      'key [BY pattern] [LIMIT offset count] [GET pattern …] [ASC | DESC] [ALPHA] [STORE new-key]',
      'Sorts the elements of a collection.',
    ],
    event: 'sortstore',
    run: (context) => sort(context, context.keys.length === 2),
  },
  sort_ro: {
    spec: [-2, SORT_RO_KEYS, 'readonly'],
    help: ['key [BY pattern] [LIMIT offset count] [GET pattern …] [ASC | DESC] [ALPHA]', 'Read-only variant of SORT.'],
    run: (context) => sort(context, false),
  },
}

interface Options {
  readonly by: string | null
  readonly gets: readonly string[]
  readonly isDescending: boolean
  readonly isAlphabetic: boolean
  readonly offset: number
  readonly count: number
}

function optionsOf(context: CommandContext): Options {
  let [by, isDescending, isAlphabetic] = [null as string | null, false, false]
  let [offset, count] = [0, Number.POSITIVE_INFINITY]
  const gets: string[] = []
  for (let at = 0; at < context.args.length; at++) {
    const option = context.word(at)
    if (option === 'ASC' || option === 'DESC') isDescending = option === 'DESC'
    else if (option === 'ALPHA') isAlphabetic = true
    else if (option === 'LIMIT' && at + 2 < context.args.length) {
      offset = Math.max(0, context.number(++at))
      const given = context.number(++at)
      count = given < 0 ? count : given
    } else if (option === 'BY' && at + 1 < context.args.length) by = context.text(++at)
    else if (option === 'GET' && at + 1 < context.args.length) gets.push(context.text(++at))
    else throw new ReplyError(SYNTAX)
  }
  return { by, gets, isDescending, isAlphabetic, offset, count }
}

const NOTHING = new Uint8Array(0)
/** With `ALPHA BY`, this byte precedes each weight, so that a missing weight sorts before an empty one. */
const HAS_WEIGHT = Uint8Array.of(1)

function sort(context: CommandContext, isStored: boolean): void {
  const { out } = context
  const options = optionsOf(context)
  const found = context.look(context.keys[isStored ? 1 : 0] as Uint8Array)
  if (found !== null && (!(found instanceof Collection) || found.type === 'hash' || found.type === 'stream'))
    throw new ReplyError(WRONG_TYPE)
  const values = found === null ? [] : valuesOf(context, options.gets, selected(context, found, options))
  if (isStored) {
    const list = context.make(context.keys[0] as Uint8Array, 'list')
    list.elements.fill(walkOf(listEntries(values)))
    return context.store(list)
  }
  out.arrayOf(() => {
    let count = 0
    for (const value of values) {
      if (value === null) out.nothing()
      else out.bytes(value)
      count++
    }
    return count
  })
}

/** Yields each value as the entry of a list. A missing value becomes an empty element. */
function* listEntries(values: Iterable<Uint8Array | null>): Iterable<Entry> {
  const entry = new Entry()
  for (const value of values) {
    entry.bytes = value ?? NOTHING
    entry.end = entry.bytes.length
    yield entry
  }
}

/** Yields views of the elements within the `LIMIT`, in the requested order. */
function* selected(context: CommandContext, source: Collection, options: Options): Iterable<Uint8Array> {
  const { by, isDescending, offset } = options
  const { count } = source
  const end = Math.min(count, offset + options.count)
  const isUnsorted = by !== null && !by.includes('*')
  if (isUnsorted && source.type !== 'set') {
    if (offset >= end) return
    const tree = treeOf(source)
    for (const entry of isDescending ? tree.reversed(count - end, count - offset) : tree.entries(offset, end)) {
      yield entry.bytes.subarray(startOf(source, entry), endOf(source, entry))
    }
    return
  }
  // The order of a set depends on the hash key, so a set is sorted even with a constant `BY`.
  const rule = isUnsorted ? { by: null, isAlphabetic: true } : options
  const weighted = weigh(context, source, rule)
  const order = weighted.order()
  for (let rank = offset; rank < end; rank++) {
    const entry = weighted.at(order[isDescending ? count - 1 - rank : rank] as number)
    yield rule.by === null && rule.isAlphabetic ? entry.key : entry.value
  }
}

/**
 * Collects the elements as entries whose keys are their weights and whose values are the elements. With plain `ALPHA`
 * an element is its own weight, and the value is left empty.
 */
function weigh(
  context: CommandContext,
  source: Collection,
  { by, isAlphabetic }: Pick<Options, 'by' | 'isAlphabetic'>,
): EntryBuffer {
  const weighted = new EntryBuffer(source.count)
  const lookUp = by === null ? null : lookupFor(context, by)
  const tree = treeOf(source)
  for (let rank = 0; rank < tree.count; rank++) {
    const entry = tree.at(rank)
    const { bytes } = entry
    const start = startOf(source, entry)
    const end = endOf(source, entry)
    if (lookUp === null && isAlphabetic) {
      weighted.append(bytes, start, end).endKey().endEntry()
      continue
    }
    if (lookUp === null) weighted.appendScore(scoreOf(bytes, start, end))
    else {
      const weight = lookUp(bytes.subarray(start, end))
      if (!isAlphabetic) weighted.appendScore(weight === null ? 0 : scoreOf(weight, 0, weight.length))
      else if (weight !== null) weighted.append(HAS_WEIGHT).append(weight)
    }
    weighted.endKey().append(bytes, start, end).endEntry()
  }
  return weighted
}

function scoreOf(bytes: Uint8Array, start: number, end: number): number {
  const score = readScore(latin1(bytes, start, end))
  if (score === null) throw new ReplyError("ERR One or more scores can't be converted into double")
  return score
}

/** The tree that has the elements of a list, a set or a sorted set in their own order. */
function treeOf(source: Collection): Tree {
  return source.type === 'zset' ? rankTree(source) : source.elements
}

/** Where the element starts in an entry of {@link treeOf}. */
function startOf({ type }: Collection, { keyStart, valueStart }: Entry): number {
  if (type === 'list') return valueStart
  return keyStart + (type === 'set' ? HASH_BYTES : SCORE_BYTES)
}

function endOf({ type }: Collection, { keyEnd, end }: Entry): number {
  return type === 'list' ? end : keyEnd
}

/** Yields what the `GET` patterns find for each element, or the elements themselves if there are no patterns. */
function* valuesOf(
  context: CommandContext,
  patterns: readonly string[],
  elements: Iterable<Uint8Array>,
): Iterable<Uint8Array | null> {
  const lookups = (patterns.length === 0 ? ['#'] : patterns).map((pattern) => lookupFor(context, pattern))
  for (const element of elements) for (const lookUp of lookups) yield lookUp(element)
}

const TOO_LARGE = `ERR value too large for SORT: must be at most ${MAX_VALUE_BYTES} bytes`

/**
 * Compiles a pattern. The returned function substitutes an element for the star, and returns a view of the value of
 * that key, or of the hash field after `->`; null if there is none.
 */
function lookupFor(context: CommandContext, pattern: string): (element: Uint8Array) => Uint8Array | null {
  if (pattern === '#') return (element) => element
  const star = pattern.indexOf('*')
  if (star < 0) return () => null
  const arrow = pattern.indexOf('->', star + 1)
  const field = arrow >= 0 && arrow + 2 < pattern.length ? memberKey(fromLatin1(pattern.slice(arrow + 2))) : null
  const prefix = fromLatin1(pattern.slice(0, star))
  const suffix = fromLatin1(pattern.slice(star + 1, field === null ? pattern.length : arrow))
  const [database] = databaseOf(context.keys[0] as Uint8Array)
  return (element) => {
    const found = context.other(storedKey(database, concatenated(prefix, element, suffix)))
    if (found instanceof Collection) return field !== null && found.type === 'hash' ? liveValue(found, field) : null
    if (found === null || field !== null) return null
    // A paged string can be longer than an element of a list, or than a text that is parsed as a score.
    if (found.length > MAX_VALUE_BYTES) throw new ReplyError(TOO_LARGE)
    return found.subarray()
  }
}

import { compareBytes, fromLatin1, latin1 } from '../../consensus/execution/bytes.ts'
import { databaseOf, storedKey } from '../databases.ts'
import { SORT_KEYS, SORT_RO_KEYS } from '../redis/key-specs.ts'
import type { Rows } from '../redis/row.ts'
import { type CommandContext, ELEMENT_BYTES, ReplyError, SYNTAX, WRONG_TYPE } from './command-context.ts'
import { entryOf } from './entries.ts'
import { liveValue } from './field-ttls.ts'
import { memberKey, memberOf } from './members.ts'
import { readScore, SCORE_BYTES } from './scores.ts'

/** `SORT`, which looks up other keys, too, if its patterns have a star. */
export const SORTING: Rows = {
  sort: {
    spec: [-2, SORT_KEYS, 'write denyoom'],
    help: [
      'key [BY pattern] [LIMIT offset count] [GET pattern …] [ASC | DESC] [ALPHA] [STORE new-key]',
      'Sorts the elements of a collection.',
    ],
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

function elementsOf(
  context: CommandContext,
  key: Uint8Array,
): { readonly elements: Uint8Array[]; readonly type: string } {
  const found = context.look(key)
  if (found === null) return { elements: [], type: 'none' }
  if (found instanceof Uint8Array || found.type === 'hash' || found.type === 'stream') throw new ReplyError(WRONG_TYPE)
  const { type, elements } = found
  if (type === 'list') return { type, elements: Array.from(elements.entries(), ({ value }) => value.slice()) }
  if (type === 'set') return { type, elements: Array.from(elements.entries(), (entry) => memberOf(entry).slice()) }
  const members = Array.from(found.tree(1).entries(), ({ key: rank }) => rank.slice(SCORE_BYTES))
  return { type, elements: members }
}

function sort(context: CommandContext, isStored: boolean): void {
  const options = optionsOf(context)
  const { by, gets, isDescending, offset, count } = options
  const source = context.keys[isStored ? 1 : 0] as Uint8Array
  const { elements, type } = elementsOf(context, source)
  const isUnsorted = by !== null && !by.includes('*')
  // The order of a set is that of hashes: a script, or a command that stores the result, gets one that means something.
  const isForced = isUnsorted && type === 'set'
  let sorted = elements
  if (!isUnsorted || isForced) {
    sorted = inOrder(context, source, elements, isForced ? { ...options, by: null, isAlphabetic: true } : options)
  } else if (isDescending) sorted.reverse()
  const shown = sorted.slice(offset, offset + count)
  const found = shown.flatMap((element) =>
    gets.length === 0 ? [element] : gets.map((pattern) => valueFor(context, source, pattern, element)),
  )
  if (!isStored) {
    context.out.array(found.length)
    for (const one of found) {
      if (one === null) context.out.nothing()
      else context.out.bytes(one)
    }
    return
  }
  const list = context.make(context.keys[0] as Uint8Array, 'list')
  const entries = found.map((one) => entryOf(null, one ?? new Uint8Array(0)))
  list.elements.splice(0, 0, entries)
  context.store(list)
}

function inOrder(
  context: CommandContext,
  source: Uint8Array,
  elements: readonly Uint8Array[],
  options: Options,
): Uint8Array[] {
  const { by, isAlphabetic, isDescending } = options
  const weighted = elements.map((element) => {
    const weight = by === null ? element : valueFor(context, source, by, element)
    if (isAlphabetic) return { element, weight, score: 0 }
    const score = weight === null ? 0 : readScore(latin1(weight))
    if (score === null) throw new ReplyError("ERR One or more scores can't be converted into double")
    return { element, weight, score }
  })
  const compare = (a: Uint8Array, b: Uint8Array) => compareBytes(a, 0, a.length, b, 0, b.length)
  weighted.sort((a, b) => {
    let order = a.score < b.score ? -1 : a.score > b.score ? 1 : 0
    if (isAlphabetic) {
      order =
        a.weight === null || b.weight === null
          ? Number(a.weight !== null) - Number(b.weight !== null)
          : compare(a.weight, b.weight)
    }
    order ||= by === null && isAlphabetic ? 0 : compare(a.element, b.element)
    return isDescending ? -order : order
  })
  return weighted.map(({ element }) => element)
}

/** What a pattern stands for: the value of the key, or of a field, in which the element is in the place of the star. */
function valueFor(
  context: CommandContext,
  source: Uint8Array,
  pattern: string,
  element: Uint8Array,
): Uint8Array | null {
  context.spend(ELEMENT_BYTES + pattern.length + element.length)
  if (pattern === '#') return element
  const star = pattern.indexOf('*')
  if (star < 0) return null
  const arrow = pattern.indexOf('->', star + 1)
  const hasField = arrow >= 0 && arrow + 2 < pattern.length
  const end = hasField ? arrow : pattern.length
  const name = fromLatin1(pattern.slice(0, star) + latin1(element) + pattern.slice(star + 1, end))
  const [database] = databaseOf(source)
  const found = context.other(storedKey(database, name))
  if (!hasField) return found instanceof Uint8Array ? copied(context, found) : null
  if (found === null || found instanceof Uint8Array || found.type !== 'hash') return null
  const value = liveValue(found, memberKey(fromLatin1(pattern.slice(arrow + 2))))
  return value === null ? null : copied(context, value)
}

function copied(context: CommandContext, value: Uint8Array): Uint8Array {
  context.spend(value.length)
  return value.slice()
}

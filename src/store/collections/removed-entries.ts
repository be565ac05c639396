import { writes } from '../redis/key-specs.ts'
import type { Rows } from '../redis/row.ts'
import { type CommandContext, ELEMENT_BYTES, ReplyError, SYNTAX } from './command-context.ts'
import { type ConsumerGroup, findGroup, groupsOf } from './consumer-group.ts'
import { Stream } from './stream.ts'
import { compareIds, type Id, readId } from './stream-ids.ts'

const ALL = Number.POSITIVE_INFINITY

/** How entries of streams go: one by one, or the oldest ones. */
export const REMOVED_ENTRIES: Rows = {
  xdel: {
    spec: [-3, writes(1), 'write fast'],
    help: ['key id [id …]', 'Deletes entries.'],
    run: (context) => {
      const found = context.find(context.keys[0], 'stream')
      if (found === null) return context.out.integer(0)
      const ids = context.args.map((_, at) => readId(context.text(at)))
      const stream = new Stream(found)
      const count = ids.filter((id) => stream.delete(id)).length
      if (count > 0) stream.save()
      context.out.integer(count)
    },
  },
  xdelex: {
    spec: [-5, writes(1), 'write fast'],
    help: ['key [KEEPREF | DELREF | ACKED] IDS numids id [id …]', 'Deletes entries; can also clear group references.'],
    run: (context) => {
      const found = context.find(context.keys[0], 'stream')
      const { ids, way } = idsOf(context, 0)
      each(context, found === null ? null : new Stream(found), ids, way)
    },
  },
  xackdel: {
    spec: [-6, writes(1), 'write fast'],
    help: ['key group [KEEPREF | DELREF | ACKED] IDS numids id [id …]', 'Acknowledges and deletes entries.'],
    run: (context) => {
      const { stream, group } = findGroup(context, context.keys[0], context.args[0])
      const { ids, way } = idsOf(context, 1)
      each(context, group === null ? null : stream, ids, way, group)
    },
  },
  xtrim: {
    spec: [-4, writes(1), 'write deletes'],
    help: [
      'key MAXLEN|MINID threshold [LIMIT count] [KEEPREF | DELREF | ACKED]',
      'Deletes the oldest entries; = or ~ may precede the threshold.',
    ],
    run: (context) => {
      const { trim } = trimOf(context, false)
      if (trim === null) throw new ReplyError('ERR syntax error, XTRIM must be called with a trimming strategy')
      const found = context.find(context.keys[0], 'stream')
      if (found === null) return context.out.integer(0)
      const stream = new Stream(found)
      const count = trimmed(context, stream, trim)
      if (count > 0) stream.save()
      context.out.integer(count)
    },
  },
}

/**
 * What becomes of groups that have not acknowledged an entry: they keep its id, or lose it, or the entry stays until
 * all of them have.
 */
type Way = 'KEEPREF' | 'DELREF' | 'ACKED'

function isWay(word: string): word is Way {
  return word === 'KEEPREF' || word === 'DELREF' || word === 'ACKED'
}

/** To look for an entry among those that a group has pending takes as long as a walk over so many bytes. */
const LOOK_BYTES = 4 * ELEMENT_BYTES

const Code = { absent: -1, deleted: 1, needed: 2 } as const

/** Prepares the groups of a stream for the removal of an entry. Returns false if the entry must stay. */
function release(context: CommandContext, groups: readonly ConsumerGroup[], way: Way, id: Id): boolean {
  if (way !== 'KEEPREF') context.spend(LOOK_BYTES * groups.length)
  if (way === 'ACKED' && groups.some((group) => isAhead(group, id) || group.pending(id) !== null)) return false
  if (way === 'DELREF') for (const group of groups) group.acknowledge(id)
  return true
}

/** Whether the group has yet to read the entry. */
function isAhead(group: ConsumerGroup, id: Id): boolean {
  return compareIds(id, group.last) > 0
}

/** `[KEEPREF | DELREF | ACKED] IDS numids id [id …]`, in any order, from an argument on. */
function idsOf(context: CommandContext, first: number): { readonly ids: readonly string[]; readonly way: Way } {
  let way: Way | null = null
  let ids: readonly string[] | null = null
  for (let at = first; at < context.args.length; at++) {
    const option = context.word(at)
    if (isWay(option) && way === null) way = option
    else if (option === 'IDS' && ids === null) {
      const count = context.count(at + 1, 1, 'ERR Number of IDs must be a positive integer')
      if (at + 2 + count > context.args.length) {
        throw new ReplyError('ERR The `numids` parameter must match the number of arguments')
      }
      ids = Array.from({ length: count }, (_, i) => context.text(at + 2 + i))
      at += 1 + count
    } else throw new ReplyError(SYNTAX)
  }
  if (ids === null) throw new ReplyError(SYNTAX)
  return { ids, way: way ?? 'KEEPREF' }
}

/**
 * Replies with a {@link Code} for each.
 * @param group has to acknowledge them first
 */
function each(
  context: CommandContext,
  stream: Stream | null,
  texts: readonly string[],
  way: Way,
  group: ConsumerGroup | null = null,
): void {
  const { out } = context
  // Where there is no stream, they are not checked.
  const ids = stream === null ? [] : texts.map((text) => readId(text))
  const groups = stream === null ? [] : groupsOf(stream)
  out.array(texts.length)
  let hasChanged = false
  for (const at of texts.keys()) {
    const id = ids[at]
    if (stream === null || id === undefined || group?.acknowledge(id) === false) out.integer(Code.absent)
    else {
      let code: number = Code.needed
      if (release(context, groups, way, id)) code = stream.delete(id) ? Code.deleted : Code.absent
      // What groups knew of it may have gone without an entry.
      hasChanged ||= group !== null || code === Code.deleted || way === 'DELREF'
      // It was there for the group.
      out.integer(group === null ? code : Math.abs(code))
    }
  }
  if (hasChanged) stream?.save()
}

export interface Trim {
  readonly max: number
  readonly min: Id | null
  readonly way: Way
  /** It may leave more than it must. */
  readonly isRough: boolean
  /** So many entries go at most. */
  readonly limit: number
}

interface TrimOptions {
  readonly trim: Trim | null
  /** Whether `XADD` makes a stream that is not there. */
  readonly makes: boolean
  /** Where they end. */
  readonly end: number
}

/** The options in front: `MAXLEN` or `MINID`, with what belongs to it. Those of `XADD` end where its id stands. */
export function trimOf(context: CommandContext, isAdding: boolean): TrimOptions {
  let [at, makes, sign, limit] = [0, true, '', null as number | null]
  let kind: string | null = null
  let [max, min, way] = [ALL, null as Id | null, null as Way | null]
  for (; at < context.args.length; at++) {
    const option = context.word(at)
    const hasMore = at + 1 < context.args.length
    if (isWay(option) && way === null) way = option
    else if (isAdding && option === 'NOMKSTREAM') makes = false
    else if ((option === 'MAXLEN' || option === 'MINID') && hasMore) {
      if (kind !== null) {
        throw new ReplyError('ERR syntax error, MAXLEN and MINID options at the same time are not compatible')
      }
      kind = option
      sign = at + 2 < context.args.length && /^[~=]$/.test(context.text(at + 1)) ? context.text(++at) : ''
      at++
      if (option === 'MINID') min = readId(context.text(at))
      else max = context.number(at)
      if (max < 0) throw new ReplyError('ERR The MAXLEN argument must be >= 0.')
    } else if (option === 'LIMIT' && hasMore) {
      limit = context.count(++at, 0, 'ERR The LIMIT argument must be >= 0.')
    } else if (isAdding) break
    else throw new ReplyError(SYNTAX)
  }
  if (limit !== null && sign !== '~') {
    throw new ReplyError('ERR syntax error, LIMIT cannot be used without the special ~ option')
  }
  const trim = kind === null ? null : { max, min, way: way ?? 'KEEPREF', isRough: sign === '~', limit: limit || ALL }
  return { trim, makes, end: at }
}

/** Removes the oldest entries; returns how many have gone. */
export function trimmed(context: CommandContext, stream: Stream, { max, min, way, isRough, limit }: Trim): number {
  const { entries } = stream
  const { count } = entries
  const end = Math.min(limit, min === null ? Math.max(0, count - max) : stream.rankOf(min))
  if (way === 'KEEPREF') {
    entries.splice(0, end)
    return end
  }
  const groups = groupsOf(stream)
  for (let place = 0; place < entries.count; ) {
    // What stays in front counts for a length, and not for an id.
    if (entries.count - (min === null ? 0 : place) <= count - end) break
    const id = stream.idAt(place)
    if (release(context, groups, way, id)) entries.splice(place, place + 1)
    else if (isRough || groups.some((group) => isAhead(group, id))) break
    else place++
  }
  return count - entries.count
}

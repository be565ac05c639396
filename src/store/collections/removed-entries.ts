import { findGroup, type Group, groupsOf } from './consumer-group.ts'
import { Stream } from './stream.ts'
import { compareIds, type Id, readId } from './stream-ids.ts'
import { ELEMENT_BYTES, type Operations, Refused, SYNTAX, type Work, writes } from './work.ts'

const ALL = Number.POSITIVE_INFINITY

/** How entries of streams go: one by one, or the oldest ones. */
export const REMOVED_ENTRIES: Operations = {
  xdel: writes((work) => {
    const found = work.find(work.keys[0], 'stream')
    if (found === null) return work.out.integer(0)
    const ids = work.args.map((_, at) => readId(work.text(at)))
    const stream = new Stream(found)
    const count = ids.filter((id) => stream.delete(id)).length
    if (count > 0) stream.save()
    work.out.integer(count)
  }),
  xdelex: writes((work) => {
    const found = work.find(work.keys[0], 'stream')
    const { ids, way } = idsOf(work, 0)
    each(work, found === null ? null : new Stream(found), ids, way)
  }),
  xackdel: writes((work) => {
    const { stream, group } = findGroup(work, work.keys[0], work.args[0])
    const { ids, way } = idsOf(work, 1)
    each(work, group === null ? null : stream, ids, way, group)
  }),
  xtrim: writes((work) => {
    const { trim } = trimOf(work, false)
    if (trim === null) throw new Refused('ERR syntax error, XTRIM must be called with a trimming strategy')
    const found = work.find(work.keys[0], 'stream')
    if (found === null) return work.out.integer(0)
    const stream = new Stream(found)
    const count = trimmed(work, stream, trim)
    if (count > 0) stream.save()
    work.out.integer(count)
  }),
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

/** Whether a command may ask each group of a stream about each entry that it removes. */
export function asksGroups(work: Work): boolean {
  if (!work.name.startsWith('x')) return false
  return work.args.some(({ length }, at) => (length === 5 || length === 6) && /^(ACKED|DELREF)$/.test(work.word(at)))
}

const Code = { absent: -1, deleted: 1, needed: 2 } as const

/** Prepares the groups of a stream for the removal of an entry. Returns false if the entry must stay. */
function release(work: Work, groups: readonly Group[], way: Way, id: Id): boolean {
  if (way !== 'KEEPREF') work.spend(LOOK_BYTES * groups.length)
  if (way === 'ACKED' && groups.some((group) => isAhead(group, id) || group.pending(id) !== null)) return false
  if (way === 'DELREF') for (const group of groups) group.acknowledge(id)
  return true
}

/** Whether the group has yet to read the entry. */
function isAhead(group: Group, id: Id): boolean {
  return compareIds(id, group.last) > 0
}

/** `[KEEPREF | DELREF | ACKED] IDS numids id [id …]`, in any order, from an argument on. */
function idsOf(work: Work, first: number): { readonly ids: readonly string[]; readonly way: Way } {
  let way: Way | null = null
  let ids: readonly string[] | null = null
  for (let at = first; at < work.args.length; at++) {
    const option = work.word(at)
    if (isWay(option) && way === null) way = option
    else if (option === 'IDS' && ids === null) {
      const count = work.count(at + 1, 1, 'ERR Number of IDs must be a positive integer')
      if (at + 2 + count > work.args.length) {
        throw new Refused('ERR The `numids` parameter must match the number of arguments')
      }
      ids = Array.from({ length: count }, (_, i) => work.text(at + 2 + i))
      at += 1 + count
    } else throw new Refused(SYNTAX)
  }
  if (ids === null) throw new Refused(SYNTAX)
  return { ids, way: way ?? 'KEEPREF' }
}

/**
 * Answers a {@link Code} for each.
 * @param group has to acknowledge them first
 */
function each(work: Work, stream: Stream | null, texts: readonly string[], way: Way, group: Group | null = null): void {
  const { out } = work
  // Where there is no stream, nobody looks at them.
  const ids = stream === null ? [] : texts.map((text) => readId(text))
  const groups = stream === null ? [] : groupsOf(stream)
  out.array(texts.length)
  let hasChanged = false
  for (const at of texts.keys()) {
    const id = ids[at]
    if (stream === null || id === undefined || group?.acknowledge(id) === false) out.integer(Code.absent)
    else {
      let code: number = Code.needed
      if (release(work, groups, way, id)) code = stream.delete(id) ? Code.deleted : Code.absent
      // What groups knew of it may have gone without an entry.
      hasChanged ||= group !== null || code === Code.deleted || way === 'DELREF'
      // It was there for the group.
      out.integer(group === null ? code : Math.abs(code))
    }
  }
  if (hasChanged) stream?.save()
}

export interface Trim {
  readonly most: number
  readonly least: Id | null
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
export function trimOf(work: Work, isAdding: boolean): TrimOptions {
  let [at, makes, sign, limit] = [0, true, '', null as number | null]
  let kind: string | null = null
  let [most, least, way] = [ALL, null as Id | null, null as Way | null]
  for (; at < work.args.length; at++) {
    const option = work.word(at)
    const hasMore = at + 1 < work.args.length
    if (isWay(option) && way === null) way = option
    else if (isAdding && option === 'NOMKSTREAM') makes = false
    else if ((option === 'MAXLEN' || option === 'MINID') && hasMore) {
      if (kind !== null) {
        throw new Refused('ERR syntax error, MAXLEN and MINID options at the same time are not compatible')
      }
      kind = option
      sign = at + 2 < work.args.length && /^[~=]$/.test(work.text(at + 1)) ? work.text(++at) : ''
      at++
      if (option === 'MINID') least = readId(work.text(at))
      else most = work.number(at)
      if (most < 0) throw new Refused('ERR The MAXLEN argument must be >= 0.')
    } else if (option === 'LIMIT' && hasMore) {
      limit = work.count(++at, 0, 'ERR The LIMIT argument must be >= 0.')
    } else if (isAdding) break
    else throw new Refused(SYNTAX)
  }
  if (limit !== null && sign !== '~') {
    throw new Refused('ERR syntax error, LIMIT cannot be used without the special ~ option')
  }
  const trim = kind === null ? null : { most, least, way: way ?? 'KEEPREF', isRough: sign === '~', limit: limit || ALL }
  return { trim, makes, end: at }
}

/** Removes the oldest entries; returns how many have gone. */
export function trimmed(work: Work, stream: Stream, { most, least, way, isRough, limit }: Trim): number {
  const { entries } = stream
  const { count } = entries
  const end = Math.min(limit, least === null ? Math.max(0, count - most) : stream.placeOf(least))
  if (way === 'KEEPREF') {
    entries.splice(0, end)
    return end
  }
  const groups = groupsOf(stream)
  for (let place = 0; place < entries.count; ) {
    // What stays in front counts for a length, and not for an id.
    if (entries.count - (least === null ? 0 : place) <= count - end) break
    const id = stream.idAt(place)
    if (release(work, groups, way, id)) entries.splice(place, place + 1)
    else if (isRough || groups.some((group) => isAhead(group, id))) break
    else place++
  }
  return count - entries.count
}

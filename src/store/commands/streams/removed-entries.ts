import { type CommandContext, ReplyError, SYNTAX } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { writes } from '../handler/key-specs.ts'
import { type ConsumerGroup, findGroup, groupsOf } from './consumer-group.ts'
import { Stream } from './stream.ts'
import { compareIds, type Id, readId } from './stream-ids.ts'

const ALL = Number.POSITIVE_INFINITY

/** One `xcut` removes at most this many entries, because no allowance limits a deletion. */
const MAX_CUT_ENTRIES = 4096

/** The commands that remove stream entries, by ID or by trimming. */
export const REMOVED_ENTRIES: Declarations = {
  xdel: {
    spec: [-3, writes(1), 'write fast'],
    help: ['key id [id …]', 'Deletes entries.'],
    event: 'xdel',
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
    event: 'xdel',
    run: (context) => {
      const found = context.find(context.keys[0], 'stream')
      const { ids, mode } = idsOf(context, 0)
      each(context, found === null ? null : new Stream(found), ids, mode)
    },
  },
  xackdel: {
    spec: [-6, writes(1), 'write fast'],
    help: ['key group [KEEPREF | DELREF | ACKED] IDS numids id [id …]', 'Acknowledges and deletes entries.'],
    event: 'xdel',
    countsHitsIf: () => true,
    run: (context) => {
      const { stream, group } = findGroup(context, context.keys[0], context.args[0])
      const { ids, mode } = idsOf(context, 1)
      each(context, group === null ? null : stream, ids, mode, group)
    },
  },
  xtrim: {
    spec: [-4, writes(1), 'write deletes'],
    help: [
      'key MAXLEN|MINID threshold [LIMIT count] [KEEPREF | DELREF | ACKED]',
      'Deletes the oldest entries; = or ~ may precede the threshold.',
    ],
    event: 'xtrim',
    deletesIf: (call) => !call.args.some((_, at) => call.word(at) === 'ACKED' || call.word(at) === 'DELREF'),
    run: (context) => {
      const { trim } = trimOf(context, false)
      if (trim === null) throw new ReplyError('ERR syntax error, XTRIM must be called with a trimming strategy')
      const found = context.find(context.keys[0], 'stream')
      if (found === null) return context.out.integer(0)
      const stream = new Stream(found)
      const count = trimmed(stream, trim)
      if (count > 0) stream.save()
      context.out.integer(count)
    },
  },
  /** `Feed.trim` repeats this command. Unlike `XTRIM`, it spares a stream that has replaced the one with the ID. */
  xcut: {
    spec: [3, writes(1), 'write deletes internal'],
    help: ['key id', 'Deletes the oldest entries up to an ID. Returns how many of them remain, or -1 without the ID.'],
    event: 'xtrim',
    since: 18,
    run: (context) => {
      const id = readId(context.text(0))
      const found = context.find(context.keys[0], 'stream')
      const stream = found === null ? null : new Stream(found)
      if (stream === null || !stream.has(id)) return context.out.integer(-1)
      const count = stream.rankOf(id) + 1
      stream.entries.splice(0, Math.min(count, MAX_CUT_ENTRIES))
      stream.save()
      context.out.integer(Math.max(count - MAX_CUT_ENTRIES, 0))
    },
  },
}

/**
 * How a removal treats groups that have not acknowledged an entry: they keep its ID pending, or they lose it, or the
 * entry is not removed.
 */
type Mode = 'KEEPREF' | 'DELREF' | 'ACKED'

function isMode(word: string): word is Mode {
  return word === 'KEEPREF' || word === 'DELREF' || word === 'ACKED'
}

const Code = { absent: -1, deleted: 1, needed: 2 } as const

/** Prepares the groups of a stream for the removal of an entry. Returns false if the entry must stay. */
function release(groups: readonly ConsumerGroup[], mode: Mode, id: Id): boolean {
  if (mode === 'ACKED' && groups.some((group) => isAhead(group, id) || group.pending(id) !== null)) return false
  if (mode === 'DELREF') for (const group of groups) group.acknowledge(id)
  return true
}

/** Whether the group has yet to read the entry. */
function isAhead(group: ConsumerGroup, id: Id): boolean {
  return compareIds(id, group.last) > 0
}

/** Parses `[KEEPREF | DELREF | ACKED] IDS numids id [id …]`, in any order, from argument `first` on. */
function idsOf(context: CommandContext, first: number): { readonly ids: readonly string[]; readonly mode: Mode } {
  let mode: Mode | null = null
  let ids: readonly string[] | null = null
  for (let at = first; at < context.args.length; at++) {
    const option = context.word(at)
    if (isMode(option) && mode === null) mode = option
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
  return { ids, mode: mode ?? 'KEEPREF' }
}

/**
 * Removes the entries with these IDs, and replies with a {@link Code} for each.
 *
 * @param group the group that acknowledges each entry first, if any
 */
function each(
  context: CommandContext,
  stream: Stream | null,
  texts: readonly string[],
  mode: Mode,
  group: ConsumerGroup | null = null,
): void {
  const { out } = context
  // Redis does not validate the IDs if the stream does not exist.
  const ids = stream === null ? [] : texts.map((text) => readId(text))
  const groups = stream === null || mode === 'KEEPREF' ? [] : groupsOf(stream)
  out.array(texts.length)
  let [hasChanged, hasDeleted] = [false, false]
  for (const at of texts.keys()) {
    const id = ids[at]
    if (stream === null || id === undefined || group?.acknowledge(id) === false) out.integer(Code.absent)
    else {
      let code: number = Code.needed
      if (release(groups, mode, id)) code = stream.delete(id) ? Code.deleted : Code.absent
      hasDeleted ||= code === Code.deleted
      // `DELREF` may remove pending IDs even if the entry no longer exists.
      hasChanged ||= group !== null || hasDeleted || mode === 'DELREF'
      // An entry that was pending for the group is never reported as absent.
      out.integer(group === null ? code : Math.abs(code))
    }
  }
  if (hasChanged) stream?.save(hasDeleted ? undefined : null)
}

export interface Trim {
  readonly max: number
  readonly min: Id | null
  readonly mode: Mode
  /** The threshold is approximate (`~`), so more entries may remain. */
  readonly isApproximate: boolean
  /** The maximum number of entries to remove. */
  readonly limit: number
}

interface TrimOptions {
  readonly trim: Trim | null
  /** Whether `XADD` creates a missing stream. */
  readonly makes: boolean
  /** The index of the first argument after the options. */
  readonly end: number
}

/** Parses the trimming options at the start of the arguments. Those of `XADD` end at the ID. */
export function trimOf(context: CommandContext, isAdding: boolean): TrimOptions {
  let at = 0
  let makes = true
  let sign = ''
  let limit: number | null = null
  let kind: string | null = null
  let max = ALL
  let min: Id | null = null
  let mode: Mode | null = null
  for (; at < context.args.length; at++) {
    const option = context.word(at)
    const hasMore = at + 1 < context.args.length
    if (isMode(option) && mode === null) mode = option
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
  const trim =
    kind === null ? null : { max, min, mode: mode ?? 'KEEPREF', isApproximate: sign === '~', limit: limit || ALL }
  return { trim, makes, end: at }
}

/** Removes the oldest entries; returns their number. */
export function trimmed(stream: Stream, { max, min, mode, isApproximate, limit }: Trim): number {
  const { entries } = stream
  const { count } = entries
  const end = Math.min(limit, min === null ? Math.max(0, count - max) : stream.rankOf(min))
  if (mode === 'KEEPREF') {
    entries.splice(0, end)
    return end
  }
  const groups = groupsOf(stream)
  for (let rank = 0; rank < entries.count;) {
    // Entries that had to stay count towards `MAXLEN`, but not towards `MINID`.
    if (entries.count - (min === null ? 0 : rank) <= count - end) break
    const id = stream.idAt(rank)
    if (release(groups, mode, id)) entries.splice(rank, rank + 1)
    else if (isApproximate || groups.some((group) => isAhead(group, id))) break
    else rank++
  }
  return count - entries.count
}

import { scratch } from '../../base/spans.ts'
import { afterLength, type Entry, entryOf, readLength, sizeOfLength, writeBytes } from '../../tree/entries.ts'
import { type CommandContext, NO_INTEGER, ReplyError, SYNTAX, shown } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { afterStreams, reads, writes } from '../handler/key-specs.ts'
import { trimmed, trimOf } from './removed-entries.ts'
import { MAX_ENTRIES, Stream } from './stream.ts'
import { compareIds, endOf, FIRST_ID, type Id, idIn, idText, keyOf, newId, readId } from './stream-ids.ts'

const ALL = Number.POSITIVE_INFINITY

/** The commands on stream entries. The value of an entry holds its fields and values, each after its length. */
export const STREAMS: Declarations = {
  xadd: {
    spec: [-5, writes(1), 'write denyoom fast'],
    help: [
      'key [NOMKSTREAM] [MAXLEN|MINID threshold [LIMIT count] [KEEPREF | DELREF | ACKED]] *|id field value ' +
        '[field value …]',
      'Adds an entry.',
    ],
    event: 'xadd',
    drawsTime: true,
    run: add,
  },
  xlen: {
    spec: [2, reads(1), 'readonly fast'],
    help: ['key', 'Counts the entries of a stream.'],
    run: (context) => context.out.integer(context.find(context.keys[0], 'stream')?.count ?? 0),
  },
  xrange: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key start end [COUNT count]', 'Returns the entries in a range.'],
    run: (context) => range(context, false),
  },
  xrevrange: {
    spec: [-4, reads(1), 'readonly'],
    help: ['key end start [COUNT count]', 'Returns the entries in a range, newest first.'],
    run: (context) => range(context, true),
  },
  xsetid: {
    spec: [-3, writes(1), 'write fast'],
    help: ['key last-id [ENTRIESADDED count] [MAXDELETEDID id]', 'Sets the last id of a stream.'],
    event: 'xsetid',
    run: setId,
  },
  xread: {
    spec: [-4, reads(afterStreams("an ID, '+', or '$'")), 'readonly'],
    help: [
      '[COUNT count] [BLOCK milliseconds] STREAMS key [key …] id [id …]',
      'Reads the entries after the given IDs.',
    ],
    blocks: { type: 'stream', hasGroup: false },
    run: read,
  },
  /** The Redis port uses this command to resolve `$` before it blocks a client. */
  xlast: {
    spec: [-2, reads(1, -1), 'readonly internal'],
    help: ['key [key …]', 'Returns the last ID of each stream.'],
    run: (context) => {
      context.out.array(context.keys.length)
      for (const key of context.keys) {
        const found = context.find(key, 'stream')
        context.out.text(idText(found === null ? FIRST_ID : new Stream(found).last))
      }
    },
  },
}

function add(context: CommandContext): void {
  const { args, out } = context
  const { trim, makes, end: at } = trimOf(context, true)
  const text = context.text(at)
  // An invalid ID is reported even if the stream does not exist.
  if (text !== '*') readId(text.replace(/-\*$/, ''))
  const fields = args.slice(at + 1)
  if (fields.length === 0 || fields.length % 2 === 1) {
    throw new ReplyError("ERR wrong number of arguments for 'xadd' command")
  }
  if (!text.endsWith('*')) newId(context, text, FIRST_ID)
  const found = context.find(context.keys[0], 'stream')
  if (found === null && !makes) return out.nothing()
  const stream = new Stream(found ?? context.make(context.keys[0] as Uint8Array, 'stream'))
  const id = newId(context, text, stream.last)
  addEntry(stream, id, fields)
  const isTrimmed = trim !== null && trimmed(stream, trim) > 0
  stream.save()
  if (isTrimmed) context.keyspace.events?.report(context.keys[0] as Uint8Array, 'xtrim')
  out.text(idText(id))
}

/** Appends an entry, whose ID must be above the last one. The caller saves the stream. */
export function addEntry(stream: Stream, id: Id, fields: readonly Uint8Array[]): void {
  stream.entries.insert(stream.entries.count, entryOf(keyOf(id), packed(fields)))
  stream.last = id
  stream.added++
}

function packed(fields: readonly Uint8Array[]): Uint8Array {
  let size = 0
  for (const { length } of fields) size += sizeOfLength(length) + length
  const bytes = scratch.view(size)
  let at = 0
  for (const field of fields) at = writeBytes(field, 0, field.length, bytes, at)
  return bytes
}

/** Writes an entry as an array of its ID and an array of its fields and values. */
export function writeEntry({ out }: CommandContext, entry: Entry): void {
  const { bytes, valueStart, end } = entry
  let count = 0
  for (let at = valueStart; at < end; at = afterLength(bytes, at) + readLength(bytes, at)) count++
  out.array(2)
  out.text(idText(idIn(entry)))
  out.array(count)
  for (let at = valueStart; at < end;) {
    const from = afterLength(bytes, at)
    at = from + readLength(bytes, at)
    out.bytes(bytes, from, at)
  }
}

function range(context: CommandContext, isReversed: boolean): void {
  const { args, out } = context
  const [low, high] = isReversed ? [1, 0] : [0, 1]
  const [from, to] = [endOf(context.text(low), true), endOf(context.text(high), false)]
  if (args.length > 2 && (args.length !== 4 || context.word(2) !== 'COUNT')) throw new ReplyError(SYNTAX)
  const count = args.length > 2 ? Math.max(0, context.number(3)) : ALL
  const found = context.find(context.keys[0], 'stream')
  if (found === null) return out.array(0)
  if (args.length > 2 && count === 0) return out.noArray()
  const entries = found.elements
  const [first, last] = new Stream(found).ranksOf(from, to)
  const [start, end] = isReversed ? [Math.max(first, last - count), last] : [first, Math.min(last, first + count)]
  out.array(end - start)
  for (const entry of isReversed ? entries.reversed(start, end) : entries.entries(start, end))
    writeEntry(context, entry)
}

/** Parses the options of `XREAD` and `XREADGROUP`, and the IDs that follow the keys. */
export function readOptions(
  context: CommandContext,
  first: number,
): { count: number; isSilent: boolean; ids: readonly string[] } {
  const { args, keys } = context
  let [count, isSilent, at] = [ALL, false, first]
  for (; context.word(at) !== 'STREAMS'; at++) {
    const option = context.word(at)
    if (option === 'COUNT') count = Math.max(0, context.number(++at)) || ALL
    // The Redis port does the blocking.
    else if (option === 'BLOCK') context.count(++at, 0, context.number(at) < 0 ? 'ERR timeout is negative' : NO_INTEGER)
    else if (option === 'NOACK' && first > 0) isSilent = true
    else throw new ReplyError(SYNTAX)
  }
  return { count, isSilent, ids: keys.map((_, i) => context.text(args.length - keys.length + i)) }
}

/**
 * Writes the reply of `XREAD` or `XREADGROUP`.
 *
 * @param write writes the key with this index ({@link writeStreamKey}) and its entries, or returns false to omit it
 */
export function writeStreams({ out, keys }: CommandContext, write: (at: number) => boolean): void {
  out.headed(
    () => keys.filter((_, at) => write(at)).length,
    (count) => {
      if (count === 0) out.noArray()
      else if (out.version === 3) out.map(count)
      else out.array(count)
    },
  )
}

export function writeStreamKey({ out, keys }: CommandContext, at: number): void {
  if (out.version === 2) out.array(2)
  out.bytes(shown(keys[at] as Uint8Array))
}

const ONLY_FOR_GROUPS =
  'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.'

function read(context: CommandContext): void {
  const { count, ids } = readOptions(context, 0)
  writeStreams(context, (at) => {
    const text = ids[at] as string
    const collection = context.find(context.keys[at], 'stream')
    if (text === '>') throw new ReplyError(ONLY_FOR_GROUPS)
    const id = text === '$' || text === '+' ? null : readId(text)
    if (collection === null) return false
    const stream = new Stream(collection)
    const { entries } = stream
    const rank = id === null ? entries.count - (text === '+' ? 1 : 0) : stream.ranksOf(FIRST_ID, id)[1]
    const end = Math.min(entries.count, rank + count)
    if (rank < 0 || rank >= end) return false
    writeStreamKey(context, at)
    context.out.array(end - rank)
    for (const entry of entries.entries(rank, end)) writeEntry(context, entry)
    return true
  })
}

function setId(context: CommandContext): void {
  const { args } = context
  const id = readId(context.text(0))
  let [added, deleted] = [null as number | null, null as Id | null]
  for (let at = 1; at < args.length; at += 2) {
    const option = context.word(at)
    if (at + 1 === args.length) throw new ReplyError(SYNTAX)
    if (option === 'ENTRIESADDED') {
      added = context.number(at + 1)
      if (added < 0) throw new ReplyError('ERR entries_added must be positive')
      if (added > MAX_ENTRIES) throw new ReplyError(`ERR value is out of range, must be at most ${MAX_ENTRIES}`)
    } else if (option === 'MAXDELETEDID') deleted = readId(context.text(at + 1))
    else throw new ReplyError(SYNTAX)
  }
  if (deleted !== null && compareIds(id, deleted) < 0) {
    throw new ReplyError('ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id')
  }
  const found = context.find(context.keys[0], 'stream')
  if (found === null) throw new ReplyError('ERR no such key')
  const stream = new Stream(found)
  const { count } = stream.entries
  if (compareIds(id, stream.deleted) < 0) {
    throw new ReplyError('ERR The ID specified in XSETID is smaller than current max_deleted_entry_id')
  }
  if (count > 0 && compareIds(id, stream.idAt(count - 1)) < 0) {
    throw new ReplyError('ERR The ID specified in XSETID is smaller than the target stream top item')
  }
  if (added !== null && added < count) {
    throw new ReplyError('ERR The entries_added specified in XSETID is smaller than the target stream length')
  }
  stream.last = id
  if (added !== null) stream.added = added
  if (deleted !== null && compareIds(deleted, FIRST_ID) > 0) stream.deleted = deleted
  stream.save()
  context.out.ok()
}

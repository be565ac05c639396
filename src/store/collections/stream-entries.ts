import { afterStreams, reads, writes } from '../redis/key-specs.ts'
import type { Rows } from '../redis/row.ts'
import { type CommandContext, NO_INTEGER, ReplyError, SYNTAX, shown } from './command-context.ts'
import { afterLength, type Entry, entryOf, readLength, sizeOfLength, writeLength } from './entries.ts'
import { trimmed, trimOf } from './removed-entries.ts'
import { MAX_ENTRIES, Stream } from './stream.ts'
import { compareIds, endOf, FIRST_ID, type Id, idIn, idText, keyOf, newId, readId } from './stream-ids.ts'

const ALL = Number.POSITIVE_INFINITY

/** Streams: entries by id; the value of an entry has its fields and values, each behind its length. */
export const STREAMS: Rows = {
  xadd: {
    spec: [-5, writes(1), 'write denyoom fast'],
    help: [
      'key [NOMKSTREAM] [MAXLEN|MINID threshold [LIMIT count] [KEEPREF | DELREF | ACKED]] *|id field value ' +
        '[field value …]',
      'Adds an entry.',
    ],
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
  /** For a port that lets its client wait: what `$` stands for, at each key. */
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
  // What is no id is refused also where there is no stream.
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
  const place = stream.entries.count
  stream.entries.splice(place, place, [entryOf(keyOf(id), packed(fields))])
  stream.last = id
  stream.added++
  if (trim !== null) trimmed(context, stream, trim)
  stream.save()
  out.text(idText(id))
}

function packed(fields: readonly Uint8Array[]): Uint8Array {
  const size = fields.reduce((sum, { length }) => sum + sizeOfLength(length) + length, 0)
  const bytes = new Uint8Array(size)
  let at = 0
  for (const field of fields) {
    at = writeLength(bytes, at, field.length)
    bytes.set(field, at)
    at += field.length
  }
  return bytes
}

/** An entry as a list of its id, and of its fields and values. */
export function writeEntry({ out }: CommandContext, entry: Entry): void {
  const { bytes, valueStart, end } = entry
  let count = 0
  for (let at = valueStart; at < end; at = afterLength(bytes, at) + readLength(bytes, at)) count++
  out.array(2)
  out.text(idText(idIn(entry)))
  out.array(count)
  for (let at = valueStart; at < end; ) {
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

/** The options of `XREAD` and `XREADGROUP`, with the ids behind the keys. */
export function readOptions(
  context: CommandContext,
  first: number,
): { count: number; isSilent: boolean; ids: readonly string[] } {
  const { args, keys } = context
  let [count, isSilent, at] = [ALL, false, first]
  for (; context.word(at) !== 'STREAMS'; at++) {
    const option = context.word(at)
    if (option === 'COUNT') count = Math.max(0, context.number(++at)) || ALL
    // To wait is up to the port.
    else if (option === 'BLOCK') context.count(++at, 0, context.number(at) < 0 ? 'ERR timeout is negative' : NO_INTEGER)
    else if (option === 'NOACK' && first > 0) isSilent = true
    else throw new ReplyError(SYNTAX)
  }
  return { count, isSilent, ids: keys.map((_, i) => context.text(args.length - keys.length + i)) }
}

/** What `XREAD` replies for the streams that have something. */
export function writeStreams(
  { out }: CommandContext,
  streams: readonly { key: Uint8Array; write: () => void }[],
): void {
  if (streams.length === 0) return out.noArray()
  if (out.version === 3) out.map(streams.length)
  else out.array(streams.length)
  for (const { key, write } of streams) {
    if (out.version === 2) out.array(2)
    out.bytes(shown(key))
    write()
  }
}

const ONLY_FOR_GROUPS =
  'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.'

function read(context: CommandContext): void {
  const { count, ids } = readOptions(context, 0)
  const found = context.keys.flatMap((key, at) => {
    const text = ids[at] as string
    const collection = context.find(key, 'stream')
    if (text === '>') throw new ReplyError(ONLY_FOR_GROUPS)
    const id = text === '$' || text === '+' ? null : readId(text)
    if (collection === null) return []
    const stream = new Stream(collection)
    const { entries } = stream
    const place = id === null ? entries.count - (text === '+' ? 1 : 0) : stream.ranksOf(FIRST_ID, id)[1]
    const end = Math.min(entries.count, place + count)
    if (place < 0 || place >= end) return []
    const write = () => {
      context.out.array(end - place)
      for (const entry of entries.entries(place, end)) writeEntry(context, entry)
    }
    return [{ key, write }]
  })
  writeStreams(context, found)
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

import { latin1 } from '../../../core/base/bytes.ts'
import { meter } from '../../base/meter.ts'
import { MANY_ENTRIES } from '../../keyspace/collection-root.ts'
import type { Entry } from '../../tree/entries.ts'
import { badOptions, type CommandContext, ReplyError, SYNTAX } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { EntryBuffer } from '../handler/entry-buffer.ts'
import { afterStreams, reads, writes } from '../handler/key-specs.ts'
import {
  type Consumer,
  ConsumerGroup,
  findGroup,
  groupOf,
  MAX_DELIVERIES,
  NO_KEY,
  nameOf,
  newName,
  prefixOf,
  ranksWith,
  UNKNOWN,
} from './consumer-group.ts'
import { Stream } from './stream.ts'
import { readOptions, writeEntry, writeStreamKey, writeStreams } from './stream-entries.ts'
import { compareIds, endOf, FIRST_ID, type Id, idIn, idText, LAST_ID, neighbour, readId } from './stream-ids.ts'

const ALL = Number.POSITIVE_INFINITY

/**
 * The commands on consumer groups. Besides its entries, a stream has four trees: the groups by name, their consumers,
 * and the pending entries by ID and by consumer. The keys of the last three start with the length and the name of the
 * group.
 */
export const STREAM_GROUPS: Declarations = {
  'xgroup|create': {
    spec: [-4, writes(1), 'write denyoom'],
    help: ['key group id|$ [MKSTREAM] [ENTRIESREAD entries-read]', 'Creates a consumer group.'],
    event: 'xgroup-create',
    run: create,
  },
  'xgroup|setid': {
    spec: [-4, writes(1), 'write'],
    help: ['key group id|$ [ENTRIESREAD entries-read]', 'Sets the last delivered ID.'],
    event: 'xgroup-setid',
    run: (context) => {
      const read = readCount(context, 2)
      const { stream, group } = groupOf(context)
      group.last = positionOf(context.text(1), stream)
      group.read = Math.min(read, stream.added)
      group.save()
      stream.save()
      context.out.ok()
    },
  },
  'xgroup|destroy': {
    spec: [3, writes(1), 'write'],
    help: ['key group', 'Deletes a group.'],
    event: 'xgroup-destroy',
    run: (context) => {
      const found = context.find(context.keys[0], 'stream')
      if (found === null) throw new ReplyError(NO_KEY)
      const name = context.args[0] as Uint8Array
      const isThere = found.tree(1).delete(name)
      if (isThere) {
        for (const tree of [found.tree(2), found.tree(3), found.tree(4)])
          tree.splice(...ranksWith(tree, prefixOf(name)))
        found.save()
      }
      context.out.integer(isThere ? 1 : 0)
    },
  },
  'xgroup|createconsumer': {
    spec: [4, writes(1), 'write denyoom'],
    help: ['key group consumer', 'Creates a consumer.'],
    event: 'xgroup-createconsumer',
    run: (context) => {
      const { stream, group } = groupOf(context)
      const isNew = group.consumer(context.args[1] as Uint8Array) === null
      if (isNew) {
        group.saveConsumer({ name: newName(context, 1), seenMs: context.nowMs, activeMs: 0 })
        stream.save()
      }
      context.out.integer(isNew ? 1 : 0)
    },
  },
  'xgroup|delconsumer': {
    spec: [4, writes(1), 'write'],
    help: ['key group consumer', 'Deletes a consumer.'],
    event: 'xgroup-delconsumer',
    run: (context) => {
      const { stream, group } = groupOf(context)
      const consumer = group.consumer(context.args[1] as Uint8Array)
      context.out.integer(consumer === null ? 0 : group.deleteConsumer(consumer.name))
      if (consumer !== null) stream.save()
    },
  },
  xreadgroup: {
    spec: [-7, writes(afterStreams("an ID or '>'")), 'write'],
    help: [
      'GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key …] id [id …]',
      'Reads entries as a consumer of a group.',
    ],
    event: null,
    blocks: { type: 'stream', hasGroup: true },
    countsHitsIf: () => true,
    run: read,
  },
  xack: {
    spec: [-4, writes(1), 'write fast'],
    help: ['key group id [id …]', 'Acknowledges entries.'],
    event: null,
    countsHitsIf: () => true,
    run: (context) => {
      const { stream, group } = findGroup(context, context.keys[0], context.args[0])
      if (group === null) return context.out.integer(0)
      const ids = context.args.slice(1).map((_, at) => readId(context.text(at + 1)))
      const count = ids.filter((id) => group.acknowledge(id)).length
      if (count > 0) stream?.save()
      context.out.integer(count)
    },
  },
  xpending: {
    spec: [-3, reads(1), 'readonly'],
    help: ['key group [[IDLE min-idle-time] start end count [consumer]]', 'Returns the pending entries of a group.'],
    run: pending,
  },
  xclaim: {
    spec: [-6, writes(1), 'write fast'],
    help: [
      'key group consumer min-idle-time id [id …] [IDLE ms] [TIME ms] [RETRYCOUNT count] [FORCE] [JUSTID]',
      'Transfers pending entries to a consumer.',
    ],
    event: null,
    countsHitsIf: () => true,
    run: claim,
  },
  xautoclaim: {
    spec: [-6, writes(1), 'write fast'],
    help: [
      'key group consumer min-idle-time start [COUNT count] [JUSTID]',
      'Scans for idle pending entries and transfers them to a consumer.',
    ],
    event: null,
    countsHitsIf: () => true,
    run: claimSome,
  },
}

/** The ID in an argument of `XGROUP SETID`, which may also be `$`, `-` or `+`. */
function positionOf(text: string, stream: Stream): Id {
  if (text === '$') return stream.last
  return text === '-' || text === '+' ? endOf(text, true) : readId(text)
}

/** Parses `ENTRIESREAD count` among the options that start at argument `first`. */
function readCount(context: CommandContext, first: number): number {
  let read = UNKNOWN
  for (let at = first; at < context.args.length; at++) {
    const option = context.word(at)
    if (option === 'ENTRIESREAD' && at + 1 < context.args.length) {
      read = context.number(++at)
      if (read < UNKNOWN) throw new ReplyError('ERR value for ENTRIESREAD must be positive or -1')
    } else if (option !== 'MKSTREAM' || context.name !== 'xgroup|create') throw badOptions(context)
  }
  return read
}

function create(context: CommandContext): void {
  const read = readCount(context, 2)
  const makes = context.args.slice(2).some((_, at) => context.word(at + 2) === 'MKSTREAM')
  const found = context.find(context.keys[0], 'stream')
  if (found === null && !makes) throw new ReplyError(NO_KEY)
  const stream = new Stream(found ?? context.make(context.keys[0] as Uint8Array, 'stream'))
  const name = newName(context, 0)
  const last = context.text(1) === '$' ? stream.last : readId(context.text(1))
  if (stream.collection.tree(1).find(name) >= 0) {
    throw new ReplyError('BUSYGROUP Consumer Group name already exists')
  }
  new ConsumerGroup(stream, name, last, Math.min(read, stream.added)).save()
  stream.save()
  context.out.ok()
}

function read(context: CommandContext): void {
  if (context.word(0) !== 'GROUP') throw new ReplyError(SYNTAX)
  const { count, isSilent, ids } = readOptions(context, 3)
  const [name, consumerName] = [context.args[1] as Uint8Array, newName(context, 2)]
  // A key may be named twice. Both must share one group, or the second would overwrite the changes of the first.
  const byKey = new Map<string, ConsumerGroup | null>()
  const starts: (Id | null)[] = []
  const groups = context.keys.map((key, at) => {
    const group = byKey.get(latin1(key)) ?? findGroup(context, key, name).group
    byKey.set(latin1(key), group)
    if (group === null) {
      throw new ReplyError(
        `NOGROUP No such key '${nameOf(context, at)}' or consumer group '${latin1(name)}' ` +
          'in XREADGROUP with GROUP option',
      )
    }
    starts.push(startOf(ids[at] as string))
    return group
  })
  writeStreams(context, (at) => {
    const group = groups[at] as ConsumerGroup
    const start = starts[at] as Id | null
    markSeen(context, at, group, consumerName)
    let hasReply = true
    if (start === null) hasReply = deliverNew(context, at, group, consumerName, count, isSilent)
    else {
      writeStreamKey(context, at)
      context.out.arrayOf(() => deliverAgain(context, group, consumerName, start, count))
    }
    group.stream.save()
    return hasReply
  })
}

/** The ID after which `XREADGROUP` reads the pending entries of a consumer; null for new entries. */
function startOf(text: string): Id | null {
  if (text !== '$' && text !== '+') return text === '>' ? null : readId(text)
  throw new ReplyError(
    `ERR The ${text} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer ` +
      `by specifying a proper ID, or use the > ID to get new messages. The ${text} ID would just return an empty ` +
      'result set.',
  )
}

/** Delivers the next entries of the stream at key `at`, and writes them. Returns whether there are any. */
function deliverNew(
  context: CommandContext,
  at: number,
  group: ConsumerGroup,
  consumer: Uint8Array,
  max: number,
  isSilent: boolean,
): boolean {
  const { stream } = group
  const from = stream.ranksOf(FIRST_ID, group.last)[1]
  const to = Math.min(stream.entries.count, from + max)
  if (from >= to) return false
  writeStreamKey(context, at)
  context.out.array(to - from)
  const { first } = stream
  const isBulk = !isSilent && to - from > MANY_ENTRIES && group.isRestUndelivered
  // With a second key, the command could also free memory.
  if (isBulk && context.keys.length === 1) meter.willGrow((to - from) * group.pendingSize(consumer))
  const deliverFirst = isBulk ? group.firstDeliveries(consumer, context.nowMs) : null
  for (let rank = from; rank < to; rank++) {
    const entry = stream.entries.at(rank)
    const id = idIn(entry)
    writeEntry(context, entry)
    // The count continues only if no entry between the group's position and this one was trimmed or deleted.
    const counts = group.read !== UNKNOWN && compareIds(group.last, first) >= 0 && !stream.hasDeletionsFrom(group.last)
    group.read = counts ? group.read + 1 : (stream.countUpTo(id) ?? UNKNOWN)
    group.last = id
    if (deliverFirst !== null) deliverFirst(id)
    else if (!isSilent) group.deliver({ id, consumer, deliveredMs: context.nowMs, deliveries: 1 })
  }
  group.save()
  if (!isSilent) markActive(context, group, consumer)
  return true
}

/**
 * Writes the pending entries of a consumer after an ID, and returns their number. Each entry that still exists counts
 * as delivered again; for a deleted one, the reply has only the ID.
 */
function deliverAgain(
  context: CommandContext,
  group: ConsumerGroup,
  consumer: Uint8Array,
  after: Id,
  max: number,
): number {
  const { out } = context
  const from = neighbour(after)
  let count = 0
  for (const { id, deliveries } of from === null ? [] : group.pendingOf(consumer, from)) {
    if (group.stream.has(id)) {
      writeEntry(context, group.stream.entries.entry)
      group.deliver({ id, consumer, deliveredMs: context.nowMs, deliveries: deliveries + 1 })
    } else {
      out.array(2)
      out.text(idText(id))
      out.noArray()
    }
    if (++count === max) break
  }
  return count
}

/** Creates the consumer if necessary. Its stream is at key `at`. */
function markSeen(context: CommandContext, at: number, group: ConsumerGroup, name: Uint8Array): void {
  const present = group.consumer(name)
  if (present === null) context.keyspace.events?.report(context.keys[at] as Uint8Array, 'xgroup-createconsumer')
  group.saveConsumer({ name, activeMs: 0, ...present, seenMs: context.nowMs })
}

function markActive(context: CommandContext, group: ConsumerGroup, consumer: Uint8Array): void {
  group.saveConsumer({ ...(group.consumer(consumer) as Consumer), activeMs: context.nowMs })
}

function pending(context: CommandContext): void {
  const { args, out } = context
  const hasIdle = context.word(1) === 'IDLE'
  const idleMs = hasIdle ? context.number(2) : 0
  const at = hasIdle ? 3 : 1
  if (args.length > 1 && (args.length < at + 3 || args.length > at + 4)) throw new ReplyError(SYNTAX)
  const max = args.length > 1 ? Math.max(0, context.number(at + 2)) : ALL
  const [from, to] =
    args.length > 1 ? [endOf(context.text(at), true), endOf(context.text(at + 1), false)] : [FIRST_ID, LAST_ID]
  const { group } = findGroup(context, context.keys[0], args[0])
  if (group === null) {
    throw new ReplyError(`NOGROUP No such key '${nameOf(context)}' or consumer group '${context.text(0)}'`)
  }
  if (args.length === 1) return summarize(context, group)
  const since = hasIdle && (idleMs > 0 || !context.keyspace.format.ordersTimes) ? context.nowMs - idleMs : ALL
  out.arrayOf(() => {
    let count = 0
    for (const { id, consumer, deliveredMs, deliveries } of group.pendingOf(args[at + 3] ?? null, from, to)) {
      if (count === max) break
      if (deliveredMs > since) continue
      out.array(4)
      out.text(idText(id))
      out.bytes(consumer)
      out.integer(Math.max(0, context.nowMs - deliveredMs))
      out.integer(deliveries)
      count++
    }
    return count
  })
}

function summarize({ out }: CommandContext, group: ConsumerGroup): void {
  const [first] = group.pendingOf(null)
  out.array(4)
  out.integer(group.pendingCount())
  if (first === undefined) {
    out.nothing()
    out.nothing()
    return out.noArray()
  }
  out.text(idText(first.id))
  out.text(idText(group.lastPending))
  out.arrayOf(() => {
    let count = 0
    for (const { name } of group.consumers()) {
      const own = group.pendingCount(name)
      if (own === 0) continue
      out.array(2)
      out.bytes(name)
      out.text(String(own))
      count++
    }
    return count
  })
}

function claimedGroup(context: CommandContext): { readonly stream: Stream; readonly group: ConsumerGroup } {
  const { stream, group } = findGroup(context, context.keys[0], context.args[0])
  if (stream !== null && group !== null) return { stream, group }
  throw new ReplyError(`NOGROUP No such key '${nameOf(context)}' or consumer group '${context.text(0)}'`)
}

/** Returns the name of the claiming consumer, which is created if necessary. */
function claimer(context: CommandContext, group: ConsumerGroup): Uint8Array {
  const name = newName(context, 1)
  markSeen(context, 0, group, name)
  return name
}

function claim(context: CommandContext): void {
  const { args } = context
  const { stream, group } = claimedGroup(context)
  const idleMs = context.number(2, 'ERR Invalid min-idle-time argument for XCLAIM')
  let at = 3
  const ids: Id[] = []
  for (; /^\d+(-\d+)?$/.test(context.text(at)); at++) ids.push(readId(context.text(at)))
  let [deliveredMs, retryCount, isForced, isBare] = [context.nowMs, -1, false, false]
  let last: Id | null = null
  for (; at < args.length; at++) {
    const option = context.word(at)
    const number = () => context.number(++at, `ERR Invalid ${option} option argument for XCLAIM`)
    if (option === 'FORCE') isForced = true
    else if (option === 'JUSTID') isBare = true
    else if (option === 'IDLE' && at + 1 < args.length) deliveredMs = context.nowMs - number()
    else if (option === 'TIME' && at + 1 < args.length) deliveredMs = number()
    else if (option === 'RETRYCOUNT' && at + 1 < args.length) retryCount = number()
    else if (option === 'LASTID' && at + 1 < args.length) last = readId(context.text(++at))
    else throw new ReplyError(`ERR Unrecognized XCLAIM option '${context.text(at)}'`)
  }
  if (retryCount > MAX_DELIVERIES) throw new ReplyError(`ERR value is out of range, must be at most ${MAX_DELIVERIES}`)
  if (deliveredMs < 0 || deliveredMs > context.nowMs) deliveredMs = context.nowMs
  const consumer = claimer(context, group)
  if (last !== null && compareIds(last, group.last) > 0) {
    group.last = last
    group.save()
  }
  context.out.arrayOf(() => {
    let count = 0
    for (const id of ids) {
      const present = group.pending(id)
      if (!stream.has(id)) group.acknowledge(id)
      else if (present === null ? isForced : context.elapsedSince(present.deliveredMs) >= idleMs) {
        writeClaimed(context, stream.entries.entry, isBare)
        // An entry that FORCE makes pending starts with one delivery.
        const deliveries = retryCount >= 0 ? retryCount : (present?.deliveries ?? 1) + (isBare ? 0 : 1)
        group.deliver({ id, consumer, deliveredMs, deliveries })
        count++
      }
    }
    if (count > 0) markActive(context, group, consumer)
    return count
  })
  stream.save()
}

function writeClaimed(context: CommandContext, entry: Entry, isBare: boolean): void {
  if (isBare) context.out.text(idText(idIn(entry)))
  else writeEntry(context, entry)
}

/** `XAUTOCLAIM` examines this many pending entries for each one that it may claim, as in Redis. */
const ATTEMPTS_PER_CLAIM = 10

function claimSome(context: CommandContext): void {
  const { args, out } = context
  const idleMs = Math.max(0, context.number(2, 'ERR Invalid min-idle-time argument for XAUTOCLAIM'))
  const from = endOf(context.text(3), true)
  let [max, isBare] = [100, false]
  for (let at = 4; at < args.length; at++) {
    const option = context.word(at)
    if (option === 'COUNT' && at + 1 < args.length) {
      max = context.count(++at, 1, 'ERR COUNT must be > 0')
      if (max > 2 ** 59) throw new ReplyError('ERR COUNT must be > 0')
    } else if (option === 'JUSTID') isBare = true
    else throw new ReplyError(SYNTAX)
  }
  const { stream, group } = claimedGroup(context)
  const consumer = claimer(context, group)
  const deleted = new EntryBuffer(Math.min(max, group.pendingCount()))
  let next: Id = FIRST_ID
  const claimIdle = () => {
    let [attempts, claimed] = [0, 0]
    for (const { id, deliveredMs, deliveries } of group.pendingOf(null, from)) {
      if (attempts++ === max * ATTEMPTS_PER_CLAIM || claimed + deleted.count === max) {
        next = id
        break
      }
      if (!stream.has(id)) {
        group.acknowledge(id)
        deleted.append(id).endKey().endEntry()
      } else if (context.elapsedSince(deliveredMs) >= idleMs) {
        writeClaimed(context, stream.entries.entry, isBare)
        group.deliver({ id, consumer, deliveredMs: context.nowMs, deliveries: isBare ? deliveries : deliveries + 1 })
        claimed++
      }
    }
    if (claimed > 0) markActive(context, group, consumer)
    return claimed
  }
  out.array(3)
  out.headed(claimIdle, (claimed) => {
    out.text(idText(next))
    out.array(claimed)
  })
  stream.save()
  out.array(deleted.count)
  for (let at = 0; at < deleted.count; at++) out.text(idText(deleted.at(at).key))
}

import { latin1 } from '../../consensus/execution/bytes.ts'
import { afterStreams, reads, writes } from '../redis/key-specs.ts'
import type { Rows } from '../redis/row.ts'
import { badOptions, type CommandContext, ELEMENT_BYTES, ReplyError, SYNTAX } from './command-context.ts'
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
import { readOptions, writeEntry, writeStreams } from './stream-entries.ts'
import { compareIds, endOf, FIRST_ID, type Id, idIn, idText, LAST_ID, neighbour, readId } from './stream-ids.ts'

const ALL = Number.POSITIVE_INFINITY

/**
 * Groups of consumers. Beside its entries a stream has four trees: the groups by name, their consumers, and what these
 * got and have not acknowledged, by id and by consumer. The keys of the last three begin with the name of the group
 * behind its length.
 */
export const STREAM_GROUPS: Rows = {
  'xgroup|create': {
    spec: [-4, writes(1), 'write denyoom'],
    help: ['key group id|$ [MKSTREAM] [ENTRIESREAD entries-read]', 'Creates a consumer group.'],
    run: create,
  },
  'xgroup|setid': {
    spec: [-4, writes(1), 'write'],
    help: ['key group id|$ [ENTRIESREAD entries-read]', 'Sets the last delivered ID.'],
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
    run: (context) => {
      const { stream, group } = groupOf(context)
      const consumer = group.consumer(context.args[1] as Uint8Array)
      const pending = consumer === null ? [] : group.pendingOf(consumer.name, FIRST_ID, ALL)
      if (consumer !== null) {
        for (const { id } of pending) group.acknowledge(id)
        group.deleteConsumer(consumer.name)
        stream.save()
      }
      context.out.integer(pending.length)
    },
  },
  xreadgroup: {
    spec: [-7, writes(afterStreams("an ID or '>'")), 'write'],
    help: [
      'GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key …] id [id …]',
      'Reads entries as a consumer of a group.',
    ],
    blocks: { type: 'stream', hasGroup: true },
    run: read,
  },
  xack: {
    spec: [-4, writes(1), 'write fast'],
    help: ['key group id [id …]', 'Acknowledges entries.'],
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
    run: claim,
  },
  xautoclaim: {
    spec: [-6, writes(1), 'write fast'],
    help: [
      'key group consumer min-idle-time start [COUNT count] [JUSTID]',
      'Scans for idle pending entries and transfers them to a consumer.',
    ],
    run: claimSome,
  },
}

/** The ID in an argument of `XGROUP SETID`, which may also be `$`, `-` or `+`. */
function positionOf(text: string, stream: Stream): Id {
  if (text === '$') return stream.last
  return text === '-' || text === '+' ? endOf(text, true) : readId(text)
}

/** `ENTRIESREAD count`, among the options from an argument on. */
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
  // A key may be named twice: each would write the stream as it has found it.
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
  const streams = groups.flatMap((group, at) => {
    const key = context.keys[at] as Uint8Array
    const start = starts[at] as Id | null
    const present = group.consumer(consumerName) ?? { name: consumerName, activeMs: 0 }
    group.saveConsumer({ ...present, seenMs: context.nowMs })
    const found =
      start === null
        ? deliverNew(context, group, consumerName, count, isSilent)
        : deliverAgain(context, group, consumerName, start, count)
    context.spend(ELEMENT_BYTES * found.length)
    group.stream.save()
    return start === null && found.length === 0 ? [] : { key, write: () => writeEntries(context, group.stream, found) }
  })
  writeStreams(context, streams)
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

/** Gives the next entries to a consumer, and returns their ids. */
function deliverNew(
  context: CommandContext,
  group: ConsumerGroup,
  consumer: Uint8Array,
  max: number,
  isSilent: boolean,
): Id[] {
  const { stream } = group
  const place = stream.ranksOf(FIRST_ID, group.last)[1]
  const end = Math.min(stream.entries.count, place + max)
  if (place >= end) return []
  const ids = Array.from(stream.entries.entries(place, end), idIn)
  const { first } = stream
  for (const id of ids) {
    // The count goes on only if no entry between the group's position and this one was trimmed or deleted.
    const counts = group.read !== UNKNOWN && compareIds(group.last, first) >= 0 && !stream.hasDeletionsFrom(group.last)
    group.read = counts ? group.read + 1 : (stream.countUpTo(id) ?? UNKNOWN)
    group.last = id
    if (!isSilent) group.deliver({ id, consumer, deliveredMs: context.nowMs, deliveries: 1 })
  }
  group.save()
  if (!isSilent) group.saveConsumer({ ...(group.consumer(consumer) as Consumer), activeMs: context.nowMs })
  return ids
}

/** Returns the IDs of a consumer's pending entries after an ID. Each entry that still exists counts as delivered. */
function deliverAgain(
  context: CommandContext,
  group: ConsumerGroup,
  consumer: Uint8Array,
  after: Id,
  max: number,
): Id[] {
  const from = neighbour(after)
  const found = from === null ? [] : group.pendingOf(consumer, from, max)
  for (const { id, deliveries } of found) {
    context.spend(ELEMENT_BYTES)
    if (group.stream.has(id)) group.deliver({ id, consumer, deliveredMs: context.nowMs, deliveries: deliveries + 1 })
  }
  return found.map(({ id }) => id)
}

/** Of one that was deleted only its id is left. */
function writeEntries(context: CommandContext, stream: Stream, ids: readonly Id[]): void {
  context.out.array(ids.length)
  for (const id of ids) {
    if (stream.has(id)) writeEntry(context, stream.entries.entry)
    else {
      context.out.array(2)
      context.out.text(idText(id))
      context.out.noArray()
    }
  }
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
  const since = hasIdle ? context.nowMs - idleMs : ALL
  const found = group.pendingOf(args[at + 3] ?? null, from, max, to, since)
  out.array(found.length)
  for (const { id, consumer, deliveredMs, deliveries } of found) {
    out.array(4)
    out.text(idText(id))
    out.bytes(consumer)
    out.integer(Math.max(0, context.nowMs - deliveredMs))
    out.integer(deliveries)
  }
}

function summarize({ out }: CommandContext, group: ConsumerGroup): void {
  const [first] = group.pendingOf(null, FIRST_ID, 1)
  out.array(4)
  out.integer(group.pendingCount())
  if (first === undefined) {
    out.nothing()
    out.nothing()
    return out.noArray()
  }
  out.text(idText(first.id))
  out.text(idText(group.lastPending))
  const consumers = group.consumers().filter(({ name }) => group.pendingCount(name) > 0)
  out.array(consumers.length)
  for (const { name } of consumers) {
    out.array(2)
    out.bytes(name)
    out.text(String(group.pendingCount(name)))
  }
}

function claimedGroup(context: CommandContext): { readonly stream: Stream; readonly group: ConsumerGroup } {
  const { stream, group } = findGroup(context, context.keys[0], context.args[0])
  if (stream !== null && group !== null) return { stream, group }
  throw new ReplyError(`NOGROUP No such key '${nameOf(context)}' or consumer group '${context.text(0)}'`)
}

/** The consumer that claims, who is there from now on. */
function claimer(context: CommandContext, group: ConsumerGroup): Uint8Array {
  const name = newName(context, 1)
  const present = group.consumer(name) ?? { name, activeMs: 0 }
  group.saveConsumer({ ...present, seenMs: context.nowMs })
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
  const claimed = ids.filter((id) => {
    const present = group.pending(id)
    const isThere = stream.has(id)
    if (!isThere) {
      group.acknowledge(id)
      return false
    }
    if (present === null ? !isForced : context.nowMs - present.deliveredMs < idleMs) return false
    // An entry that FORCE makes pending starts with one delivery.
    const before = present?.deliveries ?? 1
    const deliveries = retryCount >= 0 ? retryCount : before + (isBare ? 0 : 1)
    group.deliver({ id, consumer, deliveredMs, deliveries })
    return true
  })
  if (claimed.length > 0) group.saveConsumer({ ...(group.consumer(consumer) as Consumer), activeMs: context.nowMs })
  stream.save()
  writeClaimed(context, stream, claimed, isBare)
}

function writeClaimed(context: CommandContext, stream: Stream, ids: readonly Id[], isBare: boolean): void {
  if (!isBare) return writeEntries(context, stream, ids)
  context.out.array(ids.length)
  for (const id of ids) context.out.text(idText(id))
}

/** So many entries are looked at for each one that may be claimed. */
const LOOKED_AT = 10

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
  const looked = group.pendingOf(null, from, max * LOOKED_AT + 1)
  const [claimed, gone]: [Id[], Id[]] = [[], []]
  let next: Id = FIRST_ID
  for (const [at, { id, deliveredMs, deliveries }] of looked.entries()) {
    if (at === max * LOOKED_AT || claimed.length + gone.length === max) {
      next = id
      break
    }
    if (!stream.has(id)) {
      group.acknowledge(id)
      gone.push(id)
    } else if (context.nowMs - deliveredMs >= idleMs) {
      group.deliver({ id, consumer, deliveredMs: context.nowMs, deliveries: isBare ? deliveries : deliveries + 1 })
      claimed.push(id)
    }
  }
  if (claimed.length > 0) group.saveConsumer({ ...(group.consumer(consumer) as Consumer), activeMs: context.nowMs })
  stream.save()
  out.array(3)
  out.text(idText(next))
  writeClaimed(context, stream, claimed, isBare)
  out.array(gone.length)
  for (const id of gone) out.text(idText(id))
}

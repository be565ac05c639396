import { latin1 } from '../../consensus/execution/bytes.ts'
import {
  type Consumer,
  findGroup,
  Group,
  groupOf,
  MOST_DELIVERIES,
  NO_KEY,
  nameOf,
  newName,
  placesWith,
  prefixOf,
  UNKNOWN,
} from './consumer-group.ts'
import { Stream } from './stream.ts'
import { readOptions, writeEntry, writeStreams } from './stream-entries.ts'
import { compareIds, endOf, FIRST_ID, type Id, idIn, idText, LAST_ID, neighbour, readId } from './stream-ids.ts'
import { badOptions, ELEMENT_BYTES, type Operations, Refused, reads, SYNTAX, type Work, writes } from './work.ts'

const ALL = Number.POSITIVE_INFINITY

/**
 * Groups of consumers. Beside its entries a stream has four trees: the groups by name, their consumers, and what these
 * got and have not acknowledged, by id and by consumer. The keys of the last three begin with the name of the group
 * behind its length.
 */
export const STREAM_GROUPS: Operations = {
  'xgroup|create': writes(create),
  'xgroup|setid': writes((work) => {
    const read = readCount(work, 2)
    const { stream, group } = groupOf(work)
    group.last = positionOf(work.text(1), stream)
    group.read = Math.min(read, stream.added)
    group.save()
    stream.save()
    work.out.ok()
  }),
  'xgroup|destroy': writes((work) => {
    const found = work.find(work.keys[0], 'stream')
    if (found === null) throw new Refused(NO_KEY)
    const name = work.args[0] as Uint8Array
    const isThere = found.tree(1).delete(name)
    if (isThere) {
      for (const tree of [found.tree(2), found.tree(3), found.tree(4)]) tree.splice(...placesWith(tree, prefixOf(name)))
      found.save()
    }
    work.out.integer(isThere ? 1 : 0)
  }),
  'xgroup|createconsumer': writes((work) => {
    const { stream, group } = groupOf(work)
    const isNew = group.consumer(work.args[1] as Uint8Array) === null
    if (isNew) {
      group.saveConsumer({ name: newName(work, 1), seenMs: work.nowMs, activeMs: 0 })
      stream.save()
    }
    work.out.integer(isNew ? 1 : 0)
  }),
  'xgroup|delconsumer': writes((work) => {
    const { stream, group } = groupOf(work)
    const consumer = group.consumer(work.args[1] as Uint8Array)
    const pending = consumer === null ? [] : group.pendingOf(consumer.name, FIRST_ID, ALL)
    if (consumer !== null) {
      for (const { id } of pending) group.acknowledge(id)
      group.deleteConsumer(consumer.name)
      stream.save()
    }
    work.out.integer(pending.length)
  }),
  xreadgroup: writes(read, ALL),
  xack: writes((work) => {
    const { stream, group } = findGroup(work, work.keys[0], work.args[0])
    if (group === null) return work.out.integer(0)
    const ids = work.args.slice(1).map((_, at) => readId(work.text(at + 1)))
    const count = ids.filter((id) => group.acknowledge(id)).length
    if (count > 0) stream?.save()
    work.out.integer(count)
  }),
  xpending: reads(pending),
  xclaim: writes(claim),
  xautoclaim: writes(claimSome),
}

/** The ID in an argument of `XGROUP SETID`, which may also be `$`, `-` or `+`. */
function positionOf(text: string, stream: Stream): Id {
  if (text === '$') return stream.last
  return text === '-' || text === '+' ? endOf(text, true) : readId(text)
}

/** `ENTRIESREAD count`, among the options from an argument on. */
function readCount(work: Work, first: number): number {
  let read = UNKNOWN
  for (let at = first; at < work.args.length; at++) {
    const option = work.word(at)
    if (option === 'ENTRIESREAD' && at + 1 < work.args.length) {
      read = work.number(++at)
      if (read < UNKNOWN) throw new Refused('ERR value for ENTRIESREAD must be positive or -1')
    } else if (option !== 'MKSTREAM' || work.name !== 'xgroup|create') throw badOptions(work)
  }
  return read
}

function create(work: Work): void {
  const read = readCount(work, 2)
  const makes = work.args.slice(2).some((_, at) => work.word(at + 2) === 'MKSTREAM')
  const found = work.find(work.keys[0], 'stream')
  if (found === null && !makes) throw new Refused(NO_KEY)
  const stream = new Stream(found ?? work.make(work.keys[0] as Uint8Array, 'stream'))
  const name = newName(work, 0)
  const last = work.text(1) === '$' ? stream.last : readId(work.text(1))
  if (stream.collection.tree(1).find(name) >= 0) {
    throw new Refused('BUSYGROUP Consumer Group name already exists')
  }
  new Group(stream, name, last, Math.min(read, stream.added)).save()
  stream.save()
  work.out.ok()
}

function read(work: Work): void {
  if (work.word(0) !== 'GROUP') throw new Refused(SYNTAX)
  const { count, isSilent, ids } = readOptions(work, 3)
  const [name, consumerName] = [work.args[1] as Uint8Array, newName(work, 2)]
  // A key may be named twice: each would write the stream as it has found it.
  const byKey = new Map<string, Group | null>()
  const starts: (Id | null)[] = []
  const groups = work.keys.map((key, at) => {
    const group = byKey.get(latin1(key)) ?? findGroup(work, key, name).group
    byKey.set(latin1(key), group)
    if (group === null) {
      throw new Refused(
        `NOGROUP No such key '${nameOf(work, at)}' or consumer group '${latin1(name)}' in XREADGROUP with GROUP option`,
      )
    }
    starts.push(startOf(ids[at] as string))
    return group
  })
  const streams = groups.flatMap((group, at) => {
    const key = work.keys[at] as Uint8Array
    const start = starts[at] as Id | null
    const present = group.consumer(consumerName) ?? { name: consumerName, activeMs: 0 }
    group.saveConsumer({ ...present, seenMs: work.nowMs })
    const found =
      start === null
        ? deliverNew(work, group, consumerName, count, isSilent)
        : deliverAgain(work, group, consumerName, start, count)
    work.spend(ELEMENT_BYTES * found.length)
    group.stream.save()
    return start === null && found.length === 0 ? [] : { key, write: () => writeEntries(work, group.stream, found) }
  })
  writeStreams(work, streams)
}

/** The ID after which `XREADGROUP` reads the pending entries of a consumer; null for new entries. */
function startOf(text: string): Id | null {
  if (text !== '$' && text !== '+') return text === '>' ? null : readId(text)
  throw new Refused(
    `ERR The ${text} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer ` +
      `by specifying a proper ID, or use the > ID to get new messages. The ${text} ID would just return an empty ` +
      'result set.',
  )
}

/** Gives the next entries to a consumer, and returns their ids. */
function deliverNew(work: Work, group: Group, consumer: Uint8Array, most: number, isSilent: boolean): Id[] {
  const { stream } = group
  const place = stream.placesOf(FIRST_ID, group.last)[1]
  const end = Math.min(stream.entries.count, place + most)
  if (place >= end) return []
  const ids = Array.from(stream.entries.entries(place, end), idIn)
  const { first } = stream
  for (const id of ids) {
    // The count goes on only if no entry between the group's position and this one was trimmed or deleted.
    const counts = group.read !== UNKNOWN && compareIds(group.last, first) >= 0 && !stream.lacksBehind(group.last)
    group.read = counts ? group.read + 1 : (stream.countUpTo(id) ?? UNKNOWN)
    group.last = id
    if (!isSilent) group.deliver({ id, consumer, deliveredMs: work.nowMs, deliveries: 1 })
  }
  group.save()
  if (!isSilent) group.saveConsumer({ ...(group.consumer(consumer) as Consumer), activeMs: work.nowMs })
  return ids
}

/** Returns the IDs of a consumer's pending entries after an ID. Each entry that still exists counts as delivered. */
function deliverAgain(work: Work, group: Group, consumer: Uint8Array, after: Id, max: number): Id[] {
  const from = neighbour(after)
  const found = from === null ? [] : group.pendingOf(consumer, from, max)
  for (const { id, deliveries } of found) {
    work.spend(ELEMENT_BYTES)
    if (group.stream.has(id)) group.deliver({ id, consumer, deliveredMs: work.nowMs, deliveries: deliveries + 1 })
  }
  return found.map(({ id }) => id)
}

/** Of one that was deleted only its id is left. */
function writeEntries(work: Work, stream: Stream, ids: readonly Id[]): void {
  work.out.array(ids.length)
  for (const id of ids) {
    if (stream.has(id)) writeEntry(work, stream.entries.entry)
    else {
      work.out.array(2)
      work.out.text(idText(id))
      work.out.noArray()
    }
  }
}

function pending(work: Work): void {
  const { args, out } = work
  const hasIdle = work.word(1) === 'IDLE'
  const idleMs = hasIdle ? work.number(2) : 0
  const at = hasIdle ? 3 : 1
  if (args.length > 1 && (args.length < at + 3 || args.length > at + 4)) throw new Refused(SYNTAX)
  const most = args.length > 1 ? Math.max(0, work.number(at + 2)) : ALL
  const [from, to] =
    args.length > 1 ? [endOf(work.text(at), true), endOf(work.text(at + 1), false)] : [FIRST_ID, LAST_ID]
  const { group } = findGroup(work, work.keys[0], args[0])
  if (group === null) {
    throw new Refused(`NOGROUP No such key '${nameOf(work)}' or consumer group '${work.text(0)}'`)
  }
  if (args.length === 1) return summarize(work, group)
  const since = hasIdle ? work.nowMs - idleMs : ALL
  const found = group.pendingOf(args[at + 3] ?? null, from, most, to, since)
  out.array(found.length)
  for (const { id, consumer, deliveredMs, deliveries } of found) {
    out.array(4)
    out.text(idText(id))
    out.bytes(consumer)
    out.integer(Math.max(0, work.nowMs - deliveredMs))
    out.integer(deliveries)
  }
}

function summarize({ out }: Work, group: Group): void {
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

function claimedGroup(work: Work): { readonly stream: Stream; readonly group: Group } {
  const { stream, group } = findGroup(work, work.keys[0], work.args[0])
  if (stream !== null && group !== null) return { stream, group }
  throw new Refused(`NOGROUP No such key '${nameOf(work)}' or consumer group '${work.text(0)}'`)
}

/** The consumer that claims, who is there from now on. */
function claimer(work: Work, group: Group): Uint8Array {
  const name = newName(work, 1)
  const present = group.consumer(name) ?? { name, activeMs: 0 }
  group.saveConsumer({ ...present, seenMs: work.nowMs })
  return name
}

function claim(work: Work): void {
  const { args } = work
  const { stream, group } = claimedGroup(work)
  const idleMs = work.number(2, 'ERR Invalid min-idle-time argument for XCLAIM')
  let at = 3
  const ids: Id[] = []
  for (; /^\d+(-\d+)?$/.test(work.text(at)); at++) ids.push(readId(work.text(at)))
  let [deliveredMs, retryCount, isForced, isBare] = [work.nowMs, -1, false, false]
  let last: Id | null = null
  for (; at < args.length; at++) {
    const option = work.word(at)
    const number = () => work.number(++at, `ERR Invalid ${option} option argument for XCLAIM`)
    if (option === 'FORCE') isForced = true
    else if (option === 'JUSTID') isBare = true
    else if (option === 'IDLE' && at + 1 < args.length) deliveredMs = work.nowMs - number()
    else if (option === 'TIME' && at + 1 < args.length) deliveredMs = number()
    else if (option === 'RETRYCOUNT' && at + 1 < args.length) retryCount = number()
    else if (option === 'LASTID' && at + 1 < args.length) last = readId(work.text(++at))
    else throw new Refused(`ERR Unrecognized XCLAIM option '${work.text(at)}'`)
  }
  if (retryCount > MOST_DELIVERIES) throw new Refused(`ERR value is out of range, must be at most ${MOST_DELIVERIES}`)
  if (deliveredMs < 0 || deliveredMs > work.nowMs) deliveredMs = work.nowMs
  const consumer = claimer(work, group)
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
    if (present === null ? !isForced : work.nowMs - present.deliveredMs < idleMs) return false
    // An entry that FORCE makes pending starts with one delivery.
    const before = present?.deliveries ?? 1
    const deliveries = retryCount >= 0 ? retryCount : before + (isBare ? 0 : 1)
    group.deliver({ id, consumer, deliveredMs, deliveries })
    return true
  })
  if (claimed.length > 0) group.saveConsumer({ ...(group.consumer(consumer) as Consumer), activeMs: work.nowMs })
  stream.save()
  writeClaimed(work, stream, claimed, isBare)
}

function writeClaimed(work: Work, stream: Stream, ids: readonly Id[], isBare: boolean): void {
  if (!isBare) return writeEntries(work, stream, ids)
  work.out.array(ids.length)
  for (const id of ids) work.out.text(idText(id))
}

/** So many entries are looked at for each one that may be claimed. */
const LOOKED_AT = 10

function claimSome(work: Work): void {
  const { args, out } = work
  const idleMs = Math.max(0, work.number(2, 'ERR Invalid min-idle-time argument for XAUTOCLAIM'))
  const from = endOf(work.text(3), true)
  let [most, isBare] = [100, false]
  for (let at = 4; at < args.length; at++) {
    const option = work.word(at)
    if (option === 'COUNT' && at + 1 < args.length) {
      most = work.count(++at, 1, 'ERR COUNT must be > 0')
      if (most > 2 ** 59) throw new Refused('ERR COUNT must be > 0')
    } else if (option === 'JUSTID') isBare = true
    else throw new Refused(SYNTAX)
  }
  const { stream, group } = claimedGroup(work)
  const consumer = claimer(work, group)
  const looked = group.pendingOf(null, from, most * LOOKED_AT + 1)
  const [claimed, gone]: [Id[], Id[]] = [[], []]
  let next: Id = FIRST_ID
  for (const [at, { id, deliveredMs, deliveries }] of looked.entries()) {
    if (at === most * LOOKED_AT || claimed.length + gone.length === most) {
      next = id
      break
    }
    if (!stream.has(id)) {
      group.acknowledge(id)
      gone.push(id)
    } else if (work.nowMs - deliveredMs >= idleMs) {
      group.deliver({ id, consumer, deliveredMs: work.nowMs, deliveries: isBare ? deliveries : deliveries + 1 })
      claimed.push(id)
    }
  }
  if (claimed.length > 0) group.saveConsumer({ ...(group.consumer(consumer) as Consumer), activeMs: work.nowMs })
  stream.save()
  out.array(3)
  out.text(idText(next))
  writeClaimed(work, stream, claimed, isBare)
  out.array(gone.length)
  for (const id of gone) out.text(idText(id))
}

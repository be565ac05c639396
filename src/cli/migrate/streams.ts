import { type Ask, type Line, type Reply, ReplyError } from './connection.ts'
import { type Item, MAX_COUNT, Pager, type Pieces, pairs } from './pieces.ts'

type Fields = { readonly [name: string]: Reply }

/** A pending entry in a reply. Its time is the delivery time in `XINFO`, and the idle time in `XPENDING`. */
type PendingReply = [id: Buffer, consumer: Buffer, ms: number, deliveries: number]

interface Pending {
  readonly id: string
  readonly consumer: Buffer
  readonly deliveredMs: number
  readonly deliveries: number
}

const MAX_SEQUENCE = 2n ** 64n - 1n

/** The consumer that gets the entries which `XNACK` has released: here, every pending entry needs an owner. */
const RELEASED = Buffer.from('epaxos:released')

/** Replaces the delivery count 2⁶³ − 1 of `XNACK … FATAL`. It exceeds any limit on retries, and fits in 32 bits. */
const FATAL_DELIVERIES = 1e9

const item = (command: string, ...args: Line): Item => ({ command, args })

/**
 * Reads a stream with its consumer groups. An entry can be pending although it was deleted. `XCLAIM` makes only an
 * existing entry pending, so such an entry is added as a placeholder, and removed at the end.
 */
export async function* readStream(ask: Ask, key: Buffer): Pieces {
  const stream = fieldsOf(await ask(['XINFO', 'STREAM', key, 'FULL', 'COUNT', '1']))
  const lastId = String(stream['last-generated-id'])
  const groups = new Map<Fields, Pending[]>()
  // Kvrocks omits the groups here, and with them the delivery times.
  if (stream.groups === undefined && ((await ask(['XINFO', 'GROUPS', key])) as Reply[]).length > 0) {
    throw new ReplyError('unsupported consumer groups: XINFO STREAM FULL does not list them')
  }
  for (const group of ((stream.groups ?? []) as Reply[]).map(fieldsOf)) {
    groups.set(group, await readGroup(ask, key, group, lastId))
  }
  // An empty stream can only be created through a consumer group.
  yield [item('XGROUP CREATE', 'unfinished', '0', 'MKSTREAM'), item('XGROUP DESTROY', 'unfinished')]

  const pendingIds = new Set([...groups.values()].flat().map(({ id }) => id))
  const deleted: string[] = []
  let [length, written] = [0, 0]
  for await (const entries of withPlaceholders(readEntries(ask, key, lastId), [...pendingIds].sort(compareIds))) {
    for (const { id, fields } of entries) {
      if (fields !== null) length++
      // Placeholders before the first entry are trimmed, because XDEL would raise the stream's highest deleted ID.
      else if (length > 0) deleted.push(id)
    }
    written += entries.length
    yield* inPieces(entries, ({ id, fields }) => ({ command: 'XADD', args: [id, ...(fields ?? ['', ''])] }))
  }

  // Redis before 7.0 has neither of these two.
  const added = String(stream['entries-added'] ?? written)
  const maxDeletedId = String(stream['max-deleted-entry-id'] ?? deleted.at(-1) ?? '0-0')
  yield [item('XSETID', lastId, 'ENTRIESADDED', added, 'MAXDELETEDID', maxDeletedId)]
  for (const [group, pending] of groups) yield* groupPieces(group, pending)
  yield* inPieces(deleted, (id) => item('XDEL', id))
  yield [item('XTRIM', 'MAXLEN', String(length))]
}

interface Entry {
  readonly id: string
  /** Names and values, alternating; null for a placeholder. */
  readonly fields: Line | null
}

async function* readEntries(ask: Ask, key: Buffer, lastId: string): AsyncGenerator<Entry[]> {
  const pager = new Pager(ask)
  let start = '-'
  const lineOf = (count: number) => ['XRANGE', key, start, lastId, 'COUNT', String(count)]
  while (true) {
    const { reply, count } = await pager.next<[Buffer, Buffer[]][]>(lineOf)
    const entries = reply.map(([id, fields]) => ({ id: String(id), fields }))
    yield entries
    const reached = entries[count - 1]?.id ?? lastId
    if (reached === lastId) return
    start = idAfter(reached)
  }
}

/** Inserts a placeholder for each of the ascending IDs that has no entry. */
async function* withPlaceholders(pieces: AsyncIterable<Entry[]>, ids: readonly string[]): AsyncGenerator<Entry[]> {
  let at = 0
  for await (const entries of pieces) {
    const merged: Entry[] = []
    for (const entry of entries) {
      for (let id = ids[at]; id !== undefined && compareIds(id, entry.id) <= 0; id = ids[++at]) {
        if (id !== entry.id) merged.push({ id, fields: null })
      }
      merged.push(entry)
    }
    yield merged
  }
  yield ids.slice(at).map((id) => ({ id, fields: null }))
}

/** Reads the pending entries of a group. */
async function readGroup(ask: Ask, key: Buffer, group: Fields, lastId: string): Promise<Pending[]> {
  // After XSETID, entries beyond the last ID may be pending. The target then refuses the stream, which is reported.
  const endId = compareIds(String(group['last-delivered-id']), lastId) > 0 ? '+' : lastId
  const read = (first: PendingReply | undefined, ...consumer: Line) =>
    readPending(ask, first, (id, count) => ['XPENDING', key, group.name as Buffer, id, endId, count, ...consumer])
  // The name of this field depends on the version.
  const all = await read(((group.pel ?? group.pending) as PendingReply[])[0])
  if (!group['nacked-count']) return all
  // A piece that starts with a released entry does not reveal the time, so the others are read again, by consumer.
  const exact = new Map<string, Pending>()
  for (const { name, pending } of (group.consumers as Reply[]).map(fieldsOf)) {
    const [first] = pending as [id: Buffer, ms: number, deliveries: number][]
    const owned = await read(first && [first[0], name as Buffer, first[1], first[2]], name as Buffer)
    for (const entry of owned) exact.set(entry.id, entry)
  }
  // An entry may have been released or claimed meanwhile, so only the first pass decides which ones are pending.
  return all.map((entry) => exact.get(entry.id) ?? entry)
}

/**
 * Reads pending entries from `first` on. `XINFO` has their delivery times but no cursor, and `XPENDING` has only idle
 * times. So each piece starts with an entry whose delivery time is known, which reveals the server's exact time.
 */
async function readPending(
  ask: Ask,
  first: PendingReply | undefined,
  lineOf: (startId: string, count: string) => Line,
): Promise<Pending[]> {
  if (first === undefined) return []
  const all = [pendingOf(first, first[2])]
  const pager = new Pager(ask)
  // The local clock is used only if the first entry is acknowledged meanwhile.
  let nowMs = Date.now()
  while (true) {
    const known = all.at(-1) as Pending
    const { reply, count } = await pager.next<PendingReply[]>((count) => lineOf(known.id, String(count + 1)))
    for (const entry of reply) {
      const [id, , idleMs] = entry
      if (String(id) !== known.id)
        all.push(pendingOf(entry, idleMs === -1 && entry[1].length === 0 ? 0 : nowMs - idleMs))
      else if (idleMs >= 0) nowMs = known.deliveredMs + idleMs
    }
    if (reply.length <= count) return all
  }
}

/** A released entry has no consumer, and the delivery time 0: anyone can claim it at once. */
function pendingOf([id, consumer, , deliveries]: PendingReply, deliveredMs: number): Pending {
  return {
    id: String(id),
    consumer: consumer.length === 0 && deliveredMs === 0 ? RELEASED : consumer,
    deliveredMs,
    deliveries: Number.isSafeInteger(deliveries) ? deliveries : FATAL_DELIVERIES,
  }
}

function* groupPieces(group: Fields, pending: readonly Pending[]): Generator<Item[]> {
  const name = group.name as Buffer
  const read = group['entries-read'] == null ? [] : ['ENTRIESREAD', String(group['entries-read'])]
  yield [item('XGROUP CREATE', name, group['last-delivered-id'] as Buffer, ...read)]
  const consumers = (group.consumers as Reply[]).map((consumer) => fieldsOf(consumer).name as Buffer)
  const hasReleased = pending.some(({ consumer }) => consumer === RELEASED)
  if (hasReleased && !consumers.some((consumer) => consumer.equals(RELEASED))) consumers.push(RELEASED)
  yield* inPieces(consumers.sort(Buffer.compare), (consumer) => item('XGROUP CREATECONSUMER', name, consumer))
  yield* inPieces(pending, ({ id, consumer, deliveredMs, deliveries }) => {
    const state = ['TIME', String(deliveredMs), 'RETRYCOUNT', String(deliveries), 'FORCE', 'JUSTID']
    return item('XCLAIM', name, consumer, '0', id, ...state)
  })
}

function* inPieces<T>(values: readonly T[], itemOf: (value: T) => Item): Generator<Item[]> {
  for (let at = 0; at < values.length; at += MAX_COUNT) yield values.slice(at, at + MAX_COUNT).map(itemOf)
}

/** Converts a flat list of names and values to an object. */
function fieldsOf(reply: Reply): Fields {
  return Object.fromEntries(pairs(reply as Reply[]).map(([name, value]) => [String(name), value]))
}

/** Stream IDs are two decimal numbers without leading zeros, with a dash between them. */
function compareIds(one: string, other: string): number {
  const dash = one.indexOf('-')
  const isSameMs = other.startsWith(one.slice(0, dash + 1))
  const byLength = isSameMs ? one.length - other.length : dash - other.indexOf('-')
  return byLength || (one < other ? -1 : Number(one > other))
}

/** The next possible ID. Redis before 6.2 has no exclusive ranges. */
function idAfter(id: string): string {
  const [ms, sequence] = id.split('-').map(BigInt) as [bigint, bigint]
  return sequence === MAX_SEQUENCE ? `${ms + 1n}-0` : `${ms}-${sequence + 1n}`
}

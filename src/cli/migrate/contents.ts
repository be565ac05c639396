import { type Line, type Reply, ReplyError } from './connection.ts'

/** Sends a command to one server. Rejects with its error reply. */
export type Ask = (line: Line) => Promise<Reply>

/** The commands that recreate a key, without its TTL; empty for a missing key. Keys are compared by these. */
export type Contents = readonly Line[]

/** Maximum arguments per command: a large collection is written in chunks. */
const CHUNK_ARGS = 500
/** A chunk ends at this size, which leaves space in the command for one more field and value. */
const CHUNK_BYTES = 1 << 20

/** For each type: reads `key` and returns the commands that recreate it as `into`. */
const TYPES: { readonly [type: string]: (ask: Ask, key: Buffer, into: Buffer) => Promise<Contents> } = {
  async string(ask, key, into) {
    const value = (await ask(['GET', key])) as Buffer | null
    return value === null ? [] : [['SET', into, value]]
  },
  async list(ask, key, into) {
    return pieces(['RPUSH', into], (await ask(['LRANGE', key, '0', '-1'])) as Buffer[])
  },
  async set(ask, key, into) {
    return pieces(['SADD', into], ((await ask(['SMEMBERS', key])) as Buffer[]).sort(Buffer.compare))
  },
  async zset(ask, key, into) {
    const found = pairs((await ask(['ZRANGE', key, '0', '-1', 'WITHSCORES'])) as Buffer[])
    // Versions of Redis write the same number in different ways.
    const scored = found.flatMap(([member, score]) => [String(Number(score)).replace('NaN', String(score)), member])
    return pieces(['ZADD', into], scored)
  },
  hash: hashContents,
  stream: streamContents,
}

/** Rejects on an error reply, or if the key has a module type. */
export async function contentsOf(ask: Ask, key: Buffer, into: Buffer): Promise<Contents> {
  const type = String(await ask(['TYPE', key]))
  if (type === 'none') return []
  const read = TYPES[type]
  if (read === undefined) throw new ReplyError(`unsupported module type ${type}`)
  return await read(ask, key, into)
}

/** The contents without the hash fields that have expired at this time, in ms since 1970. */
export function withoutFieldsExpiredAt(contents: Contents, timeMs: number): Contents {
  return contents.filter(([name, , , expiryMs]) => name !== 'HSETEX' || Number(expiryMs) > timeMs)
}

export function isSame(one: Contents, other: Contents): boolean {
  const isEqual = (a: Buffer | string, b: Buffer | string | undefined) =>
    b !== undefined && Buffer.from(a).equals(bytes(b))
  return (
    one.length === other.length &&
    one.every((line, i) => {
      const others = other[i] as Line
      return line.length === others.length && line.every((arg, at) => isEqual(arg, others[at]))
    })
  )
}

const bytes = (text: Buffer | string) => (typeof text === 'string' ? Buffer.from(text) : text)

function pieces(command: Line, args: readonly (Buffer | string)[]): Contents {
  return parts(args).map((part) => [...command, ...part])
}

/** Splits arguments into chunks. All but the last have an even length, so pairs stay together. */
function parts<Arg extends Buffer | string>(args: readonly Arg[]): Arg[][] {
  const all: Arg[][] = []
  for (let start = 0, end = 0; start < args.length; start = end) {
    for (let size = 0; end < args.length && end - start < CHUNK_ARGS && size < CHUNK_BYTES; end += 2) {
      size += (args[end]?.length ?? 0) + (args[end + 1]?.length ?? 0)
    }
    all.push(args.slice(start, end))
  }
  return all
}

function pairs<T>(flat: readonly T[]): [T, T][] {
  return Array.from({ length: flat.length / 2 }, (_, i) => [flat[2 * i] as T, flat[2 * i + 1] as T])
}

/** The reply of `HPEXPIRETIME` for a field without a TTL. That for a missing field is negative, too. */
const NO_TTL = -1

async function hashContents(ask: Ask, key: Buffer, into: Buffer): Promise<Contents> {
  const found = pairs((await ask(['HGETALL', key])) as Buffer[]).sort(([a], [b]) => Buffer.compare(a, b))
  const times = await expiryTimes(ask, key, found)
  const fields = found.map((pair, i) => ({ pair, expiryMs: times[i] ?? NO_TTL }))
  const permanent = fields.filter(({ expiryMs }) => expiryMs === NO_TTL).flatMap(({ pair }) => pair)
  // The field that expires last comes first, so that the key exists from the first command on.
  const expiring = fields.filter(({ expiryMs }) => expiryMs > 0).sort((a, b) => b.expiryMs - a.expiryMs)
  return [
    ...pieces(['HSET', into], permanent),
    ...expiring.map(({ pair, expiryMs }) => ['HSETEX', into, 'PXAT', String(expiryMs), 'FIELDS', '1', ...pair]),
  ]
}

/** The reply of `HPEXPIRETIME` for each field; empty for a Redis before 7.4, whose fields have no TTLs. */
async function expiryTimes(ask: Ask, key: Buffer, found: readonly [Buffer, Buffer][]): Promise<number[]> {
  const times: number[] = []
  try {
    for (const some of parts(found.map(([field]) => field))) {
      times.push(...((await ask(['HPEXPIRETIME', key, 'FIELDS', String(some.length), ...some])) as number[]))
    }
  } catch (error) {
    if (!/unknown command/i.test((error as Error).message)) throw error
  }
  return times
}

type Fields = { readonly [name: string]: Reply }

/** Converts a flat list of names and values to an object. */
const fieldsOf = (reply: Reply | undefined): Fields =>
  Object.fromEntries(pairs(reply as Reply[]).map(([name, value]) => [String(name), value]))

/**
 * An entry can be pending although it was deleted. `XCLAIM` makes only an existing entry pending, so such an entry is
 * added as a placeholder, and removed at the end.
 */
async function streamContents(ask: Ask, key: Buffer, into: Buffer): Promise<Contents> {
  const stream = fieldsOf(await ask(['XINFO', 'STREAM', key, 'FULL', 'COUNT', '0']))
  const groups = (stream.groups as Reply[]).map(fieldsOf)
  const entries = new Map((stream.entries as [Buffer, Buffer[]][]).map(([id, fields]) => [String(id), fields]))
  const pendingIds = new Set(groups.flatMap(pendingOf).map(([id]) => String(id)))
  const placeholders = [...pendingIds].filter((id) => !entries.has(id)).sort(compareIds)
  const ids = [...entries.keys(), ...placeholders].sort(compareIds)
  // Older placeholders are trimmed, because XDEL would raise the stream's highest deleted ID.
  const [firstId] = entries.keys()
  const deleted = placeholders.filter((id) => firstId !== undefined && compareIds(id, firstId) > 0)
  // Redis before 7.0 has neither of these two.
  const added = String(stream['entries-added'] ?? ids.length)
  const maxDeletedId = String(stream['max-deleted-entry-id'] ?? deleted.at(-1) ?? '0-0')
  return [
    // An empty stream can only be created through a consumer group.
    ['XGROUP', 'CREATE', into, 'import', '0', 'MKSTREAM'],
    ['XGROUP', 'DESTROY', into, 'import'],
    ...ids.map((id) => ['XADD', into, id, ...(entries.get(id) ?? ['', ''])]),
    ['XSETID', into, stream['last-generated-id'] as Buffer, 'ENTRIESADDED', added, 'MAXDELETEDID', maxDeletedId],
    ...groups.flatMap((group) => groupContents(into, group)),
    ...pieces(['XDEL', into], deleted),
    ['XTRIM', into, 'MAXLEN', String(entries.size)],
  ]
}

/** Stream IDs are two decimal numbers with a dash between them. */
function compareIds(one: string, other: string): number {
  const [a, b] = [one, other].map((id) => id.replace(/\d+/g, (digits) => digits.padStart(20, '0'))) as [string, string]
  return a < b ? -1 : Number(a > b)
}

/** The pending entries of a group: ID, consumer, delivery time and count. The field's name depends on the version. */
function pendingOf(group: Fields): [Buffer, Buffer, number, number][] {
  return (group.pel ?? group.pending) as [Buffer, Buffer, number, number][]
}

function groupContents(into: Buffer, group: Fields): Contents {
  const name = group.name as Buffer
  const read = group['entries-read'] == null ? [] : ['ENTRIESREAD', String(group['entries-read'])]
  const consumers = (group.consumers as Reply[]).map((consumer) => fieldsOf(consumer).name as Buffer)
  return [
    ['XGROUP', 'CREATE', into, name, group['last-delivered-id'] as Buffer, ...read],
    ...consumers.map((consumer) => ['XGROUP', 'CREATECONSUMER', into, name, consumer]),
    ...pendingOf(group).map(([id, consumer, time, count]) => {
      const state = ['TIME', String(time), 'RETRYCOUNT', String(count), 'FORCE', 'JUSTID']
      return ['XCLAIM', into, name, consumer, '0', id, ...state]
    }),
  ]
}

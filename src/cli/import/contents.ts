import { type Line, type Reply, ReplyError } from './connection.ts'

/** Sends a command to one store. Rejects with the error that it answers. */
export type Ask = (line: Line) => Promise<Reply>

/** The commands that make a key as it is, without its lifetime. Two keys are equal if these are. */
export type Contents = readonly Line[]

/** Arguments of one command: a large collection is made in pieces. */
const PIECE = 500
/** A piece ends when it has so many bytes: with a last field and its value, a command can still hold it. */
const PIECE_BYTES = 1 << 20

/** How each type is read and made again, under the name `into`. */
const TYPES: { readonly [type: string]: (ask: Ask, key: Buffer, into: Buffer) => Promise<Contents | null> } = {
  async string(ask, key, into) {
    const value = (await ask(['GET', key])) as Buffer | null
    return value && [['SET', into, value]]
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
  async hash(ask, key, into) {
    const found = pairs((await ask(['HGETALL', key])) as Buffer[]).sort(([a], [b]) => Buffer.compare(a, b))
    const fields = found.map(([field]) => field)
    return [...pieces(['HSET', into], found.flat()), ...(await fieldLifetimes(ask, key, into, fields))]
  },
  stream: streamContents,
}

/** Null if the key is gone. Rejects if the store refuses, or has a type that is not one of Redis itself. */
export async function contentsOf(ask: Ask, key: Buffer, into: Buffer): Promise<Contents | null> {
  const type = String(await ask(['TYPE', key]))
  if (type === 'none') return null
  const read = TYPES[type]
  if (read === undefined) throw new ReplyError(`the type ${type} is that of a module`)
  const contents = await read(ask, key, into)
  return contents?.length === 0 ? null : contents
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

/** Each but the last has an even number of arguments, so pairs stay together. */
function parts<Arg extends Buffer | string>(args: readonly Arg[]): Arg[][] {
  const all: Arg[][] = []
  for (let start = 0, end = 0; start < args.length; start = end) {
    for (let size = 0; end < args.length && end - start < PIECE && size < PIECE_BYTES; end += 2) {
      size += (args[end]?.length ?? 0) + (args[end + 1]?.length ?? 0)
    }
    all.push(args.slice(start, end))
  }
  return all
}

function pairs<T>(flat: readonly T[]): [T, T][] {
  return Array.from({ length: flat.length / 2 }, (_, i) => [flat[2 * i] as T, flat[2 * i + 1] as T])
}

/** Fields have lifetimes from Redis 7.4 on: an earlier one does not know the question. */
async function fieldLifetimes(ask: Ask, key: Buffer, into: Buffer, fields: readonly Buffer[]): Promise<Contents> {
  const lines: Line[] = []
  for (const some of parts(fields)) {
    const times = await ask(['HPEXPIRETIME', key, 'FIELDS', String(some.length), ...some]).catch((error) => {
      if (/unknown command/i.test((error as Error).message)) return null
      throw error
    })
    if (times === null) break
    for (const [i, time] of (times as number[]).entries()) {
      if (time > 0) lines.push(['HPEXPIREAT', into, String(time), 'FIELDS', '1', some[i] as Buffer])
    }
  }
  return lines
}

/** A map that Redis answers as a list of names and values. */
const fieldsOf = (reply: Reply | undefined) =>
  Object.fromEntries(pairs(reply as Reply[]).map(([name, value]) => [String(name), value]))

const textOf = (reply: Reply | undefined) => String(reply ?? -1)

async function streamContents(ask: Ask, key: Buffer, into: Buffer): Promise<Contents> {
  const stream = fieldsOf(await ask(['XINFO', 'STREAM', key, 'FULL', 'COUNT', '0']))
  const entries = stream.entries as [Buffer, Buffer[]][]
  const ids = new Set(entries.map(([id]) => String(id)))
  const last = stream['last-generated-id'] as Buffer
  // Redis 7.0 knows what was deleted; an earlier one does not say.
  const added = stream['entries-added']
  const counts = added == null ? [] : ['ENTRIESADDED', textOf(added), 'MAXDELETEDID', stream['max-deleted-entry-id']]
  return [
    // A stream without entries begins with a group.
    ['XGROUP', 'CREATE', into, 'import', '0', 'MKSTREAM'],
    ['XGROUP', 'DESTROY', into, 'import'],
    ...entries.map(([id, fields]) => ['XADD', into, id, ...fields]),
    ['XSETID', into, last, ...(counts as Buffer[])],
    ...(stream.groups as Reply[]).flatMap((group) => groupContents(into, fieldsOf(group), ids)),
  ]
}

/** Entries that are pending and deleted cannot be claimed: nobody would get them. */
function groupContents(into: Buffer, group: { readonly [name: string]: Reply }, ids: ReadonlySet<string>): Contents {
  const name = group.name as Buffer
  const read = group['entries-read'] == null ? [] : ['ENTRIESREAD', textOf(group['entries-read'])]
  // Its name depends on the version.
  const all = (group.pel ?? group.pending) as [Buffer, Buffer, number, number][]
  const pending = all.filter(([id]) => ids.has(String(id)))
  const consumers = (group.consumers as Reply[]).map((consumer) => fieldsOf(consumer).name as Buffer)
  return [
    ['XGROUP', 'CREATE', into, name, group['last-delivered-id'] as Buffer, ...read],
    ...consumers.map((consumer) => ['XGROUP', 'CREATECONSUMER', into, name, consumer]),
    ...pending.map(([id, consumer, time, count]) => {
      const state = ['TIME', String(time), 'RETRYCOUNT', String(count), 'FORCE', 'JUSTID']
      return ['XCLAIM', into, name, consumer, '0', id, ...state]
    }),
  ]
}

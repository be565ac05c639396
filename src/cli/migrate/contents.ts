import { MAX_VALUE_BYTES } from '../../store/encoding/commands.ts'
import type { Ask } from './connection.ts'
import { batchesOf, type Item, Pager, type Pieces, pairs } from './pieces.ts'
import { readStream } from './streams.ts'

/** `wasShort` says that the key is probably a string of one piece, which saves a command. */
type Reader = (ask: Ask, key: Buffer, wasShort?: boolean) => Pieces

/** The reader for each reply of `TYPE`. Arrays and module types have none. A reader rejects on an error reply. */
export const READERS: ReadonlyMap<string, { read: Reader; lengthCommand: string }> = new Map([
  ['string', { read: readString, lengthCommand: 'STRLEN' }],
  ['list', { read: readList, lengthCommand: 'LLEN' }],
  ['set', { read: readSet, lengthCommand: 'SCARD' }],
  ['zset', { read: readSortedSet, lengthCommand: 'ZCARD' }],
  ['hash', { read: readHash, lengthCommand: 'HLEN' }],
  ['stream', { read: readStream, lengthCommand: 'XLEN' }],
])

/** The reply of `PTTL` and `HPEXPIRETIME` if there is no TTL. That for a missing key or field is negative, too. */
export const NO_TTL = -1

/** A long string is read in pieces of this size. Its digest depends on that, so all servers must use the same. */
export const STRING_PIECE_BYTES = 256 << 10
const ZEROS = Buffer.alloc(STRING_PIECE_BYTES)

async function* readString(ask: Ask, key: Buffer, wasShort = false): Pieces {
  const length = wasShort ? 0 : ((await ask(['STRLEN', key])) as number)
  if (length <= MAX_VALUE_BYTES) {
    const value = (await ask(['GET', key])) as Buffer | null
    if (value !== null && value.length > MAX_VALUE_BYTES) yield* readString(ask, key)
    else if (value !== null) yield [{ command: 'SET', args: [value] }]
    return
  }
  for (let start = 0; start < length; start += ZEROS.length) {
    const end = start + ZEROS.length
    const piece = (await ask(['GETRANGE', key, String(start), String(end - 1)])) as Buffer
    // A later piece pads the string with zeros.
    yield end < length && piece.equals(ZEROS) ? [] : [{ command: 'SETRANGE', args: [String(start), piece] }]
  }
}

async function* readList(ask: Ask, key: Buffer): Pieces {
  for await (const elements of byRank(ask, 'LRANGE', key)) {
    yield elements.map((element) => ({ command: 'RPUSH', args: [element] }))
  }
}

async function* readSet(ask: Ask, key: Buffer): Pieces {
  for await (const members of byCursor(ask, 'SSCAN', key)) {
    yield members.map((member) => ({ command: 'SADD', args: [member] }))
  }
}

async function* readSortedSet(ask: Ask, key: Buffer): Pieces {
  // Versions of Redis write the same number in different ways.
  const normalized = (score: Buffer) => String(Number(score)).replace('NaN', String(score))
  for await (const flat of byRank(ask, 'ZRANGE', key)) {
    yield pairs(flat).map(([member, score]) => ({ command: 'ZADD', args: [normalized(score), member] }))
  }
}

async function* readHash(ask: Ask, key: Buffer): Pieces {
  for await (const flat of byCursor(ask, 'HSCAN', key)) yield pairs(flat).map((args) => ({ command: 'HSET', args }))
}

async function* byRank(ask: Ask, command: 'LRANGE' | 'ZRANGE', key: Buffer): AsyncGenerator<Buffer[]> {
  const [options, width] = command === 'ZRANGE' ? [['WITHSCORES'], 2] : [[], 1]
  const pager = new Pager(ask)
  let start = 0
  const lineOf = (count: number) => [command, key, String(start), String(start + count - 1), ...options]
  while (true) {
    const { reply, count } = await pager.next<Buffer[]>(lineOf)
    yield reply
    if (reply.length < count * width) return
    start += count
  }
}

async function* byCursor(ask: Ask, command: 'SSCAN' | 'HSCAN', key: Buffer): AsyncGenerator<Buffer[]> {
  const pager = new Pager(ask)
  let cursor = '0'
  do {
    const { reply } = await pager.next<[Buffer, Buffer[]]>((count) => [command, key, cursor, 'COUNT', String(count)])
    cursor = String(reply[0])
    yield reply[1]
  } while (cursor !== '0')
}

/** Adds the expiry times to a piece of a hash, and drops the fields that have expired since it was read. */
export async function withFieldTtls(ask: Ask, key: Buffer, items: readonly Item[]): Promise<readonly Item[]> {
  const times: number[] = []
  try {
    for (const batch of batchesOf(items)) {
      const fields = batch.map(({ args }) => args[0] as Buffer)
      times.push(...((await ask(['HPEXPIRETIME', key, 'FIELDS', String(fields.length), ...fields])) as number[]))
    }
  } catch (error) {
    // Fields have no TTLs before Redis 7.4 and Valkey 9.
    if (/unknown command/i.test((error as Error).message)) return items
    throw error
  }
  return items.flatMap((item, i) => {
    const expiryMs = times[i] as number
    if (expiryMs === NO_TTL) return item
    return expiryMs > 0 ? { ...item, expiryMs } : []
  })
}

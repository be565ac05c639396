import type { Consistency } from '../../consensus/node/base/requests.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { utf8 } from '../../store/encoding/calls.ts'
import { type CommandResult, failureOf, readStat, readTransactionResult } from '../../store/encoding/command-results.ts'
import { sequenceCommand, statCommand } from '../../store/encoding/commands.ts'
import { dataCommand } from '../../store/encoding/data-command.ts'
import { pairsOf, ReplyReader } from '../../store/encoding/reply-reader.ts'
import { type KeyPage, MAX_PAGE_ELEMENTS } from '../../tools/dashboard/key-page.ts'
import { jsonOf } from './collection-routes.ts'
import { jsonBytes } from './json.ts'
import { type HttpCall, NO_KEY, read } from './key-routes.ts'
import { etagOf, fieldsOf, limitOf, malformed, parseConsistency } from './request.ts'

const DEFAULT_LIMIT = 100

/** A page has only as many elements as fit into this size on average, so that encoding it delays no other request. */
const PAGE_BYTES = 1 << 20

/** The most elements for `limit=all`. Encoding them delays the other requests of the replica. */
const ALL = 50_000

/** The parameters of `GET /browse/KEY?…`. */
interface BrowseRequest {
  readonly key: Uint8Array
  /** An index, a rank, a scan cursor or a stream ID. For every type, `0` is the start. */
  readonly cursor: string
  readonly limit: number
  readonly consistency: Consistency
}

/** A Redis command without its key. */
type RedisCall = readonly [name: string, ...args: (string | number)[]]

/** How to read one type. */
interface Pager {
  readonly lengthCommand: string
  command(request: BrowseRequest): RedisCall
  /** Converts the reply to {@link command}. `length` is that of the whole collection. */
  page(reply: unknown, request: BrowseRequest, length: number): { elements: object[]; next: string | null }
}

const PAGERS: Readonly<Record<Exclude<KeyPage['type'], 'string'>, Pager>> = {
  list: byRank('llen', ['lrange'], (value: Uint8Array, index) => ({ index, ...jsonBytes('value', value) })),
  zset: byRank('zcard', ['zrange', 'WITHSCORES'], ([member, score]: [Uint8Array, number]) => ({
    score: jsonOf(score),
    ...jsonBytes('member', member),
  })),
  hash: byScan('hlen', 'hscan', 'hgetall', fieldsJson),
  set: byScan('scard', 'sscan', 'smembers', (members) => members.map((member) => jsonBytes('member', member))),
  stream: {
    lengthCommand: 'xlen',
    // The additional entry is the start of the next page.
    command: ({ cursor, limit }) => ['xrange', cursor, '+', 'COUNT', limit + 1],
    page(entries: [Uint8Array, Uint8Array[]][], { limit }) {
      const elements = entries.map(([id, fields]) => ({ id: utf8(id), fields: fieldsJson(fields) }))
      return { elements: elements.slice(0, limit), next: elements[limit]?.id ?? null }
    },
  },
}

function byRank<T>(
  lengthCommand: string,
  [name, ...options]: RedisCall,
  json: (item: T, rank: number) => object,
): Pager {
  return {
    lengthCommand,
    command: ({ cursor, limit }) => [name, integerOf(cursor), integerOf(cursor) + limit - 1, ...options],
    page(items: T[], { cursor }, total) {
      const first = integerOf(cursor)
      const end = first + items.length
      return { elements: items.map((item, i) => json(item, first + i)), next: end < total ? String(end) : null }
    },
  }
}

/** A step of a scan has a maximum size, so `limit=all` uses the command `all`. */
function byScan(lengthCommand: string, name: string, all: string, json: (items: Uint8Array[]) => object[]): Pager {
  return {
    lengthCommand,
    command: ({ cursor, limit }) => (limit === ALL ? [all] : [name, integerOf(cursor), 'COUNT', limit]),
    page(reply, { limit }) {
      if (limit === ALL) return { elements: json(reply as Uint8Array[]), next: null }
      const [cursor, items] = reply as [Uint8Array, Uint8Array[]]
      const next = utf8(cursor)
      return { elements: json(items), next: next === '0' ? null : next }
    },
  }
}

function fieldsJson(flat: readonly Uint8Array[]): object[] {
  return pairsOf(flat).map(([field, value]) => ({ ...jsonBytes('field', field), ...jsonBytes('value', value) }))
}

const BAD_CURSOR = 'invalid cursor: must come from an earlier page of this key'

function integerOf(cursor: string): number {
  if (/^\d{1,15}$/.test(cursor)) return Number(cursor)
  throw malformed(BAD_CURSOR)
}

/** Responds with a {@link KeyPage}. Throws an `EpaxosError` with code `malformed` for an invalid query. */
export function browseKey(key: Uint8Array, call: HttpCall): void {
  const fields = fieldsOf(call.head.query, ['cursor', 'limit', 'consistency'])
  const { cursor = '0', limit = String(DEFAULT_LIMIT), consistency } = fields
  if (!/^\d{1,20}(-\d{1,20})?$/.test(cursor)) throw malformed(BAD_CURSOR)
  const request = {
    key,
    cursor,
    limit: limit === 'all' && cursor === '0' ? ALL : limitOf(limit, MAX_PAGE_ELEMENTS),
    consistency: parseConsistency(consistency),
  }
  pageOf(request, call).then(
    (page) => call.reply.json(page),
    (error: Error) => call.reply.refuse(error instanceof EpaxosError ? error.code : ErrorCode.resources, error.message),
  )
}

/** The first read finds the type and size of the key, which determine the command that reads the page. */
async function pageOf(request: BrowseRequest, call: HttpCall): Promise<object> {
  if (request.consistency === 'min') {
    // A sequence cannot be a `min` read, so a single command waits for the token, and the local state is read next.
    await new Promise((resolve) => read(statCommand(request.key, { time: false }), 'min', call, resolve))
    return await pageOf({ ...request, consistency: 'stale' }, call)
  }
  const first = await readKey(request, call)
  if (first === null) throw TOO_LARGE
  const { type, length, memoryBytes } = first.metadata
  if (type === 'string') return { ...first.metadata, elements: [], next: null }
  const pager = PAGERS[type]
  if (request.limit === ALL) {
    const found = length > ALL ? null : await readKey(request, call, pager.command(request))
    if (found === null || found.metadata.length > ALL) throw TOO_MANY
    if (found.metadata.type !== type) throw TYPE_CHANGED
    return { ...found.metadata, ...pager.page(replyOf(found.last), request, found.metadata.length) }
  }
  const fitting = Math.max(1, Math.floor((PAGE_BYTES * length) / memoryBytes))
  // Elements that are much larger than the average can still make the page too large.
  for (let limit = Math.min(request.limit, fitting); limit > 0; limit >>= 1) {
    const sized = { ...request, limit }
    const found = await readKey(request, call, pager.command(sized))
    if (found === null) continue
    const { metadata, last } = found
    if (metadata.type !== type) throw TYPE_CHANGED
    if (limit > 1 && (last as CommandResult).value.length > 2 * PAGE_BYTES) continue
    return { ...metadata, ...pager.page(replyOf(last), sized, metadata.length) }
  }
  throw TOO_LARGE
}

const TOO_LARGE = new EpaxosError(ErrorCode.tooLarge, 'page too large: even the smallest exceeds the command limits')
const TOO_MANY = new EpaxosError(ErrorCode.tooLarge, 'collection too large for limit=all: read it in pages')
const TYPE_CHANGED = new EpaxosError(ErrorCode.wrongType, 'the type of the key changed while it was read: retry')

/** Of the length commands, only the one for the type of the key succeeds. */
const METADATA = ['type', 'memory|usage', ...Object.values(PAGERS).map(({ lengthCommand }) => lengthCommand)]

/**
 * Atomically reads the metadata of the key, and runs `more`. Resolves with the metadata and the last result, or with
 * null if the read is too large. If the replica refuses it, the HTTP response has been sent and this never settles.
 */
async function readKey({ key, consistency }: BrowseRequest, call: HttpCall, ...more: RedisCall[]) {
  const command = sequenceCommand([
    // A stale read must also work without a quorum, when the agreed time is unknown.
    statCommand(key, { time: false }),
    ...METADATA.map((name) => dataCommand(name, [key])),
    ...more.map(([name, ...args]) => dataCommand(name, [key], args.map(String))),
  ])
  const bytes = await new Promise<Uint8Array | null>((resolve) => {
    const onTooLarge = () => resolve(null)
    read(command, consistency, call, (result) => resolve(Uint8Array.from(result)), onTooLarge)
  })
  if (bytes === null) return null
  const { outcome, results } = readTransactionResult(bytes)
  const failure = failureOf(outcome)
  if (failure !== null) throw failure
  return { metadata: metadataOf(results), last: results.at(-1) }
}

function metadataOf([first, ...results]: readonly CommandResult[]): Omit<KeyPage, 'elements' | 'next'> {
  const replyTo = (name: string) => replyOf(results[METADATA.indexOf(name)])
  const [stat, type] = [readStat(first as CommandResult), replyTo('type') as KeyPage['type'] | 'none']
  if (stat === null || type === 'none') throw NO_KEY
  return {
    type,
    ttlMs: stat.expiresAt === null ? null : (stat.remainingMs ?? 'unknown'),
    length: type === 'string' ? stat.length : (replyTo(PAGERS[type].lengthCommand) as number),
    memoryBytes: replyTo('memory|usage') as number,
    etag: etagOf(stat.tag),
  }
}

/** Decodes a RESP reply, and leaves its bulk strings as bytes. Throws a `CommandError` for an error reply. */
function replyOf(result: CommandResult | undefined): unknown {
  return new ReplyReader((result as CommandResult).value, (bulk) => bulk).next()
}

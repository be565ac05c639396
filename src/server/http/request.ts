import { isUtf8 } from 'node:buffer'
import type { IncomingMessage } from 'node:http'
import { MAX_AGE_MS } from '../../consensus/base/staleness.ts'
import { CONSISTENCIES, type Consistency } from '../../consensus/codec/client-messages.ts'
import type { GroupOptions } from '../../consensus/execution/groups.ts'
import { fromLatin1, latin1 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { KeyStat } from '../../store/encoding/command-results.ts'
import { type PortCondition, TAG_BYTES } from '../../store/encoding/commands.ts'
import { Role } from '../../store/encoding/roles.ts'
import type { SetOptions } from '../../store/encoding/string-commands.ts'

/** The total size limit for the headers of a request; beyond it, the response is 431. */
export const MAX_HEADER_BYTES = 16 << 10

/** More header lines than any client sends. */
export const MAX_HEADER_LINES = 100

/** Headers that add options to a command. They must not be repeated either. */
const OPTIONS: ReadonlySet<string> = new Set([
  'epaxos-acknowledged',
  'epaxos-max-age-ms',
  'epaxos-request',
  'epaxos-session',
  'epaxos-token',
  'if-match',
  'if-none-match',
  'last-event-id',
])

/** Headers that must not be repeated, because the request would be ambiguous. */
const ONCE: ReadonlySet<string> = new Set([
  'authorization',
  'content-length',
  'content-type',
  'expect',
  'host',
  'origin',
  'sec-websocket-key',
  'sec-websocket-version',
  'transfer-encoding',
  'upgrade',
])

const HOST = /^(?:\[[0-9a-fA-F:.]+\]|[\w.~!$&'()*+,;=%-]*)(?::\d*)?$/
const ABSOLUTE = /^https?:\/\/([^/?#]*)(.*)$/i

/** The validated request line and headers. */
export interface Head {
  /** In lower case. */
  readonly method: string
  /** The raw path: not percent-decoded, dot segments not resolved. */
  readonly path: string
  /** The raw query string, without the question mark. Only {@link fieldsOf} takes it apart. */
  readonly query: string
  readonly host: string
  readonly origin: string
  readonly hasBody: boolean
  /** Whether any header adds options to the command. */
  readonly hasOptions: boolean
  /** Empty if there is none. */
  header(name: string): string
}

/** A malformed request. Its connection is closed, because the bytes that follow cannot be interpreted. */
export class BadRequest extends EpaxosError {
  readonly status: number

  constructor(status: number, code: ErrorCode, message: string) {
    super(code, message)
    this.status = status
  }
}

/** Only {@link CLIENT_PATH} accepts WebSockets; after an upgrade request on another path, nothing more runs. */
export const NO_WEBSOCKET = bad('WebSocket upgrade is not supported on this path')

export const TOO_MANY_CONNECTIONS = new BadRequest(503, ErrorCode.busy, 'too many open connections')

export const CLIENT_PATH = '/client'

export const WEBSOCKET_ONLY = new BadRequest(
  426,
  ErrorCode.malformed,
  'this path requires a WebSocket upgrade: a proxy must forward the Upgrade and Connection headers',
)

/** Throws a {@link BadRequest}. */
export function readHead(request: IncomingMessage): Head {
  const { rawHeaders, headers, httpVersion } = request
  checkHeaderCount(request)
  if (httpVersion !== '1.1' && httpVersion !== '1.0') {
    throw new BadRequest(505, ErrorCode.malformed, 'unsupported HTTP version: must be HTTP/1.1 or HTTP/1.0')
  }
  const hasOptions = checkNames(rawHeaders)
  const header = (name: string) => {
    const value = headers[name]
    return typeof value === 'string' ? value : ''
  }
  const hasBody = checkFraming(request)
  const { authority, target } = partsOf(request.url ?? '')
  if (headers.host === undefined && httpVersion === '1.1') throw bad('missing Host header')
  const host = authority ?? headers.host ?? ''
  if (!HOST.test(host)) throw bad('invalid Host header')
  const mark = target.indexOf('?')
  return {
    method: request.method?.toLowerCase() ?? '',
    path: mark < 0 ? target : target.slice(0, mark),
    query: mark < 0 ? '' : target.slice(mark + 1),
    host,
    origin: headers.origin ?? '',
    hasBody,
    hasOptions,
    header,
  }
}

/** Throws a {@link BadRequest} for too many headers, of which the parser may have dropped some. */
export function checkHeaderCount({ rawHeaders }: IncomingMessage): void {
  if (rawHeaders.length <= 2 * MAX_HEADER_LINES) return
  throw new BadRequest(431, ErrorCode.tooLarge, `too many headers: must be at most ${MAX_HEADER_LINES}`)
}

/** Returns {@link Head.hasOptions}. */
function checkNames(rawHeaders: readonly string[]): boolean {
  const seen = new Set<string>()
  let hasOptions = false
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = (rawHeaders[i] as string).toLowerCase()
    const isOption = OPTIONS.has(name)
    if (!isOption && !ONCE.has(name)) continue
    if (seen.has(name)) throw bad(`duplicate header: ${name}`)
    seen.add(name)
    hasOptions ||= isOption
  }
  return hasOptions
}

/** Checks that the end of the request is unambiguous. Returns whether it has a body. */
function checkFraming({ headers, httpVersion }: IncomingMessage): boolean {
  const length = headers['content-length']
  const coding = headers['transfer-encoding']
  if (length !== undefined && !/^\d{1,15}$/.test(length))
    throw bad('invalid Content-Length: must be a non-negative integer')
  if (coding === undefined) return Number(length ?? 0) > 0
  if (length !== undefined) throw bad('Transfer-Encoding and Content-Length are mutually exclusive')
  if (coding.toLowerCase() !== 'chunked') throw bad('unsupported Transfer-Encoding: must be chunked')
  if (httpVersion !== '1.1') throw bad('Transfer-Encoding requires HTTP/1.1')
  return true
}

/** In the absolute form, which proxies use, the URL's authority overrides the Host header. */
function partsOf(url: string): { authority: string | null; target: string } {
  if (url.startsWith('/') || url === '*') return { authority: null, target: url }
  const [, authority, rest] = ABSOLUTE.exec(url) ?? []
  if (authority === undefined || rest === undefined)
    throw bad('invalid request target: must be a path or an absolute URL')
  return { authority, target: rest.startsWith('/') ? rest : `/${rest}` }
}

export function bad(message: string): BadRequest {
  return new BadRequest(400, ErrorCode.malformed, message)
}

/** The key size limit over HTTP; keys may be longer over WebSocket. */
export const MAX_HTTP_KEY_BYTES = 512

/** The paths without parameters, such as `/status`. */
const NAMES = [
  'events',
  'keys',
  'timers',
  'watch',
  'transaction',
  'members',
  'users',
  'status',
  'metrics',
  'backup',
  'livez',
  'readyz',
] as const

const COLLECTION = /^\/(list|hash|set|sorted-set|stream)\/(.*)$/

/** `GET /list/KEY`, or `POST /list/KEY/METHOD`. */
export interface CollectionTarget {
  readonly name: 'collection'
  readonly type: 'list' | 'hash' | 'set' | 'sorted-set' | 'stream'
  readonly key: Uint8Array
  /** Null for a request that reads the contents. */
  readonly method: string | null
}

/** What a path names; `key` holds all bytes that follow `/kv/` or `/browse/`, percent-decoded. */
export type RouteTarget =
  | { readonly name: 'value' | 'increment' | 'browse'; readonly key: Uint8Array }
  | CollectionTarget
  | { readonly name: 'user'; readonly user: string }
  | { readonly name: 'timer'; readonly timer: string }
  /** `command` is the name of a JSON command. */
  | { readonly name: 'call'; readonly command: string }
  /** `instance` is what follows `/instances/`; empty for a query by key. */
  | { readonly name: 'instances'; readonly instance: string }
  | { readonly name: 'page' | (typeof NAMES)[number] }

interface Rules {
  /** The allowed methods, in lower case. HEAD is handled like GET, without the body. */
  readonly methods: readonly string[]
  /**
   * The role required for all keys; `POST /members` requires admin instead. Null if commands are authorized per key, or
   * if the path reveals nothing.
   */
  readonly role: Role | null
  /** Whether the path requires the key-value store, because another state machine would misinterpret its commands. */
  readonly isOfStore?: true
}

const READ = ['get', 'head']

/** The rules for each target. */
export const RULES: Readonly<Record<RouteTarget['name'], Rules>> = {
  value: { methods: [...READ, 'put', 'delete'], role: null, isOfStore: true },
  increment: { methods: ['post'], role: null, isOfStore: true },
  collection: { methods: [...READ, 'post'], role: null, isOfStore: true },
  browse: { methods: READ, role: null, isOfStore: true },
  keys: { methods: READ, role: null, isOfStore: true },
  watch: { methods: ['get'], role: null },
  transaction: { methods: ['post'], role: null, isOfStore: true },
  call: { methods: ['post'], role: null, isOfStore: true },
  timers: { methods: READ, role: null, isOfStore: true },
  timer: { methods: ['post', 'delete'], role: null, isOfStore: true },
  members: { methods: [...READ, 'post'], role: Role.read },
  page: { methods: READ, role: null },
  events: { methods: ['get'], role: Role.read },
  instances: { methods: READ, role: Role.read },
  users: { methods: READ, role: null, isOfStore: true },
  user: { methods: ['put', 'delete'], role: null, isOfStore: true },
  status: { methods: READ, role: Role.read },
  metrics: { methods: READ, role: Role.read },
  backup: { methods: ['get'], role: Role.admin },
  livez: { methods: READ, role: null },
  readyz: { methods: READ, role: null },
}

const KV = '/kv/'
const INCREMENT = '/increment'
const BROWSE = '/browse/'
const CALL = '/call/'
const TIMERS = '/timers/'
const RETRY = '/retry'
const USERS = '/users/'
const INSTANCES = '/instances/'

/**
 * Resolves a request target. Slashes, `.` and `..` are part of the key. A POST increments the key before its last
 * `/increment`; any other method uses everything as the key. Throws an `EpaxosError` with code `not_found`, `malformed`
 * or `too_large`.
 *
 * @param method in lower case
 */
export function targetOf(method: string, path: string): RouteTarget {
  if (path.startsWith(KV)) return keyTarget(method, path.slice(KV.length))
  if (path.startsWith(BROWSE)) return { name: 'browse', key: decodeKey(path.slice(BROWSE.length)) }
  if (path === '/') return { name: 'page' }
  if (path === '/instances') return { name: 'instances', instance: '' }
  if (path.startsWith(INSTANCES)) return { name: 'instances', instance: path.slice(INSTANCES.length) }
  if (path.startsWith(USERS)) {
    return { name: 'user', user: String.fromCharCode(...decodeKey(path.slice(USERS.length))) }
  }
  if (path.startsWith(CALL)) {
    return { name: 'call', command: Buffer.from(decodeKey(path.slice(CALL.length))).toString() }
  }
  if (path.startsWith(TIMERS) && (method !== 'post' || path.endsWith(RETRY))) {
    const name = decodeKey(path.slice(TIMERS.length, method === 'post' ? -RETRY.length : undefined))
    if (!isUtf8(name)) throw malformed('invalid timer name: must be UTF-8')
    return { name: 'timer', timer: Buffer.from(name).toString() }
  }
  const [, type, rest] = COLLECTION.exec(path) ?? []
  if (rest !== undefined) return collectionTarget(method, type as CollectionTarget['type'], rest)
  const name = NAMES.find((known) => path === `/${known}`)
  if (name !== undefined) return { name }
  throw new EpaxosError(ErrorCode.notFound, 'path not found')
}

function keyTarget(method: string, rest: string): RouteTarget {
  const increments = method === 'post' && rest.endsWith(INCREMENT)
  return increments
    ? { name: 'increment', key: decodeKey(rest.slice(0, -INCREMENT.length)) }
    : { name: 'value', key: decodeKey(rest) }
}

/** In a POST, the last path segment names a method of the collection. */
function collectionTarget(method: string, type: CollectionTarget['type'], rest: string): CollectionTarget {
  if (method !== 'post') return { name: 'collection', type, key: decodeKey(rest), method: null }
  const slash = rest.includes('/') ? rest.lastIndexOf('/') : rest.length
  return { name: 'collection', type, key: decodeKey(rest.slice(0, slash)), method: rest.slice(slash + 1) }
}

function decodeKey(segment: string): Uint8Array {
  return checkedKey(decodeBytes(segment))
}

export function checkedKey(key: Uint8Array): Uint8Array {
  if (key.length === 0) throw malformed('key must not be empty')
  if (key.length <= MAX_HTTP_KEY_BYTES) return key
  throw new EpaxosError(
    ErrorCode.tooLarge,
    `key too long: must be at most ${MAX_HTTP_KEY_BYTES} bytes over HTTP, got ${key.length}`,
  )
}

/** Percent-decodes text to bytes. Throws an `EpaxosError` with code `malformed`. */
function decodeBytes(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length)
  let length = 0
  for (let i = 0; i < text.length; i++) {
    const character = text.charCodeAt(i)
    if (character <= 0x20 || character >= 0x7f) throw malformed('invalid key or parameter: must be percent-encoded')
    if (character !== 0x25) {
      bytes[length++] = character
      continue
    }
    const code = text.slice(i + 1, i + 3)
    if (!/^[0-9a-fA-F]{2}$/.test(code))
      throw malformed('invalid percent-encoding: % must be followed by two hexadecimal digits')
    bytes[length++] = Number.parseInt(code, 16)
    i += 2
  }
  return bytes.subarray(0, length)
}

/** The consistency that a query requests. Throws `malformed` for any query that requests something else. */
export function consistencyOf(query: string): Consistency {
  return query === '' ? 'linearizable' : parseConsistency(fieldsOf(query, ['consistency']).consistency)
}

/** Parses the `consistency` parameter. Throws `malformed`. */
export function parseConsistency(text = 'linearizable'): Consistency {
  const consistency = CONSISTENCIES.find((name) => name === text)
  if (consistency !== undefined) return consistency
  throw malformed(`invalid consistency: must be one of ${CONSISTENCIES.join(', ')}`)
}

/** Parses the header `Epaxos-Max-Age-Ms`; 0 if it is absent. Throws `malformed`. */
export function maxAgeOf(text: string): number {
  if (/^\d{0,8}$/.test(text) && Number(text) <= MAX_AGE_MS) return Number(text)
  throw malformed(`invalid Epaxos-Max-Age-Ms: must be an integer from 0 to ${MAX_AGE_MS}`)
}

/** Seconds with up to three decimal places. */
const SECONDS = /^\d{1,12}(\.\d{1,3})?$/

/** A proxy that compresses responses marks their ETags as weak with `W/`; they still identify the same values. */
const WEAK = /^W\//

const TAG = new RegExp(`^"([0-9a-f]{${2 * TAG_BYTES}})"$`)

/** Throws `malformed` if a write has a query that is only valid for reads. */
export function checkNoRead(query: string): void {
  const consistency = consistencyOf(query)
  if (consistency !== 'linearizable') throw malformed(`consistency=${consistency} is only valid for reads`)
}

/** The TTL that the query of `PUT /kv/KEY` asks for: `ttl=SECONDS`, `ttl=keep`, or none. Throws `malformed`. */
export function ttlOf(query: string): SetOptions {
  if (query === '') return {}
  const { ttl: seconds, consistency } = fieldsOf(query, ['ttl', 'consistency'])
  if (seconds === undefined) {
    checkNoRead(query)
    return {}
  }
  if (consistency !== undefined) throw malformed('invalid query for PUT: ttl excludes consistency')
  if (seconds === 'keep') return { ttl: 'keep' }
  const ms = SECONDS.test(seconds) ? Math.round(Number(seconds) * 1000) : 0
  if (ms >= 1) return { ttl: { inMs: ms } }
  throw malformed('invalid ttl: must be keep, or 0.001 to 999999999999 seconds with at most three decimals')
}

/** The response headers for a key: its ETag and, if it expires, its remaining TTL in seconds or `unknown`. */
export function headersOf({ tag, expiresAt, remainingMs }: KeyStat): Record<string, string> {
  if (expiresAt === null) return { ETag: etagOf(tag) }
  return { ETag: etagOf(tag), 'Epaxos-Ttl': remainingMs === null ? 'unknown' : (remainingMs / 1000).toFixed(3) }
}

/** Whether the `If-None-Match` of a GET names this ETag. */
export function matchesEtag(header: string, etag: string | undefined): boolean {
  return header.replace(WEAK, '') === etag
}

export function etagOf(tag: Uint8Array): string {
  return `"${Buffer.from(tag).toString('hex')}"`
}

/**
 * The precondition of a write: `If-Match` with the ETag of a GET, `If-Match: *` (the key exists), or `If-None-Match: *`
 * (the key does not exist). Null for none. Throws `malformed` for anything else.
 */
export function conditionOf(header: (name: string) => string, key: Uint8Array): PortCondition | null {
  const [match, noneMatch] = [header('if-match'), header('if-none-match')]
  if (match === '' && noneMatch === '') return null
  if (match === '' && noneMatch === '*') return { key, absent: true }
  if (match === '*' && noneMatch === '') return { key, present: true }
  const tag = TAG.exec(match.replace(WEAK, ''))?.[1]
  if (tag !== undefined && noneMatch === '') return { key, unchanged: Buffer.from(tag, 'hex') }
  throw malformed('invalid precondition: must be exactly one of If-Match: ETAG, If-Match: *, or If-None-Match: *')
}

/**
 * Decodes the parameters of a query string, to one character per byte. As in a form, `+` is a space and `%2B` a plus.
 * Throws `malformed` for an unknown or duplicate parameter, and for invalid percent-encoding.
 */
export function fieldsOf<Name extends string>(query: string, names: readonly Name[]): { [name in Name]?: string } {
  const fields: { [name in Name]?: string } = {}
  for (const part of query === '' ? [] : query.split('&')) {
    const decoded = latin1(decodeBytes(part.replaceAll('+', '%20')))
    const name = names.find((known) => decoded.startsWith(`${known}=`))
    if (name === undefined)
      throw malformed(
        `invalid query parameter: must be NAME=VALUE, where NAME is one of ${names.join(', ')}${headerHint(decoded)}`,
      )
    if (fields[name] !== undefined) throw malformed(`duplicate query parameter: ${name}`)
    fields[name] = decoded.slice(name.length + 1)
  }
  return fields
}

/** Names the header that a query parameter such as `maxAgeMs=500` was meant to be; empty if there is none. */
function headerHint(parameter: string): string {
  const letters = (text: string) => text.toLowerCase().replaceAll(/^epaxos|[-_]|=.*/gs, '')
  const name = letters(parameter)
  const header = [...OPTIONS].find((one) => name.length >= 5 && letters(one).startsWith(name))
  return header === undefined ? '' : `; send it as the header ${header.replaceAll(/\b\w/g, (one) => one.toUpperCase())}`
}

/** Parses the `limit` parameter of a paged request. Throws `malformed`. */
export function limitOf(text: string, max: number): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= max) return Number(text)
  throw malformed(`invalid limit: must be an integer from 1 to ${max}`)
}

/** The bytes of a parameter from {@link fieldsOf} that is a key, or a part of one. Throws `too_large`. */
export function keyPart(name: string, text: string): Uint8Array {
  const bytes = fromLatin1(text)
  if (bytes.length <= MAX_HTTP_KEY_BYTES) return bytes
  throw new EpaxosError(
    ErrorCode.tooLarge,
    `${name} too long: must be at most ${MAX_HTTP_KEY_BYTES} bytes over HTTP, got ${bytes.length}`,
  )
}

const SESSION = /^[\x21-\x7e]{1,64}$/
const NUMBER = /^(0|[1-9]\d{0,15})$/

/**
 * The session and request number of a write; undefined if it has none. Throws an `EpaxosError` with code `malformed`
 * for headers that do not belong together.
 */
export function sessionOf(header: (name: string) => string): GroupOptions | undefined {
  const session = header('epaxos-session')
  const request = header('epaxos-request')
  const acknowledgement = header('epaxos-acknowledged')
  if (session === '') {
    if (request === '' && acknowledgement === '') return undefined
    throw malformed('Epaxos-Request and Epaxos-Acknowledged require Epaxos-Session')
  }
  if (!SESSION.test(session)) throw malformed('invalid Epaxos-Session: must be 1 to 64 visible ASCII characters')
  const first = parseInteger('Epaxos-Request', request)
  const acknowledged = acknowledgement === '' ? 0 : parseInteger('Epaxos-Acknowledged', acknowledgement)
  if (first < 1) throw malformed('invalid Epaxos-Request: must be 1 or more')
  if (acknowledged >= first) throw malformed('invalid Epaxos-Acknowledged: must be less than Epaxos-Request')
  return { session, first, acknowledged }
}

function parseInteger(name: string, text: string): number {
  const number = NUMBER.test(text) ? Number(text) : Number.NaN
  if (!(number < Number.MAX_SAFE_INTEGER)) throw malformed(`invalid ${name}: must be a non-negative integer below 2^53`)
  return number
}

export function malformed(message: string): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, message)
}

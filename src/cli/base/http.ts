import { once } from 'node:events'
import { type ClientRequest, request as httpRequest, type IncomingMessage } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { shown, shownAddress } from '../../consensus/base/input.ts'
import { MAX_AGE_MS } from '../../consensus/base/staleness.ts'
import { readPem } from '../../consensus/tls/certificate.ts'
import { checkServerIdentity } from '../../consensus/tls/host-check.ts'
import { CommandError, ErrorCode, reasonOf } from '../../core/base/errors.ts'
import { CommandExit, commandExit, ERROR_MAPPINGS } from '../../server/outcomes.ts'
import { printed } from './output.ts'
import { printError } from './print-error.ts'
import {
  configurationError,
  defined,
  integer,
  type ParsedInput,
  readSecret,
  type Settings,
  secretFlags,
  text,
  tlsFlags,
  urls,
} from './settings.ts'

/** The replica to send requests to, and how to connect to it. */
export interface Target {
  /** `http://HOST:PORT`. After a failover, it is the replica that was used last. */
  url: string
  /** All replicas that may serve a request, in order of preference. Default: only `url`. */
  urls?: readonly string[]
  /** The shared secret, or `USER:PASSWORD`. */
  readonly secret?: string
  /** CA certificate for https, in PEM. Defaults to the system's CAs. */
  readonly ca?: string
  readonly timeoutMs: number
  /** The bound on the age of reads, in ms. By default they are linearizable. */
  readonly maxAgeMs?: number
}

/** An HTTP response from a replica or from a proxy. */
export type HttpResponse = ReturnType<typeof parseResponse>

/** A timeout policy: rejects with the reason when the request should be abandoned, or when the signal is aborted. */
type TimeoutPolicy = (target: Target, finished: AbortSignal) => Promise<never>

/** During a long request, liveness is probed at this interval. One failed probe is tolerated. */
const PROBE_INTERVAL_MS = 2000
const MAX_FAILED_PROBES = 2

/** Among several replicas, each has this long to respond before the next one is probed too. */
const HEAD_START_MS = 500

/** Statuses that a proxy returns when it cannot reach the replica. */
const GONE: ReadonlySet<number> = new Set([502, 503, 504])

/** TCP keep-alive stops middleboxes from dropping an idle connection, and detects a dead machine. */
const KEEP_ALIVE_MS = 10_000

const fixedTimeout: TimeoutPolicy = async ({ timeoutMs }, finished) => {
  await pause(timeoutMs, undefined, { signal: finished })
  throw new Error(`no response within ${timeoutMs} ms`)
}

/** Timeout policy for long requests: waits as long as the replica responds to liveness probes. */
export const whileAlive: TimeoutPolicy = async (target, finished) => {
  for (let failed = 0; ;) {
    await pause(PROBE_INTERVAL_MS, undefined, { signal: finished })
    try {
      await probe(target, finished)
      failed = 0
    } catch (error) {
      if (++failed === MAX_FAILED_PROBES) throw error
    }
  }
}

/** Rejects unless the replica shows that it is alive before the timeout, and before the signal is aborted. */
async function probe(target: Target, signal: AbortSignal): Promise<void> {
  const shortly: TimeoutPolicy = (target, responded) => fixedTimeout(target, AbortSignal.any([signal, responded]))
  const { status, message, isRefusal } = await askOne(target, 'GET', '/livez', '', shortly)
  // Any other status shows that the replica is reachable. A busy replica refuses the probe, but is alive.
  if (GONE.has(status) && !isRefusal) throw new Error(`${target.url}: ${message}`)
}

/** Resolves with the first of the URLs that responds to a probe. Rejects with an `AggregateError`. */
async function firstAlive(target: Target, urls: readonly string[]): Promise<string> {
  const found = new AbortController()
  const probes = urls.map(async (url, i) => {
    await pause(i * HEAD_START_MS, undefined, { signal: found.signal })
    await probe({ ...target, url }, found.signal)
    return url
  })
  return await Promise.any(probes).finally(() => found.abort())
}

/**
 * Tries each replica at most once, until `attempt` resolves. A write goes to another one only if it was certainly not
 * applied, so each is probed first: at one that hangs, the outcome would be unknown. Rejects with a `CommandError`.
 */
async function failOver<T>(target: Target, writes: boolean, attempt: (one: Target) => Promise<T>): Promise<T> {
  const left = new Set([target.url, ...(target.urls ?? [])])
  if (left.size === 1) return await attempt(target)
  const failures: Error[] = []
  while (left.size > 0) {
    try {
      target.url = await firstAlive(target, [...left])
      left.delete(target.url)
      return await attempt({ ...target })
    } catch (error) {
      if (error instanceof AggregateError) left.clear()
      else if (!(error instanceof CommandError) || (writes && error.outcome !== 'refused')) throw error
      failures.push(...(error instanceof AggregateError ? error.errors : [error]))
    }
  }
  throw new CommandError(ErrorCode.unreachable, 'refused', failures.map(({ message }) => message).join('; '))
}

/** Destroys the request when the timeout policy rejects. Returns a function that cancels the timeout. */
function limited(request: ClientRequest, target: Target, timeoutPolicy: TimeoutPolicy): () => void {
  const finished = new AbortController()
  // Once the response has started, the reader sees an error only if the response itself is destroyed.
  let open: ClientRequest | IncomingMessage = request
  request.once('response', (response) => (open = response))
  timeoutPolicy(target, finished.signal).catch((why) => finished.signal.aborted || open.destroy(why))
  return () => finished.abort()
}

/**
 * Sends an HTTP request on a new connection, and fails over if the target has several URLs. Resolves with the response,
 * whatever its status. Rejects with a `CommandError`: `refused` if the request was certainly not applied, `unknown`
 * otherwise.
 */
export function ask(
  target: Target,
  method: string,
  path: string,
  body: string | Uint8Array = '',
  timeoutPolicy = fixedTimeout,
): Promise<HttpResponse> {
  const writes = method !== 'GET'
  return failOver(target, writes, async (one) => {
    const response = await askOne(one, method, path, body, timeoutPolicy)
    const { status, isRefusal, code, message } = response
    // `unreachable` is about a new member, not about this replica.
    const isUnavailable = writes ? isRefusal && status === 503 && code !== ErrorCode.unreachable : GONE.has(status)
    if (!isUnavailable || (target.urls?.length ?? 1) === 1) return response
    throw new CommandError(ErrorCode.notReady, 'refused', `${one.url}: ${message}`)
  })
}

async function askOne(
  target: Target,
  method: string,
  path: string,
  body: string | Uint8Array,
  timeoutPolicy: TimeoutPolicy,
): Promise<HttpResponse> {
  const request = await requestTo(target, method, path, Buffer.byteLength(body))
  const connected = connectionOf(target, request)
  const stop = limited(request, target, timeoutPolicy)
  try {
    const response = await sendAndWait(request, body)
    return parseResponse(response.statusCode as number, await buffer(response))
  } catch (error) {
    const message = reasonOf(error as Error)
    if (connected()) throw new CommandError(ErrorCode.timeout, 'unknown', `${target.url} did not respond: ${message}`)
    throw new CommandError(ErrorCode.unreachable, 'refused', `${target.url} cannot be reached: ${message}`)
  } finally {
    stop()
  }
}

interface StreamOptions {
  readonly timeoutPolicy?: TimeoutPolicy
  readonly stallMs?: number
  readonly signal?: AbortSignal
}

type Body = AsyncGenerator<{ readonly bytes: Uint8Array; readonly ofBytes: number }, void, undefined>

/**
 * Streams the response body of a GET, and fails over until its first bytes arrive. Throws a `CommandError` if the
 * replica refuses the request, stalls, or sends an incomplete body.
 */
export async function* bodyOf(target: Target, path: string, options: StreamOptions = {}): Body {
  const { first, rest } = await failOver(target, false, async (one) => {
    options.signal?.throwIfAborted()
    const rest = bodyOfOne(one, path, options)
    return { first: await rest.next(), rest }
  })
  try {
    if (!first.done) yield first.value
    yield* rest
  } finally {
    await rest.return()
  }
}

async function* bodyOfOne(target: Target, path: string, options: StreamOptions): Body {
  const { timeoutPolicy = fixedTimeout, stallMs, signal } = options
  const request = await requestTo(target, 'GET', path, 0, signal)
  const stopWaiting = limited(request, target, timeoutPolicy)
  try {
    const response = await sendAndWait(request)
    const { statusCode = 0, headers } = response
    if (statusCode !== 200) throw new Error(parseResponse(statusCode, await buffer(response)).message)
    stopWaiting()
    const stalled = () => response.destroy(new Error(`no data received for ${stallMs} ms`))
    if (stallMs !== undefined) request.setTimeout(stallMs, stalled)
    for await (const bytes of response as AsyncIterable<Uint8Array>) {
      yield { bytes, ofBytes: Number(headers['content-length']) }
    }
  } catch (error) {
    throw new CommandError(ErrorCode.unreachable, 'refused', `${target.url}: ${reasonOf(error as Error)}`)
  } finally {
    stopWaiting()
    request.destroy()
  }
}

async function sendAndWait(request: ClientRequest, body: string | Uint8Array = ''): Promise<IncomingMessage> {
  // Not a string: Node.js would write the headers in its encoding, too.
  const [response] = await once(request.end(typeof body === 'string' ? Buffer.from(body) : body), 'response')
  return response
}

/** Creates a request whose body has not been sent yet. */
async function requestTo(
  target: Target,
  method: string,
  path: string,
  length: number,
  signal?: AbortSignal,
): Promise<ClientRequest> {
  const { protocol, hostname, port } = new URL(target.url)
  // Loaded lazily: importing it takes longer than a plain HTTP request.
  const send = protocol === 'https:' ? (await import('node:https')).request : httpRequest
  const request = send({
    host: hostname.replace(/^\[|\]$/g, ''),
    port,
    method,
    // The path bypasses URL, which would normalize `/kv/..`.
    path,
    agent: false,
    checkServerIdentity,
    ...defined({ ca: target.ca, signal }),
    headers: {
      'content-length': length,
      ...defined({ 'epaxos-max-age-ms': target.maxAgeMs }),
      // Each character of a header is written as one byte.
      ...(target.secret !== undefined && { authorization: `Bearer ${Buffer.from(target.secret).toString('latin1')}` }),
    },
  })
  // An abandoned request emits another error after its caller has stopped listening.
  request.on('error', () => {}).on('socket', (socket) => socket.setKeepAlive(true, KEEP_ALIVE_MS))
  return request
}

/** Returns a function that reports whether the request has connected. */
function connectionOf(target: Target, request: ClientRequest): () => boolean {
  let connected = false
  const event = target.url.startsWith('https:') ? 'secureConnect' : 'connect'
  request.on('socket', (socket) => socket.once(event, () => (connected = true)))
  return () => connected
}

/** Parses a JSON response. Throws a `CommandError` (`unknown`) if it is not JSON, so not from a replica. */
export function jsonOf(target: Target, { body }: HttpResponse): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(body))
  } catch {
    throw new CommandError(ErrorCode.malformed, 'unknown', `${target.url} returned a response that is not JSON`)
  }
}

function parseResponse(status: number, body: Uint8Array) {
  const error = errorIn(body)
  /** Whether a replica reported this error. A proxy may also respond, with any status. */
  const isRefusal = error?.thrown === true || Object.hasOwn(ERROR_MAPPINGS, error?.code ?? '')
  const text = error === null ? `HTTP status ${status}` : `${error.message} (${error.code})`
  /** The human-readable error message. */
  const message = isRefusal ? text : `${text}: the response is not from a replica's client port`
  return { status, body, isRefusal, code: error?.code, message }
}

interface ReportedError {
  readonly code: string
  readonly message: string
  /** True if the function of a JSON command failed. The code may then be any string. */
  readonly thrown?: boolean
}

/** Errors are JSON, `{"error": {"code", "message"}}`; null if it is something else. */
function errorIn(body: Uint8Array): ReportedError | null {
  try {
    return JSON.parse(new TextDecoder().decode(body)).error ?? null
  } catch {
    return null
  }
}

/** The path of a key under a route. Throws an `EpaxosError` with code `configuration` if the key is empty. */
export function keyPath(route: 'kv' | 'browse', key = ''): string {
  if (key === '') throw configurationError('invalid KEY: must not be empty')
  return `/${route}/${encodeURIComponent(key)}`
}

const DEFAULT_HOST = '127.0.0.1:7001'

/** The flags of every command that sends HTTP requests to a replica. */
export const clientFlags = {
  url: urls(`URLs of replicas, tried in order (default http://${DEFAULT_HOST}, with --tls-ca https://)`),
  ...secretFlags,
  user: text('NAME', 'user name; the secret is the password'),
  tlsCa: tlsFlags.tlsCa,
  timeoutMs: integer('MS', 'response timeout', [1, 3_600_000], 10_000),
} as const

/** The flags of the commands that may only read. */
export const readFlags = {
  ...clientFlags,
  maxAgeMs: integer('MS', 'read locally if the replica is at most this far behind', [0, MAX_AGE_MS]),
} as const

/**
 * Resolves the settings into a {@link Target}. Throws an `EpaxosError` with code `configuration`. `password` is the
 * secret without the user, since its file may be a pipe, which can be read only once.
 */
export function targetOf(
  given: Pick<ParsedInput<typeof clientFlags>, 'settings' | 'origins'>,
): Target & { urls: string[]; password: string | undefined } {
  const { tlsCa, user, timeoutMs } = given.settings
  const { maxAgeMs } = given.settings as Partial<Settings<typeof readFlags>>
  // The list may have been split within a password, so a login is refused before any other part is shown.
  for (const text of given.settings.url) if (text.includes('@')) httpUrl(text)
  const [url = `${tlsCa === undefined ? 'http' : 'https'}://${DEFAULT_HOST}`, ...others] =
    given.settings.url.map(httpUrl)
  const urls = [url, ...others]
  const known = readSecret(given)
  if (user !== undefined && known === undefined)
    throw configurationError('--user needs a password: --secret-file, EPAXOS_SECRET')
  const secret = user === undefined ? known : `${user}:${known}`
  return { url, urls, timeoutMs, password: known, ...defined({ secret, maxAgeMs }), ...caFor(urls, tlsCa) }
}

function httpUrl(text: string): string {
  if (/^https?:\/\/[^/?#@,\\\s]+\/?$/i.test(text) && URL.canParse(text)) return new URL(text).origin
  const ofList = text.includes(',') ? '; each URL of a list needs its scheme' : ''
  const remedy = text.includes('@') ? '; pass a login with --user, and --secret-file or EPAXOS_SECRET' : ofList
  throw configurationError(`invalid URL: must be http://HOST:PORT, got ${shownAddress(text)}${remedy}`)
}

/**
 * Reads the CA certificate for a {@link Target}. Throws an `EpaxosError` with code `configuration`, also if a URL is
 * not https: a user who configures a CA does not want the secret sent in plaintext.
 */
export function caFor(urls: readonly string[], file: string | undefined): { readonly ca?: string } {
  if (file === undefined) return {}
  const plain = urls.find((url) => !url.startsWith('https:'))
  if (plain !== undefined)
    throw configurationError(`with --tls-ca (EPAXOS_TLS_CA) the URL must be https://…, got ${shown(plain)}`)
  return { ca: readPem(file, 'CA certificate') }
}

/**
 * Reports an unsuccessful response and returns the exit code. Only a replica's own error proves that a write was not
 * applied: a proxy may have forwarded the request before it responded.
 */
export function refused(name: string, { status, message, isRefusal }: HttpResponse, writes: boolean): number {
  printError(`${name}: ${message}`)
  if (isRefusal) return commandExit(status)
  return writes ? CommandExit.unknown : CommandExit.refused
}

/** The method, path, body and timeout policy of a request. */
type RequestSpec = readonly [method: 'GET' | 'POST', path: string, body?: string, timeoutPolicy?: TimeoutPolicy]

interface ClientSettings extends Pick<ParsedInput<typeof clientFlags>, 'origins'> {
  readonly settings: ParsedInput<typeof clientFlags>['settings'] & { readonly json?: boolean }
}

/**
 * Sends a request and prints the response, as JSON or formatted by `textOf`. Resolves with the exit code. Rejects with
 * an `EpaxosError` with code `configuration` if a setting is invalid.
 */
export function requestAndPrint<T>(
  name: string,
  { settings, origins }: ClientSettings,
  [method, path, body, timeoutPolicy]: RequestSpec,
  textOf: (response: T) => string,
): Promise<number> {
  const target = targetOf({ settings, origins })
  const writes = method !== 'GET'
  return reported(writes, async () => {
    const response = await ask(target, method, path, body, timeoutPolicy)
    if (response.status !== 200) return refused(name, response, writes)
    printed(settings, jsonOf(target, response) as T, textOf)
    return CommandExit.done
  })
}

/** Resolves with the exit code of `work`. A `CommandError` is reported and mapped to an exit code. */
export async function reported(writes: boolean, work: () => Promise<number>): Promise<number> {
  try {
    return await work()
  } catch (error) {
    if (!(error instanceof CommandError)) throw error
    printError(error.message)
    return writes && error.outcome === 'unknown' ? CommandExit.unknown : CommandExit.refused
  }
}

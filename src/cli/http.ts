import { once } from 'node:events'
import { type ClientRequest, request as httpRequest, type IncomingMessage } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { CommandError, ErrorCode, reasonOf } from '../consensus/errors.ts'
import { readPem } from '../consensus/tls/certificate.ts'
import { CommandExit, commandExit, ERROR_MAPPINGS } from '../server/outcomes.ts'
import { complain } from './complain.ts'
import { printed } from './output.ts'
import { defined, type Given, integer, readSecret, secretFlags, text, tlsFlags, wrong } from './settings.ts'

/** The replica to send requests to, and how to connect to it. */
export interface Target {
  /** `http://HOST:PORT`. */
  readonly url: string
  /** The shared secret, or `USER:PASSWORD`. */
  readonly secret?: string
  /** CA certificate for https, in PEM. Defaults to the system's CAs. */
  readonly ca?: string
  readonly timeoutMs: number
}

/** An HTTP response from a replica or from a proxy. */
export type Answer = ReturnType<typeof answerIn>

/** A timeout policy: rejects with the reason when the request should be abandoned, or when the signal is aborted. */
type Patience = (target: Target, over: AbortSignal) => Promise<never>

/** During a long request, liveness is probed at this interval. One failed probe is tolerated. */
const LIFE_MS = 2000
const LOOKS = 2

/** Statuses that a proxy returns when it cannot reach the replica. */
const GONE: ReadonlySet<number> = new Set([502, 503, 504])

/** TCP keep-alive stops middleboxes from dropping an idle connection, and detects a dead machine. */
const KEEP_ALIVE_MS = 10_000

const forTheTimeout: Patience = async ({ timeoutMs }, over) => {
  await pause(timeoutMs, undefined, { signal: over })
  throw new Error(`no response within ${timeoutMs} ms`)
}

/** Timeout policy for long requests: waits as long as the replica responds to liveness probes. */
export const whileItLives: Patience = async (target, over) => {
  const shortly: Patience = (target, answered) => forTheTimeout(target, AbortSignal.any([over, answered]))
  for (let failed = 0; ; ) {
    await pause(LIFE_MS, undefined, { signal: over })
    const why = await ask(target, 'GET', '/livez', undefined, shortly).then(
      // Any other status shows that the replica is reachable. A busy replica refuses the probe, but is alive.
      ({ status, message, isRefusal }) => (GONE.has(status) && !isRefusal ? new Error(message) : null),
      (error) => error as Error,
    )
    failed = why === null ? 0 : failed + 1
    if (why !== null && failed === LOOKS) throw why
  }
}

/** Destroys the request when the timeout policy rejects. Returns a function that cancels the timeout. */
function limited(request: ClientRequest, target: Target, patience: Patience): () => void {
  const over = new AbortController()
  // Once the response has started, the reader sees an error only if the response itself is destroyed.
  let open: ClientRequest | IncomingMessage = request
  request.once('response', (response) => (open = response))
  patience(target, over.signal).catch((why) => over.signal.aborted || open.destroy(why))
  return () => over.abort()
}

/**
 * Sends one HTTP request on a new connection. Resolves with the response, whatever its status. Rejects with a
 * `CommandError`: `refused` if the request certainly did not reach the replica, `unknown` otherwise.
 */
export async function ask(
  target: Target,
  method: string,
  path: string,
  body: string | Uint8Array = '',
  patience = forTheTimeout,
): Promise<Answer> {
  const request = await requestTo(target, method, path, Buffer.byteLength(body))
  const connected = connectionOf(target, request)
  const stop = limited(request, target, patience)
  try {
    const response = await answerTo(request, body)
    return answerIn(response.statusCode as number, await buffer(response))
  } catch (error) {
    const message = reasonOf(error as Error)
    if (connected()) throw new CommandError(ErrorCode.timeout, 'unknown', `${target.url} did not respond: ${message}`)
    throw new CommandError(ErrorCode.unreachable, 'refused', `${target.url} cannot be reached: ${message}`)
  } finally {
    stop()
  }
}

/**
 * Streams the response body of a GET. Throws a `CommandError` if the replica refuses the request, stalls, or sends an
 * incomplete body.
 */
export async function* bodyOf(
  target: Target,
  path: string,
  { patience = forTheTimeout, stallMs, signal }: { patience?: Patience; stallMs?: number; signal?: AbortSignal } = {},
): AsyncGenerator<{ readonly bytes: Uint8Array; readonly ofBytes: number }, void, undefined> {
  const request = await requestTo(target, 'GET', path, 0, signal)
  const stopWaiting = limited(request, target, patience)
  try {
    const response = await answerTo(request)
    const { statusCode = 0, headers } = response
    if (statusCode !== 200) throw new Error(answerIn(statusCode, await buffer(response)).message)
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

async function answerTo(request: ClientRequest, body: string | Uint8Array = ''): Promise<IncomingMessage> {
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
    ...defined({ ca: target.ca, signal }),
    headers: {
      'content-length': length,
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
export function jsonOf(target: Target, { body }: Answer): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(body))
  } catch {
    throw new CommandError(ErrorCode.malformed, 'unknown', `${target.url} returned a response that is not JSON`)
  }
}

function answerIn(status: number, body: Uint8Array) {
  const error = errorIn(body)
  /** Whether a replica reported this error. A proxy may also respond, with any status. */
  const isRefusal = Object.hasOwn(ERROR_MAPPINGS, error?.code ?? '')
  const said = error === null ? `HTTP status ${status}` : `${error.message} (${error.code})`
  /** The human-readable error message. */
  const message = isRefusal ? said : `${said}: the response is not from a replica's client port`
  return { status, body, isRefusal, message }
}

/** Errors are JSON, `{"error": {"code", "message"}}`; null if it is something else. */
function errorIn(body: Uint8Array): { readonly code: string; readonly message: string } | null {
  try {
    return JSON.parse(new TextDecoder().decode(body)).error ?? null
  } catch {
    return null
  }
}

const DEFAULT_HOST = '127.0.0.1:7001'

/** The flags of every command that sends HTTP requests to a replica. */
export const askingFlags = {
  url: text('URL', `URL of a replica (default http://${DEFAULT_HOST}, with --tls-ca https://)`),
  ...secretFlags,
  user: text('NAME', 'user name; the secret is the password'),
  tlsCa: tlsFlags.tlsCa,
  timeoutMs: integer('MS', 'response timeout', [1, 3_600_000], 10_000),
} as const

/** Resolves the settings into a {@link Target}. Throws an `EpaxosError` with code `configuration`. */
export function targetOf(given: Pick<Given<typeof askingFlags>, 'settings' | 'origins'>): Target {
  const { tlsCa, user, timeoutMs } = given.settings
  const { url = `${tlsCa === undefined ? 'http' : 'https'}://${DEFAULT_HOST}` } = given.settings
  const known = readSecret(given)
  if (user !== undefined && known === undefined) throw wrong('--user needs a password: --secret-file, EPAXOS_SECRET')
  const secret = user === undefined ? known : `${user}:${known}`
  if (!/^https?:\/\/[^/?#@\\\s]+\/?$/.test(url) || !URL.canParse(url))
    throw wrong(`invalid URL: must be http://HOST:PORT, got ${url}`)
  return { url, timeoutMs, ...defined({ secret }), ...authorityFor([url], tlsCa) }
}

/**
 * Reads the CA certificate for a {@link Target}. Throws an `EpaxosError` with code `configuration`, also if a URL is
 * not https: a user who configures a CA does not want the secret sent in plaintext.
 */
export function authorityFor(urls: readonly string[], file: string | undefined): { readonly ca?: string } {
  if (file === undefined) return {}
  const plain = urls.find((url) => !url.startsWith('https:'))
  if (plain !== undefined) throw wrong(`with --tls-ca (EPAXOS_TLS_CA) the URL must be https://…, got ${plain}`)
  return { ca: readPem(file, 'CA certificate') }
}

/**
 * Reports an unsuccessful response and returns the exit code. Only a replica's own error proves that a write was not
 * applied: a proxy may have forwarded the request before it responded.
 */
export function refused(name: string, { status, message, isRefusal }: Answer, writes: boolean): number {
  complain(`${name}: ${message}`)
  if (isRefusal) return commandExit(status)
  return writes ? CommandExit.unknown : CommandExit.refused
}

/** The method, path, body and timeout policy of a request. */
type Question = readonly [method: 'GET' | 'POST', path: string, body?: string, patience?: Patience]

interface Asking extends Pick<Given<typeof askingFlags>, 'origins'> {
  readonly settings: Given<typeof askingFlags>['settings'] & { readonly json?: boolean }
}

/**
 * Sends a request and prints the response, as JSON or formatted by `textOf`. Resolves with the exit code. Rejects with
 * an `EpaxosError` with code `configuration` if a setting is invalid.
 */
export function askAndPrint<T>(
  name: string,
  { settings, origins }: Asking,
  [method, path, body, patience]: Question,
  textOf: (answer: T) => string,
): Promise<number> {
  const target = targetOf({ settings, origins })
  const writes = method !== 'GET'
  return reported(writes, async () => {
    const answer = await ask(target, method, path, body, patience)
    if (answer.status !== 200) return refused(name, answer, writes)
    printed(settings, jsonOf(target, answer) as T, textOf)
    return CommandExit.done
  })
}

/** Resolves with the exit code of `work`. A `CommandError` is reported and mapped to an exit code. */
export async function reported(writes: boolean, work: () => Promise<number>): Promise<number> {
  try {
    return await work()
  } catch (error) {
    if (!(error instanceof CommandError)) throw error
    complain(error.message)
    return writes && error.outcome === 'unknown' ? CommandExit.unknown : CommandExit.refused
  }
}

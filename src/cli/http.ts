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

/** A replica, as its clients see it. */
export interface Target {
  /** `http://HOST:PORT`. */
  readonly url: string
  /** Or `USER:PASSWORD`. */
  readonly secret?: string
  /** For https: the authority of its certificate, in PEM; those of the system if absent. */
  readonly ca?: string
  readonly timeoutMs: number
}

/** What is answered, by a replica or by whatever is between. */
export type Answer = ReturnType<typeof answerIn>

/** Rejects when it is time to give up, and says why. It ends, too, when `over` is aborted. */
type Patience = (target: Target, over: AbortSignal) => Promise<never>

/** A replica that works on something long is asked this often whether it lives; one answer may get lost. */
const LIFE_MS = 2000
const LOOKS = 2

/** What a proxy says if it does not reach the replica. */
const GONE: ReadonlySet<number> = new Set([502, 503, 504])

/** Whatever is between forgets a silent connection, or the replica's machine is gone: the system notices by these. */
const KEEP_ALIVE_MS = 10_000

const forTheTimeout: Patience = async ({ timeoutMs }, over) => {
  await pause(timeoutMs, undefined, { signal: over })
  throw new Error(`no answer within ${timeoutMs} ms`)
}

/** For a request that takes long: until the replica no longer answers on other connections. */
export const whileItLives: Patience = async (target, over) => {
  const shortly: Patience = (target, answered) => forTheTimeout(target, AbortSignal.any([over, answered]))
  for (let failed = 0; ; ) {
    await pause(LIFE_MS, undefined, { signal: over })
    const why = await ask(target, 'GET', '/livez', undefined, shortly).then(
      // Any other status comes from something that reaches the replica, or is one. A busy replica refuses, and lives.
      ({ status, message, isRefusal }) => (GONE.has(status) && !isRefusal ? new Error(message) : null),
      (error) => error as Error,
    )
    failed = why === null ? 0 : failed + 1
    if (why !== null && failed === LOOKS) throw why
  }
}

/** Gives the request up when it is time to; the result ends that. */
function limited(request: ClientRequest, target: Target, patience: Patience): () => void {
  const over = new AbortController()
  // Who reads an answer that has begun hears why only from the answer.
  let open: ClientRequest | IncomingMessage = request
  request.once('response', (response) => (open = response))
  patience(target, over.signal).catch((why) => over.signal.aborted || open.destroy(why))
  return () => over.abort()
}

/**
 * One HTTP request on a connection of its own. Resolves with any answer. Rejects with a `CommandError`: `refused` if it
 * certainly did not reach the replica, `unknown` otherwise.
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
    if (connected()) throw new CommandError(ErrorCode.timeout, 'unknown', `${target.url} did not answer: ${message}`)
    throw new CommandError(ErrorCode.unreachable, 'refused', `${target.url} cannot be reached: ${message}`)
  } finally {
    stop()
  }
}

/**
 * The body of the answer to a GET, as it comes. Ends by a `CommandError` if the replica refuses, stands still, or does
 * not send all of it.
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
    const stalled = () => response.destroy(new Error(`nothing came for ${stallMs} ms`))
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

/** A request that waits for its body. */
async function requestTo(
  target: Target,
  method: string,
  path: string,
  length: number,
  signal?: AbortSignal,
): Promise<ClientRequest> {
  const { protocol, hostname, port } = new URL(target.url)
  // Loaded late: it takes longer than a request without it.
  const send = protocol === 'https:' ? (await import('node:https')).request : httpRequest
  const request = send({
    host: hostname.replace(/^\[|\]$/g, ''),
    port,
    method,
    // Not through URL, which treats `/kv/..` as a way up.
    path,
    agent: false,
    ...defined({ ca: target.ca, signal }),
    headers: {
      'content-length': length,
      // Each character of a header is written as one byte.
      ...(target.secret !== undefined && { authorization: `Bearer ${Buffer.from(target.secret).toString('latin1')}` }),
    },
  })
  // One that is given up fails once more, when nobody waits for its answer.
  request.on('error', () => {}).on('socket', (socket) => socket.setKeepAlive(true, KEEP_ALIVE_MS))
  return request
}

/** Tells whether the request has been connected. */
function connectionOf(target: Target, request: ClientRequest): () => boolean {
  let connected = false
  const event = target.url.startsWith('https:') ? 'secureConnect' : 'connect'
  request.on('socket', (socket) => socket.once(event, () => (connected = true)))
  return () => connected
}

/** The body of an answer in JSON. Throws a `CommandError` (`unknown`): something else than a replica answers there. */
export function jsonOf(target: Target, { body }: Answer): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(body))
  } catch {
    throw new CommandError(ErrorCode.malformed, 'unknown', `${target.url} answers with something that is not JSON`)
  }
}

function answerIn(status: number, body: Uint8Array) {
  const error = errorIn(body)
  /** Whether this is an error that a replica reports. Whatever is between may answer, too, with any status. */
  const isRefusal = Object.hasOwn(ERROR_MAPPINGS, error?.code ?? '')
  const said = error === null ? `HTTP status ${status}` : `${error.message} (${error.code})`
  /** The replica's explanation of an error, for people. */
  const message = isRefusal ? said : `${said} is not what a replica answers to clients`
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

/** The settings of every command that asks a replica over HTTP. */
export const askingFlags = {
  url: text('URL', `the replica to ask (default http://${DEFAULT_HOST}, with --tls-ca https://)`),
  ...secretFlags,
  user: text('NAME', 'a user that asks: the secret is the password'),
  tlsCa: tlsFlags.tlsCa,
  timeoutMs: integer('MS', 'time to wait for the answer', [1, 3_600_000], 10_000),
} as const

/** Which replica to ask, and with which settings. Throws an `EpaxosError` with code `configuration`. */
export function targetOf(given: Pick<Given<typeof askingFlags>, 'settings' | 'origins'>): Target {
  const { tlsCa, user, timeoutMs } = given.settings
  const { url = `${tlsCa === undefined ? 'http' : 'https'}://${DEFAULT_HOST}` } = given.settings
  const known = readSecret(given)
  if (user !== undefined && known === undefined) throw wrong('--user needs a password: --secret-file, EPAXOS_SECRET')
  const secret = user === undefined ? known : `${user}:${known}`
  if (!/^https?:\/\/[^/?#@\\\s]+\/?$/.test(url) || !URL.canParse(url)) throw wrong(`not a URL http://HOST:PORT: ${url}`)
  return { url, timeoutMs, ...defined({ secret }), ...authorityFor([url], tlsCa) }
}

/**
 * What a {@link Target} needs for URLs with TLS. Throws an `EpaxosError` with code `configuration`, also for a URL
 * without: nobody who names an authority wants to send a secret in the clear.
 */
export function authorityFor(urls: readonly string[], file: string | undefined): { readonly ca?: string } {
  if (file === undefined) return {}
  const plain = urls.find((url) => !url.startsWith('https:'))
  if (plain !== undefined) throw wrong(`with --tls-ca (EPAXOS_TLS_CA) the URL is https://…, not ${plain}`)
  return { ca: readPem(file, 'certificate of the authority') }
}

/**
 * Reports an answer that does not say that the command was done; returns the exit code. Only a replica knows that a
 * write was not done: a proxy may have forwarded it before it answered by itself.
 */
export function refused(name: string, { status, message, isRefusal }: Answer, writes: boolean): number {
  complain(`${name}: ${message}`)
  if (isRefusal) return commandExit(status)
  return writes ? CommandExit.unknown : CommandExit.refused
}

/** What a command asks a replica for: the method, the path and the body of the request. */
type Question = readonly [method: 'GET' | 'POST', path: string, body?: string, patience?: Patience]

interface Asking extends Pick<Given<typeof askingFlags>, 'origins'> {
  readonly settings: Given<typeof askingFlags>['settings'] & { readonly json?: boolean }
}

/**
 * Asks a replica, and prints the JSON of its answer, or what `textOf` makes of it. Resolves with the exit code. Rejects
 * with an `EpaxosError` with code `configuration` if a setting is wrong.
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

/** Resolves with the exit code of `work`, or of the `CommandError` by which it failed, and reports that. */
export async function reported(writes: boolean, work: () => Promise<number>): Promise<number> {
  try {
    return await work()
  } catch (error) {
    if (!(error instanceof CommandError)) throw error
    complain(error.message)
    return writes && error.outcome === 'unknown' ? CommandExit.unknown : CommandExit.refused
  }
}

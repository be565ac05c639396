import { type StreamEvent, StreamEventReader } from '../wire.ts'
import { endSession, hasSecret, secret } from './session.ts'

/** The reconnect backoff of the event stream. */
const FIRST_PAUSE_MS = 500
const MAX_PAUSE_MS = 8000

/** The replica sends vitals every second; after this much silence it counts as unreachable. */
const SILENT_MS = 5000

/** A request fails if its response has not begun after this long. */
const RESPONSE_MS = 10_000

const UNAUTHORIZED = 401
const UNKNOWN = 504

/** Whether the replica has accepted a request of this page, which may therefore hold data. */
let wasAdmitted = false

interface Listener {
  onEvent(event: StreamEvent): void
  /** `error`: why the last sign-in has failed; empty if there was none. */
  mustSignIn(error: string): void
  /** Whether the user waits for the outcome of a sign-in, which is not retried. */
  isSigningIn(): boolean
  /** The stream broke or could not be opened. It is retried automatically. */
  lost(why: string): void
  /** The replica refused the stream. It is retried automatically. */
  refused(why: Refusal): void
}

/**
 * Follows the event stream, reconnecting as needed, until authentication is required. A hidden tab has no stream,
 * because all tabs of a browser share six connections to a replica.
 */
export async function follow({ onEvent, mustSignIn, isSigningIn, lost, refused }: Listener): Promise<void> {
  let pauseMs = FIRST_PAUSE_MS
  for (;;) {
    while (document.hidden) {
      // The title would keep an old verdict.
      document.title = 'epaxos'
      await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }))
    }
    const [silence, hiding] = [new Silence(), new AbortController()]
    document.onvisibilitychange = () => hiding.abort()
    try {
      const response = await ask('/events', { signal: AbortSignal.any([silence.signal, hiding.signal]) })
      pauseMs = FIRST_PAUSE_MS
      await readAll(response, onEvent, silence)
      throw new Error('The replica closed the connection')
    } catch (error) {
      if (hiding.signal.aborted) continue
      if (error instanceof Refusal && error.code === 'unauthorized')
        return mustSignIn(hasSecret() ? 'Invalid credentials.' : '')
      if (error instanceof Refusal) refused(error)
      else if (isSigningIn()) return mustSignIn('The replica is not responding. Try again, or use another replica.')
      // Browsers give no details about a failed request.
      else lost(error instanceof TypeError ? 'Its address is unreachable' : (error as Error).message)
    } finally {
      silence.end()
    }
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
    pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)
  }
}

async function readAll({ body }: Response, onEvent: Listener['onEvent'], silence: Silence): Promise<void> {
  const [decoder, events, reader] = [new TextDecoder(), new StreamEventReader(), (body as ReadableStream).getReader()]
  for (let next = await reader.read(); !next.done; next = await reader.read()) {
    silence.begin()
    for (const event of events.read(decoder.decode(next.value, { stream: true }))) onEvent(event)
  }
}

/** Aborts a request after too much silence: a paused replica keeps its connections open. */
class Silence {
  readonly #controller = new AbortController()
  #timer = 0

  constructor() {
    this.begin()
  }

  get signal(): AbortSignal {
    return this.#controller.signal
  }

  begin(): void {
    this.end()
    const why = new Error(`No data received for ${SILENT_MS / 1000} s`)
    this.#timer = window.setTimeout(() => this.#controller.abort(why), SILENT_MS)
  }

  end(): void {
    clearTimeout(this.#timer)
  }
}

/** An error response from the replica. */
export class Refusal extends Error {
  readonly code: string
  /** Whether the request may have been applied nevertheless. */
  readonly isUnknown: boolean

  constructor(status: number, code: string, message: string) {
    super(message)
    this.code = code
    // An error without a code comes from a proxy, which may have forwarded the request.
    this.isUnknown = status === UNKNOWN || (code === '' && status >= 500)
  }
}

/**
 * Sends a request to the replica that serves the page. The secret goes in a header, never in the URL. Rejects with a
 * `Refusal`, or with a `TypeError` if the replica is unreachable or does not respond in time.
 */
export async function ask(path: string, options: RequestInit = {}): Promise<Response> {
  // A header holds bytes: those of the secret in UTF-8, each as one character.
  const bytes = String.fromCharCode(...new TextEncoder().encode(secret()))
  const headers = { ...options.headers, ...(bytes !== '' && { Authorization: `Bearer ${bytes}` }) }
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(new TypeError('The replica is not responding')), RESPONSE_MS)
  // Relative: a proxy may serve the replica below a path.
  const response = await fetch(`.${path}`, { signal: late.signal, ...options, headers }).finally(() =>
    clearTimeout(timer),
  )
  if (response.status !== UNAUTHORIZED) wasAdmitted = true
  else if (wasAdmitted) endSession(hasSecret() ? 'Your credentials are no longer valid.' : '')
  if (response.ok) return response
  const text = await response.text()
  try {
    const { error } = JSON.parse(text) as { readonly error: { readonly code: string; readonly message: string } }
    throw new Refusal(response.status, error.code, error.message)
  } catch (error) {
    // The response is not JSON, so it came from a proxy.
    throw error instanceof Refusal ? error : new Refusal(response.status, '', `HTTP status ${response.status}`)
  }
}

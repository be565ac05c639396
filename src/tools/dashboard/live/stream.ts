import { type Told, ToldReader } from '../wire.ts'

/** After the stream has ended, the page tries again: after half a second, then later and later. */
const FIRST_PAUSE_MS = 500
const MOST_PAUSE_MS = 8000

/** The replica says something each second: after so long without, it is gone, or cut off. */
const SILENT_MS = 5000

/** The tab remembers the secret under this name until it is closed. */
const STORED = 'epaxos-secret'

const NOT_MODIFIED = 304
const UNKNOWN = 504

interface Listener {
  told(told: Told): void
  /** `isKnown`: whether something was sent to prove it. */
  mustSignIn(isKnown: boolean): void
  /** The stream was cut, or cannot be had: why. It comes back by itself. */
  lost(why: string): void
  /** The replica answers, and does not give the stream: why. It is asked again. */
  refused(why: Refusal): void
}

export function signIn(secret: string): void {
  sessionStorage.setItem(STORED, secret)
}

export function signOut(): void {
  sessionStorage.removeItem(STORED)
}

export function hasSecret(): boolean {
  return sessionStorage.getItem(STORED) !== null
}

/** Follows what happens, until somebody must sign in. */
export async function follow({ told, mustSignIn, lost, refused }: Listener): Promise<void> {
  let pauseMs = FIRST_PAUSE_MS
  for (;;) {
    const silence = new Silence()
    try {
      const response = await ask('/events', { signal: silence.signal })
      pauseMs = FIRST_PAUSE_MS
      await readAll(response, told, silence)
      lost('It has ended the connection')
    } catch (error) {
      if (error instanceof Refusal && error.code === 'unauthorized') return mustSignIn(hasSecret())
      if (error instanceof Refusal) refused(error)
      // Browsers say no more than that a request has failed.
      else lost(error instanceof TypeError ? 'Nothing answers at its address' : (error as Error).message)
    } finally {
      silence.end()
    }
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
    pauseMs = Math.min(2 * pauseMs, MOST_PAUSE_MS)
  }
}

async function readAll({ body }: Response, told: Listener['told'], silence: Silence): Promise<void> {
  const [decoder, lines, reader] = [new TextDecoder(), new ToldReader(), (body as ReadableStream).getReader()]
  for (let next = await reader.read(); !next.done; next = await reader.read()) {
    silence.begin()
    for (const one of lines.read(decoder.decode(next.value, { stream: true }))) told(one)
  }
}

/** Aborts a request that brings nothing for too long: a replica that is stopped keeps its connections. */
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
    const why = new Error(`It has said nothing for ${SILENT_MS / 1000} s`)
    this.#timer = window.setTimeout(() => this.#controller.abort(why), SILENT_MS)
  }

  end(): void {
    clearTimeout(this.#timer)
  }
}

/** The replica answers, and does not do what it was asked. */
export class Refusal extends Error {
  readonly code: string
  /** It may be done nevertheless. */
  readonly isUnknown: boolean

  constructor(status: number, code: string, message: string) {
    super(message)
    this.code = code
    this.isUnknown = status === UNKNOWN
  }
}

/**
 * Asks the replica that serves the page. The secret stands in a header, never in a URL. Rejects with a `Refusal`, or
 * with a `TypeError` if nobody answers.
 */
export async function ask(path: string, options: RequestInit = {}): Promise<Response> {
  // A header holds bytes: those of the secret in UTF-8, each as one character.
  const bytes = String.fromCharCode(...new TextEncoder().encode(sessionStorage.getItem(STORED) ?? ''))
  const headers = { ...options.headers, ...(bytes !== '' && { Authorization: `Bearer ${bytes}` }) }
  // Relative: a proxy may serve the replica below a path.
  const response = await fetch(`.${path}`, { ...options, headers })
  if (response.ok || response.status === NOT_MODIFIED) return response
  const text = await response.text()
  try {
    const { error } = JSON.parse(text) as { readonly error: { readonly code: string; readonly message: string } }
    throw new Refusal(response.status, error.code, error.message)
  } catch (error) {
    // A proxy has answered.
    throw error instanceof Refusal ? error : new Refusal(response.status, '', `HTTP status ${response.status}`)
  }
}

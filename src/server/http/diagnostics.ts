import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { get as getPlain, type IncomingMessage } from 'node:http'
import { get as getSecure } from 'node:https'
import { json } from 'node:stream/consumers'
import type { Requests } from '../../consensus/node/base/requests.ts'
import { checkServerIdentity } from '../../consensus/tls/host-check.ts'
import type { InstanceEvent } from '../../consensus/trace/events.ts'
import { ErrorCode } from '../../core/base/errors.ts'
import { notConnectedTo } from '../../tools/dashboard/verdict.ts'
import { type Packed, pack, type ReplicaStatus, type StreamEvent } from '../../tools/dashboard/wire.ts'
import { builtPages } from './built-pages.ts'
import { accountFor, historiesOf, type InstancesRequest, PeerQueries } from './peer-queries.ts'
import { ContentType, type HttpReply } from './reply.ts'
import { WrittenKeys } from './written-keys.ts'

const MAX_VIEWERS = 16

/** The intervals at which instance events and the cluster status are sent. */
const FLUSH_MS = 100
const VITALS_MS = 1000

/** The maximum instance steps per event: more than sampling lets through, unless something is wrong. */
const MAX_STEPS = 2000

/** A viewer that falls this many events behind skips them. */
const MAX_WAITING = 20

const STATUS = 'status'

const PAGE = builtPages('live')

interface Page {
  readonly html: string
  readonly policy: string
}

/**
 * Serves the diagnostics: the dashboard page, instance histories, and the stream of server-sent events. Each event is
 * encoded once for all viewers. Without viewers, no events are produced and no peers are queried.
 */
export class Diagnostics {
  readonly #replica: Requests
  readonly #peers: PeerQueries
  readonly #viewers = new Set<Viewer>()
  #steps: Packed[] = []
  #skipped = 0
  #stop: () => void = () => {}
  #page: Page | null = null

  constructor(replica: Requests) {
    this.#replica = replica
    this.#peers = new PeerQueries(replica, (query) =>
      (query as { what?: unknown } | null)?.what === STATUS ? shownStatus(replica) : accountFor(replica, query),
    )
  }

  start(): void {
    this.#peers.start()
  }

  close(): void {
    for (const viewer of this.#viewers) viewer.close()
    this.#peers.close()
  }

  /** Serves the dashboard page. It needs no authentication, because it contains no cluster data. */
  page(reply: HttpReply): void {
    this.#page ??= readPage()
    if (this.#page === null)
      return reply.refuse(
        ErrorCode.resources,
        'failed to read the dashboard page; in a source tree, run `npm run build`',
      )
    const { html, policy } = this.#page
    reply.send(ContentType.page, html, { 'Content-Security-Policy': policy, 'Referrer-Policy': 'no-referrer' })
  }

  /** Never rejects. */
  async histories(reply: HttpReply, request: InstancesRequest): Promise<void> {
    const rows = this.#replica.members().members.length
    if ('row' in request && request.row >= rows)
      return reply.refuse(ErrorCode.malformed, `invalid row: must be from 0 to ${rows - 1}, got ${request.row}`)
    if (!this.#peers.canQuery) return reply.refuse(ErrorCode.busy, 'too many concurrent instance queries')
    try {
      reply.json(await historiesOf(this.#replica, this.#peers, request))
    } catch (error) {
      reply.refuse(ErrorCode.resources, `failed to collect the instance history: ${(error as Error).message}`)
    }
  }

  get isFull(): boolean {
    return this.#viewers.size === MAX_VIEWERS
  }

  /** Sends events until the client disconnects or the port is closed. Never rejects. */
  async events(reply: HttpReply): Promise<void> {
    if (this.isFull) return reply.refuse(ErrorCode.busy, 'too many clients are connected to /events')
    const viewer = new Viewer()
    if (this.#viewers.size === 0) this.#begin()
    this.#viewers.add(viewer)
    try {
      await reply.pieces(
        ContentType.events,
        () => viewer.next(),
        () => viewer.close(),
      )
    } finally {
      this.#viewers.delete(viewer)
      if (this.#viewers.size === 0) this.#stop()
    }
  }

  #begin(): void {
    const { instances } = this.#replica
    this.#steps = []
    this.#skipped = instances.skipped
    const stopObserving = instances.observe((event: InstanceEvent) => {
      if (this.#steps.length < MAX_STEPS) this.#steps.push(pack(event))
    })
    const flush = setInterval(() => this.#flush(), FLUSH_MS)
    const written = new WrittenKeys(this.#replica)
    const vitals = setInterval(() => void this.#sendVitals(written.sample()), VITALS_MS)
    setImmediate(() => void this.#sendVitals([]))
    this.#stop = () => {
      written.stop()
      stopObserving()
      clearInterval(flush)
      clearInterval(vitals)
    }
  }

  #flush(): void {
    const { skipped } = this.#replica.instances
    if (this.#steps.length === 0 && skipped === this.#skipped) return
    this.#sendToViewers({ instances: this.#steps, skipped: skipped - this.#skipped })
    this.#steps = []
    this.#skipped = skipped
  }

  /** Never rejects. */
  async #sendVitals(written: readonly object[]): Promise<void> {
    try {
      const [{ responses }, silent] = await Promise.all([
        this.#peers.ask({ what: STATUS }),
        statesOfSilent(this.#replica),
      ])
      const own = shownStatus(this.#replica)
      const others = [...responses.values()].filter((response) => response !== null) as ReplicaStatus[]
      this.#sendToViewers({ vitals: { atMs: Date.now(), by: own.id, replicas: [own, ...others], silent, written } })
    } catch {
      // A diagnostics failure must not crash the replica; the next update follows in a second.
    }
  }

  #sendToViewers(event: StreamEvent): void {
    const text = `data: ${JSON.stringify(event)}\n\n`
    for (const viewer of this.#viewers) viewer.take(text)
  }
}

/** The status that viewers see. Every member is queried for it once a second, so it must be cheap. */
export function shownStatus(replica: Requests): ReplicaStatus {
  const { id, ready, reason, epoch, replicas, roundTripMs, counts, ...others } = replica.quickStatus()
  const { fast, slow, recovered, commands } = counts
  const { journalWriteMs, oldestUncommittedMs, executed, memory, warnings, followers } = others
  return {
    id,
    ready,
    reason,
    epoch,
    replicas,
    roundTripMs,
    counts: { fast, slow, recovered, commands },
    journalWriteMs,
    oldestUncommittedMs,
    executed,
    memory,
    warnings,
    followers,
    readOnly: replica.members().readOnly,
  }
}

/** One client of the event stream, which consumes events at its own pace. */
class Viewer {
  /** The first piece makes proxies and browsers see the response at once. */
  #waiting = ['\n']
  #isOpen = true
  #wake: () => void = () => {}

  take(text: string): void {
    if (this.#waiting.length === MAX_WAITING) this.#waiting = []
    this.#waiting.push(text)
    this.#wake()
  }

  close(): void {
    this.#isOpen = false
    this.#wake()
  }

  /** Resolves with the events that have arrived since the last call, or with null once the viewer is closed. */
  async next(): Promise<string | null> {
    if (this.#isOpen && this.#waiting.length === 0) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    }
    return this.#isOpen ? this.#waiting.splice(0).join('') : null
  }
}

/** The timeout for querying a member's `/readyz`. */
const QUERY_TIMEOUT_MS = 500

/**
 * Queries `/readyz` of the members that appear to be down, and returns their states by id: a member whose disk is full
 * is silent to its peers, but still responds to clients. The secret is not sent. Never rejects.
 */
export async function statesOfSilent(replica: Requests): Promise<Record<string, string>> {
  const states: Record<string, string> = {}
  const ask = async (id: number, client: string) => {
    try {
      const { ready, error } = await readinessAt(client.replace(/^ws/, 'http'), replica.security.tls?.options)
      if (ready) states[id] = notConnectedTo(replica.id)
      else if (error.code === ErrorCode.notReady) states[id] = `not ready: ${error.message}`
    } catch {
      // The member is down, or another service is listening at its address.
    }
  }
  const silent = replica.members().members.filter(({ up, client }) => !up && client !== '')
  await Promise.all(silent.map(({ id, client }) => ask(id, client)))
  return states
}

interface Readiness {
  readonly ready?: boolean
  readonly error: { readonly code: string; readonly message: string }
}

async function readinessAt(url: string, tls: object = {}): Promise<Readiness> {
  const get = url.startsWith('https:') ? getSecure : getPlain
  const options = { ...tls, checkServerIdentity, agent: false, signal: AbortSignal.timeout(QUERY_TIMEOUT_MS) }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(new URL('/readyz', url), options, resolve).once('error', reject)
  })
  return (await json(response)) as Readiness
}

/** Null if the page is not built or is unreadable. Never throws, because unauthenticated clients can request it. */
export function readPage(files: readonly URL[] = PAGE): Page | null {
  for (const file of files) {
    try {
      const html = readFileSync(file, 'utf8')
      return { html, policy: policyOf(html) }
    } catch {}
  }
  return null
}

/** The Content-Security-Policy: only the page's own script and style, and connections only to its replica. */
function policyOf(html: string): string {
  const hashOf = (name: string) => {
    const [, text = ''] = new RegExp(`<${name}>(.*?)</${name}>`, 's').exec(html) ?? []
    return `'sha256-${createHash('sha256').update(text).digest('base64')}'`
  }
  const allowed = [
    `script-src ${hashOf('script')}`,
    `style-src ${hashOf('style')}`,
    "connect-src 'self'",
    'img-src data:',
  ]
  return ["default-src 'none'", ...allowed, "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'"].join(
    '; ',
  )
}

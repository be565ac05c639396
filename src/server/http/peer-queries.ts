import { randomInt } from 'node:crypto'
import { MAX_NOTICE_BYTES, type Requests } from '../../consensus/node/base/requests.ts'
import type { InstanceReport } from '../../consensus/trace/events.ts'
import type { InstanceTraces } from '../../tools/dashboard/explanation.ts'
import { fieldsOf, keyPart, malformed } from './request.ts'

/** A member that does not respond within this time is left out. */
const QUERY_TIMEOUT_MS = 700

/** The limit on concurrent queries, so that clients cannot put unbounded load on all members. */
const MAX_PENDING = 32

/** The first byte of every broadcast of this port, which is a JSON object. */
const BRACE = 0x7b

interface PendingQuery {
  readonly responses: Map<number, unknown>
  /** The ids of the members that have not responded. */
  readonly missing: Set<number>
  readonly done: () => void
}

/** Sent between peers as JSON, so the field names are part of the format. */
type Notice =
  | { readonly ask: number; readonly query: unknown }
  | { readonly respondsTo: number; readonly to: number; readonly value: unknown }

export interface PeerResponses {
  /** The responses by member id. */
  readonly responses: ReadonlyMap<number, unknown>
  readonly silent: readonly number[]
}

/**
 * Lets the client ports of the members query each other over the peer links (`Requests.broadcast`). The dashboard
 * served by one replica can then show the others' state without their addresses or a route to them.
 */
export class PeerQueries {
  readonly #replica: Requests
  readonly #handler: (query: unknown) => unknown
  readonly #open = new Map<number, PendingQuery>()
  /** Query ids start at a random value, because all ports of a replica receive the same responses. */
  #lastQueryId = randomInt(2 ** 40)
  #end: () => void = () => {}

  /** @param handler computes this replica's response to any query; if it throws, the response is null */
  constructor(replica: Requests, handler: (query: unknown) => unknown) {
    this.#replica = replica
    this.#handler = handler
  }

  start(): void {
    this.#end = this.#replica.onBroadcast((from, bytes, ageMs) => {
      if (bytes[0] === BRACE && ageMs < QUERY_TIMEOUT_MS) this.#onBroadcast(from, bytes)
    })
  }

  close(): void {
    this.#end()
    for (const { done } of [...this.#open.values()]) done()
  }

  /** False while too many queries are pending. */
  get canQuery(): boolean {
    return this.#open.size < MAX_PENDING
  }

  /** Queries all other members that are up. Resolves when all have responded, or after the timeout. */
  async ask(query: unknown): Promise<PeerResponses> {
    const others = this.#replica.members().members.filter(({ id }) => id !== this.#replica.id)
    const number = ++this.#lastQueryId
    const responses = new Map<number, unknown>()
    const missing = new Set(others.filter(({ up }) => up).map(({ id }) => id))
    if (missing.size > 0) {
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, QUERY_TIMEOUT_MS)
        const done = () => {
          clearTimeout(timer)
          resolve()
        }
        this.#open.set(number, { responses, missing, done })
        this.#broadcast({ ask: number, query })
      })
      this.#open.delete(number)
    }
    return { responses, silent: others.map(({ id }) => id).filter((id) => !responses.has(id)) }
  }

  #broadcast(notice: Notice): void {
    const bytes = new TextEncoder().encode(JSON.stringify(notice))
    if (bytes.length <= MAX_NOTICE_BYTES) this.#replica.broadcast(bytes)
  }

  /** This runs while a peer's frame is being received, where an exception would crash the replica. */
  #responseTo(query: unknown): unknown {
    try {
      return this.#handler(query)
    } catch {
      return null
    }
  }

  #onBroadcast(from: number, bytes: Uint8Array): void {
    const notice = noticeOf(bytes)
    if (notice === null) return
    if ('ask' in notice)
      return this.#broadcast({ respondsTo: notice.ask, to: from, value: this.#responseTo(notice.query) })
    const open = notice.to === this.#replica.id ? this.#open.get(notice.respondsTo) : undefined
    if (open === undefined || !open.missing.delete(from)) return
    open.responses.set(from, notice.value)
    if (open.missing.size === 0) open.done()
  }
}

/** Returns null for an unknown message, which another version may send. */
function noticeOf(bytes: Uint8Array): Notice | null {
  try {
    const notice = JSON.parse(new TextDecoder().decode(bytes)) as Record<string, unknown>
    if (typeof notice.ask === 'number') return { ask: notice.ask, query: notice.query }
    const { respondsTo, to, value } = notice
    return typeof respondsTo === 'number' && typeof to === 'number' ? { respondsTo, to, value } : null
  } catch {
    return null
  }
}

/** The number of recent instances reported for a key. */
const MAX_PER_KEY = 3

/** The parameters of `GET /instances…`. */
export type InstancesRequest = { readonly row: number; readonly slot: number } | { readonly key: Uint8Array }

interface HistoryQuery {
  readonly what: 'life'
  readonly epoch: number
  readonly row: number
  readonly slot: number
}

/**
 * @param name what follows `/instances/`; empty for a key in the query
 * @throws EpaxosError with code `malformed` or `too_large`
 */
export function instancesOf(name: string, query: string): InstancesRequest {
  if (name === '') {
    const { key = '' } = fieldsOf(query, ['key'])
    if (key === '') throw malformed('missing instance or key: use /instances/ROW.SLOT or /instances?key=KEY')
    return { key: keyPart('key', key) }
  }
  const [row, slot] = (/^(\d{1,2})\.(\d{1,16})$/.exec(name)?.slice(1) ?? []).map(Number)
  if (row === undefined || !Number.isSafeInteger(slot) || slot === 0 || query !== '') {
    throw malformed('invalid instance: must be ROW.SLOT, such as 0.17; slots start at 1')
  }
  return { row, slot: slot as number }
}

/**
 * Collects what all members know about the instances. The epoch can change during the query, and rows and slots then
 * refer to other instances. This replica's record is therefore read first, and members in another epoch count as
 * silent.
 */
export async function historiesOf(
  replica: Requests,
  peers: PeerQueries,
  request: InstancesRequest,
): Promise<InstanceTraces> {
  const { epoch, members } = replica.members()
  const wanted = 'key' in request ? replica.instances.touching(request.key, MAX_PER_KEY) : [request]
  const reach = 'key' in request ? replica.instances.reach : null
  const silent = new Set<number>()
  const instances = await Promise.all(
    wanted.map(async ({ row, slot }) => {
      const accounts = [replica.instances.account(row, slot)]
      const { responses, silent: missing } = await peers.ask({ what: 'life', epoch, row, slot } satisfies HistoryQuery)
      for (const id of missing) silent.add(id)
      for (const [id, account] of responses as ReadonlyMap<number, InstanceReport | null>) {
        if (account === null) silent.add(id)
        else accounts.push(account)
      }
      const known = accounts.filter((account) => account !== null).sort((a, b) => a.replica - b.replica)
      return { instance: `${row}.${slot}`, accounts: known }
    }),
  )
  return { epoch, members: members.map(({ id }) => id), instances, silent: [...silent], reach }
}

/** Returns null for an invalid query, and for one about another epoch, whose rows and slots mean other instances. */
export function accountFor(replica: Requests, query: unknown): InstanceReport | null {
  const { what, epoch, row, slot } = query as HistoryQuery
  if (what !== 'life' || epoch !== replica.members().epoch) return null
  const isOne = Number.isSafeInteger(row) && Number.isSafeInteger(slot) && slot > 0
  return isOne && row >= 0 && row < replica.members().members.length ? replica.instances.account(row, slot) : null
}

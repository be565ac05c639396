import type { Schedule } from './backoff.ts'

export interface HostAddress {
  readonly address: string
  /** 4 or 6. */
  readonly family: number
}

/**
 * Resolves a host name with the system resolver. It can take as long as the name servers do, and cannot be cancelled.
 */
export type LookUp = (host: string) => Promise<readonly HostAddress[]>

/**
 * The maximum number of concurrent lookups. Each occupies one of the four threads in the Node.js pool. Disk I/O needs
 * that pool too, and unresponsive name servers must not block it.
 */
export const MAX_LOOK_UPS = 2

/** How long a dial waits for a lookup, with and without cached addresses. */
export const CACHED_TIMEOUT_MS = 250
export const FIRST_TIMEOUT_MS = 2000

/** The error code for a dial whose lookup timed out. */
export const LOOK_UP_LATE = 'LOOK_UP_LATE'

/** `localhost` is never looked up: it always means the loopback addresses. */
const LOCALHOST: readonly HostAddress[] = [
  { address: '127.0.0.1', family: 4 },
  { address: '::1', family: 6 },
]

interface Name {
  /** The result of the last successful lookup. */
  known: readonly HostAddress[]
  /** The lookup that is in progress or waits for its turn; it never rejects. */
  pending: Promise<void> | null
  /** Why the last lookup failed; null if it did not. */
  failure: Error | null
}

/**
 * Resolves host names for dials, with one lookup per name at a time. The last result is used if the next lookup is slow
 * or fails.
 */
export class Resolver {
  readonly #lookUp: LookUp
  readonly #schedule: Schedule
  readonly #names = new Map<string, Name>()
  /** Lookups that wait for their turn, the oldest first. */
  readonly #waiting: (() => void)[] = []
  #underWay = 0

  constructor(lookUp: LookUp, schedule: Schedule) {
    this.#lookUp = lookUp
    this.#schedule = schedule
  }

  /**
   * Rejects if no address is known: with the reason why the lookup failed, or because it takes too long. The lookup
   * continues nevertheless.
   */
  async addressesOf(host: string): Promise<readonly HostAddress[]> {
    if (host.toLowerCase() === 'localhost') return LOCALHOST
    const name = this.#nameOf(host)
    const wasPending = name.pending !== null
    name.pending ??= this.#refresh(host, name)
    const isKnown = name.known.length > 0
    // The caller has already waited for a lookup that was in progress before.
    if (!isKnown || !wasPending) await this.#atMost(isKnown ? CACHED_TIMEOUT_MS : FIRST_TIMEOUT_MS, name.pending)
    if (name.known.length > 0) return name.known
    if (name.failure !== null) throw name.failure
    const late = new Error(`DNS lookup of ${host} timed out after ${FIRST_TIMEOUT_MS} ms`)
    throw Object.assign(late, { code: LOOK_UP_LATE })
  }

  #nameOf(host: string): Name {
    const name = this.#names.get(host) ?? { known: [], pending: null, failure: null }
    this.#names.set(host, name)
    return name
  }

  async #refresh(host: string, name: Name): Promise<void> {
    await this.#turn()
    name.failure = null
    try {
      const addresses = await this.#lookUp(host)
      if (addresses.length === 0) throw new Error(`${host} has no address`)
      name.known = addresses
    } catch (error) {
      name.failure = error as Error
    } finally {
      name.pending = null
      this.#endTurn()
    }
  }

  /** Resolves when a lookup may begin; it then counts as in progress. */
  #turn(): Promise<void> {
    if (this.#underWay === MAX_LOOK_UPS) return new Promise((resolve) => this.#waiting.push(resolve))
    this.#underWay++
    return Promise.resolve()
  }

  #endTurn(): void {
    const next = this.#waiting.shift()
    if (next === undefined) this.#underWay--
    else next()
  }

  #atMost(ms: number, work: Promise<void>): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#schedule(ms, resolve)
      void work.then(() => {
        cancel()
        resolve()
      })
    })
  }
}

/** The type of the `lookup` option of `node:net`. */
export type NetLookup = (
  host: string,
  options: { readonly all?: boolean | undefined },
  done: (error: Error | null, address: string | HostAddress[], family?: number) => void,
) => void

/** A socket that gets `all` addresses tries them in turn. */
export function netLookup(resolver: Resolver): NetLookup {
  return (host, { all }, done) => {
    resolver.addressesOf(host).then(
      (addresses) => {
        const [first] = addresses as [HostAddress]
        if (all) done(null, [...addresses])
        else done(null, first.address, first.family)
      },
      (error: Error) => done(error, ''),
    )
  }
}

/** Returns a lookup that puts an IP address before those of the name, even if the name does not resolve. */
export function preferring(address: string, lookup: NetLookup): NetLookup {
  const first = { address, family: address.includes(':') ? 6 : 4 }
  return (host, { all }, done) =>
    lookup(host, { all: true }, (error, found) => {
      const others = error === null ? (found as HostAddress[]).filter((one) => one.address !== address) : []
      if (all) done(null, [first, ...others])
      else done(null, address, first.family)
    })
}

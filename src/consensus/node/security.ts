import type { Credentials } from '../tls/credentials.ts'
import { isLoopback } from './identity/addresses.ts'
import type { Logger } from './logger.ts'

/** The certificate should be renewed when less than this part of its lifetime is left, or so many days. */
const LATE_PART = 1 / 6
const LATE_DAYS = 30

const DAY_MS = 86_400_000

/** A warning that still holds is logged again after this time. */
const REPEAT_MS = DAY_MS

/** How the ports of a replica are guarded, and what an operator should know of that. */
export class Security {
  /** Null without TLS. */
  readonly tls: Credentials | null
  readonly #logger: Logger
  /** Who is served beyond loopback. */
  readonly #exposed = new Set<string>()
  readonly #loggedAtMs = new Map<string, number>()
  #isRefreshing = false

  constructor(tls: Credentials | null, logger: Logger) {
    this.tls = tls
    this.#logger = logger
  }

  /** For people: what should be changed; empty if nothing should. */
  get warnings(): readonly string[] {
    return [this.#plain, this.#expiry, this.#refusal].filter((warning) => warning !== null)
  }

  /** Its part of `GET /status`. */
  get status(): { readonly certificateUntil: string | null; readonly warnings: readonly string[] } {
    const certificateUntil = this.tls === null ? null : new Date(this.tls.expiresAtMs).toISOString()
    return { certificateUntil, warnings: this.warnings }
  }

  /** A port is open at the host. */
  recordListener(host: string, audience: 'replicas' | 'clients' | 'Redis clients'): void {
    if (!isLoopback(host)) this.#exposed.add(audience)
  }

  /** Takes over new files of TLS, if there are any. That they are bad is a warning. */
  async refresh(): Promise<void> {
    if (this.#isRefreshing) return
    this.#isRefreshing = true
    try {
      const isNew = await this.tls?.refresh()
      if (isNew) this.#logger.info({ certificateUntil: this.status.certificateUntil }, 'new certificate loaded')
    } catch {
      // It says why.
    } finally {
      this.#isRefreshing = false
    }
  }

  /** Logs the warnings that are new, or were last logged long ago. */
  logWarnings(nowMs = Date.now()): void {
    for (const warning of this.warnings) {
      if (nowMs - (this.#loggedAtMs.get(warning) ?? Number.NEGATIVE_INFINITY) < REPEAT_MS) continue
      this.#loggedAtMs.set(warning, nowMs)
      this.#logger.warn({}, warning)
    }
  }

  get #plain(): string | null {
    if (this.tls !== null || this.#exposed.size === 0) return null
    const audiences = [...this.#exposed].join(', ')
    return `no TLS: anyone on the network can read and modify the traffic to and from ${audiences} (--tls-cert)`
  }

  get #refusal(): string | null {
    const refusal = this.tls?.refusal ?? null
    return refusal && `failed to load the new certificate; still using the old one: ${refusal}`
  }

  get #expiry(): string | null {
    if (this.tls === null) return null
    const { expiresAtMs: untilMs, validityMs: lifetimeMs } = this.tls
    const leftMs = untilMs - Date.now()
    if (leftMs > Math.min(lifetimeMs * LATE_PART, LATE_DAYS * DAY_MS)) return null
    const when = new Date(untilMs).toISOString()
    if (leftMs <= 0) return `the certificate expired at ${when}: new connections to this replica fail`
    return `the certificate expires at ${when}: replace it before then`
  }
}

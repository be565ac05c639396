import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { Credentials } from '../../tls/credentials.ts'
import { SecretFile, type Secrets } from '../../tls/secrets.ts'
import { isLoopback } from './addresses.ts'
import type { Logger } from './logger.ts'

/** The expiry warning starts when both at most this fraction of the validity and at most this many days are left. */
const LATE_PART = 1 / 6
const LATE_DAYS = 30

const DAY_MS = 86_400_000

/** A warning that still applies is logged again after this time. */
const REPEAT_MS = DAY_MS

export function tlsMissing(host: string, more = ''): EpaxosError {
  const what = `listening beyond loopback (${host}) needs TLS, or the secret and the data are sent in clear`
  const secure = 'set --tls-cert, --tls-key and --tls-ca (see `epaxos certs`), or --no-tls on a trusted network'
  return new EpaxosError(ErrorCode.configuration, `${what}: ${secure}; in the library, tls or tls: false${more}`)
}

/** The certificate and the secrets of a replica's ports, and the security warnings for the operator. */
export class Security {
  /** Null without TLS. */
  readonly tls: Credentials | null
  readonly secrets: Secrets
  /** What followers present to members. A follower's own ports do not accept it. */
  readonly followerSecrets: Secrets
  /** Whether listening beyond loopback needs TLS. */
  readonly requiresTls: boolean
  readonly #secretFile: SecretFile | null
  readonly #logger: Logger
  /** The kinds of connections that are served on a non-loopback address. */
  readonly #exposed = new Set<string>()
  readonly #loggedAtMs = new Map<string, number>()
  #isRefreshing = false

  constructor(
    tls: Credentials | null,
    logger: Logger,
    secrets: Secrets = null,
    requiresTls = false,
    followerSecrets: Secrets = null,
  ) {
    this.followerSecrets = followerSecrets
    this.secrets = secrets
    this.requiresTls = requiresTls
    this.#secretFile = secrets instanceof SecretFile ? secrets : null
    this.tls = tls
    this.#logger = logger
  }

  get warnings(): readonly string[] {
    return [this.#plain, this.#expiry, this.#refusal, this.#secretRefusal, this.#followerSecretRefusal].filter(
      (warning) => warning !== null,
    )
  }

  /** The security fields of `GET /status`. */
  get status(): { certificateUntil: string | null; secrets: readonly string[]; warnings: readonly string[] } {
    const certificateUntil = this.tls === null ? null : new Date(this.tls.expiresAtMs).toISOString()
    return { certificateUntil, secrets: this.#secretFile?.fingerprints ?? [], warnings: this.warnings }
  }

  /** The error for a port on this host; null if it may be opened. */
  refusalOf(host: string): EpaxosError | null {
    return this.requiresTls && this.tls === null && !isLoopback(host) ? tlsMissing(host) : null
  }

  /** Records that a port is open on the host, for the warning about missing TLS. */
  recordListener(host: string, audience: string): void {
    if (!isLoopback(host)) this.#exposed.add(audience)
  }

  /** Loads the secret files, if there are any. An invalid file results in a warning. */
  async reloadSecrets(): Promise<void> {
    if (await this.#secretFile?.reload()) this.#logger.info({ fingerprints: this.status.secrets }, 'new secrets loaded')
    const { followerSecrets } = this
    if (followerSecrets instanceof SecretFile && (await followerSecrets.reload()))
      this.#logger.info({}, 'new follower secrets loaded')
  }

  /** Loads the secret file and the TLS files if they have changed. Invalid files result in a warning. */
  async refresh(): Promise<void> {
    if (this.#isRefreshing) return
    this.#isRefreshing = true
    try {
      await this.reloadSecrets()
      const isNew = await this.tls?.refresh()
      if (isNew) this.#logger.info({ certificateUntil: this.status.certificateUntil }, 'new certificate loaded')
    } catch {
      // The credentials keep the reason for the failure, which `warnings` reports.
    } finally {
      this.#isRefreshing = false
    }
  }

  /** Logs the warnings that are new or were last logged more than `REPEAT_MS` ago. */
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

  get #secretRefusal(): string | null {
    const refusal = this.#secretFile?.refusal ?? null
    return refusal && `failed to reload the secret file; still using the old secrets: ${refusal}`
  }

  get #followerSecretRefusal(): string | null {
    const refusal = this.followerSecrets instanceof SecretFile ? this.followerSecrets.refusal : null
    return refusal && `failed to reload the follower secret file; still using the old secrets: ${refusal}`
  }

  get #expiry(): string | null {
    if (this.tls === null) return null
    const { expiresAtMs, validityMs } = this.tls
    const leftMs = expiresAtMs - Date.now()
    if (leftMs > Math.min(validityMs * LATE_PART, LATE_DAYS * DAY_MS)) return null
    const when = new Date(expiresAtMs).toISOString()
    if (leftMs <= 0) return `the certificate expired at ${when}: new connections to this replica fail`
    return `the certificate expires at ${when}: replace it before then`
  }
}

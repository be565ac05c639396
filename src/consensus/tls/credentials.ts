import type { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { type Stats, statSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { duplexPair } from 'node:stream'
import { connect, createSecureContext, createServer, type SecureContextOptions, type TLSSocket } from 'node:tls'
import { EpaxosError } from '../../core/base/errors.ts'
import { unencrypted } from '../base/input.ts'
import { certificatesIn, isPem, readPem } from './certificate.ts'
import { checkServerIdentity } from './host-check.ts'

/** The TLS files of a replica. Each is the path of a PEM file, or PEM text. */
export interface TlsFiles {
  /** The replica's certificate, followed by any intermediate certificates. */
  readonly cert: string
  readonly key: string
  /** The CA certificates that the certificates of all replicas are verified against. */
  readonly ca: string
}

/** The minimum TLS version. Not all clients support 1.3. */
export const TLS_VERSIONS = { minVersion: 'TLSv1.2' } as const

/** Minimal copies of `node:tls` types, because the published declarations must not depend on the types of Node.js. */
export interface SecureContext {
  readonly context: unknown
}
export interface SecureServer {
  setSecureContext(options: object): void
  once(event: 'close', listener: () => void): unknown
}

/** One loaded version of the files. */
interface Loaded {
  readonly options: SecureContextOptions
  readonly context: SecureContext
  /** Why the certificate is outside its validity period; null if it is valid now. */
  readonly validityError: string | null
  readonly expiresAtMs: number
  readonly validityMs: number
}

/** The certificate, key and CAs of a replica, used by all its ports and by its links to peers. */
export class Credentials {
  readonly #files: TlsFiles
  readonly #host: string
  readonly #servers = new Map<SecureServer, object>()
  #loaded: Loaded
  /** The fingerprint of the files when they were last read, successfully or not. */
  #stamp: string
  /** Why the last reload failed, leaving the previous files in use; null if it succeeded. */
  refusal: string | null = null

  /**
   * Reads the files. Rejects with an `EpaxosError` with code `configuration` if they do not match each other or are
   * unsuitable for a replica. An expired certificate is accepted, so that a restart still succeeds.
   * @param host the host at which peers reach this replica; the certificate must be valid for it
   */
  static async open(files: TlsFiles, host: string): Promise<Credentials> {
    const stamp = stampNow(files)
    return new Credentials(files, host, await load(files, host), stamp)
  }

  private constructor(files: TlsFiles, host: string, loaded: Loaded, stamp: string) {
    this.#files = files
    this.#host = host
    this.#loaded = loaded
    this.#stamp = stamp
  }

  /** The context for outgoing links to peers. */
  get context(): SecureContext {
    return this.#loaded.context
  }

  /** When the certificate, an intermediate or the CA expires, whichever is first. */
  get expiresAtMs(): number {
    return this.#loaded.expiresAtMs
  }

  /** The length of the validity period of the certificate that expires first. */
  get validityMs(): number {
    return this.#loaded.validityMs
  }

  /** The options for a `node:tls` or `node:https` server. */
  get options(): object {
    return this.#loaded.options
  }

  /** Applies every later {@link reload} to the server, until it closes. */
  serve(server: SecureServer, more: object = {}): void {
    this.#servers.set(server, more)
    server.once('close', () => this.#servers.delete(server))
  }

  /**
   * Reloads the files for new links and connections; open ones are not affected. Rejects with an `EpaxosError` with
   * code `configuration`, and changes nothing, if the files are invalid or outside their validity period.
   */
  async reload(): Promise<void> {
    const stamp = stampNow(this.#files)
    this.#stamp = stamp
    try {
      const loaded = await load(this.#files, this.#host)
      // Newer files are being read.
      if (this.#stamp !== stamp) return
      // The certificate may become valid without another change to the files.
      if (loaded.validityError !== null) this.#stamp = ''
      if (loaded.validityError !== null)
        throw new EpaxosError('configuration', `the new certificate ${loaded.validityError}`)
      this.refusal = null
      this.#loaded = loaded
    } catch (error) {
      this.refusal = (error as Error).message
      throw error
    }
    for (const [server, more] of this.#servers) server.setSecureContext({ ...this.#loaded.options, ...more })
  }

  /** Calls {@link reload} if a file has changed since the last read. Resolves with whether one had. */
  async refresh(): Promise<boolean> {
    const found: (Stats | undefined)[] = []
    // Sequential, because on a hanging disk each call blocks one of the few threads of Node.js.
    for (const path of pathsOf(this.#files)) found.push(await stat(path).catch(() => undefined))
    if (stampOf(found) === this.#stamp) return false
    await this.reload()
    return true
  }
}

function pathsOf({ cert, key, ca }: TlsFiles): string[] {
  return [cert, key, ca].filter((source) => !isPem(source))
}

function stampNow(files: TlsFiles): string {
  return stampOf(pathsOf(files).map((path) => statSync(path, { throwIfNoEntry: false })))
}

/** A fingerprint that changes when a file is written or replaced. */
function stampOf(found: readonly (Stats | undefined)[]): string {
  return found.map((file) => (file === undefined ? '' : `${file.ino} ${file.mtimeMs} ${file.size}`)).join()
}

async function load(files: TlsFiles, host: string): Promise<Loaded> {
  const cert = readPem(files.cert, 'certificate')
  const key = unencrypted(readPem(files.key, 'key', true))
  const ca = readPem(files.ca, 'CA certificate')
  const chain = certificatesIn(cert, 'certificate')
  const caCertificates = certificatesIn(ca, 'CA certificate')
  const options = { cert, key, ca, ...TLS_VERSIONS }
  const context = contextOf(options)
  const { server, client } = await tryHandshake(options, host)
  const verifyError = server ?? client
  const validityError = VALIDITY_ERRORS.get(verifyError) ?? null
  if (verifyError !== null && validityError === null) {
    const why = whyNot(verifyError, server === null, chain[0] as X509Certificate, host)
    throw new EpaxosError('configuration', `invalid certificate for this replica: ${why}`)
  }
  const last = await lastValid(chain, caCertificates, (cert, ca) => tryHandshake({ ...options, cert, ca }, host))
  const expiresAtMs = Date.parse(last.validTo)
  return { options, context, validityError, expiresAtMs, validityMs: expiresAtMs - Date.parse(last.validFrom) }
}

/** The verification errors that depend only on the current time. */
const VALIDITY_ERRORS = new Map<string | null, string>([
  ['CERT_HAS_EXPIRED', 'or its CA has expired'],
  ['CERT_NOT_YET_VALID', 'is not valid yet'],
])

/**
 * Finds the certificate that limits the validity of the chain: the latest expiry time up to which the unexpired
 * certificates still verify. A renewed CA may be present in several copies.
 */
async function lastValid(
  chain: readonly X509Certificate[],
  caCertificates: readonly X509Certificate[],
  judge: (cert: string, ca: string[]) => Promise<Verification>,
): Promise<X509Certificate> {
  const own = chain[0] as X509Certificate
  const endOf = ({ validTo }: X509Certificate) => Date.parse(validTo)
  const others = [...chain.slice(1), ...caCertificates].filter((one) => endOf(one) < endOf(own))
  for (const one of [own, ...others.sort((a, b) => endOf(b) - endOf(a))]) {
    if (endOf(one) <= Date.now()) return one
    const left = (all: readonly X509Certificate[]) => all.filter((other) => endOf(other) >= endOf(one)).map(String)
    const { server } = await judge(left(chain).join('\n'), left(caCertificates))
    if (server === null || server === 'CERT_NOT_YET_VALID') return one
  }
  return own
}

function whyNot(verifyError: string, isClientError: boolean, certificate: X509Certificate, host: string): string {
  if (verifyError === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    return `it is valid for ${certificate.subjectAltName ?? 'no host'}, but peers reach this replica at ${host}`
  }
  if (verifyError === 'INVALID_PURPOSE') {
    const whom = isClientError
      ? 'client authentication, which a replica needs to connect to its peers'
      : 'server authentication'
    return `its extended key usage does not allow ${whom}`
  }
  const isUnknownIssuer = /UNABLE_TO|SELF_SIGNED/.test(verifyError)
  return isUnknownIssuer ? `it is not signed by the given CA (${verifyError})` : `OpenSSL rejects it (${verifyError})`
}

/** OpenSSL's own check of the key, and that it belongs to the certificate. */
function contextOf(options: SecureContextOptions): SecureContext {
  try {
    return createSecureContext(options)
  } catch (error) {
    const { message } = error as Error
    throw new EpaxosError('configuration', `failed to load the certificate and key: ${message}`)
  }
}

/** The result of mutual verification with the same files: OpenSSL or Node.js error codes, or null on success. */
interface Verification {
  /** The client's verdict on the server certificate. */
  readonly server: string | null
  /** The server's verdict on the client certificate. */
  readonly client: string | null
}

/**
 * Runs an in-memory handshake between two replicas with these files, so that OpenSSL chooses among the CAs and checks
 * key usage exactly as it does between machines. Rejects with an `EpaxosError` with code `configuration` if the
 * handshake fails.
 * @param host the host that the certificate must be valid for
 */
async function tryHandshake(options: SecureContextOptions, host: string): Promise<Verification> {
  const [near, far] = duplexPair()
  const server = createServer({ ...options, requestCert: true, rejectUnauthorized: false })
  const client = connect({ ...options, socket: near, host, checkServerIdentity, rejectUnauthorized: false })
  try {
    server.emit('connection', far)
    const [[accepted]] = (await Promise.all([once(server, 'secureConnection'), once(client, 'secureConnect')])) as [
      [TLSSocket],
      unknown,
    ]
    return { server: verifyErrorOf(client), client: verifyErrorOf(accepted) }
  } catch (error) {
    const { reason = 'unknown' } = error as { reason?: string }
    throw new EpaxosError(
      'configuration',
      `TLS handshake failed with this certificate or key type (OpenSSL: ${reason})`,
    )
  } finally {
    for (const stream of [client, near, far]) stream.on('error', () => {}).destroy()
  }
}

/** Despite its types, Node.js returns a code string, except for a host name mismatch, where it returns an error. */
function verifyErrorOf({ authorized, authorizationError }: TLSSocket): string | null {
  if (authorized) return null
  const error = authorizationError as unknown as string | NodeJS.ErrnoException
  return typeof error === 'string' ? error : (error.code ?? error.message)
}

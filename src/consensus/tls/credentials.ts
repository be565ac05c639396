import type { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { type Stats, statSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { Duplex, PassThrough } from 'node:stream'
import { connect, createSecureContext, createServer, type SecureContextOptions, type TLSSocket } from 'node:tls'
import { EpaxosError } from '../errors.ts'
import { certificatesIn, isPem, readPem } from './certificate.ts'

/** What a replica shows others, and whom it believes. Each is the path of a file in PEM, or such a text itself. */
export interface TlsFiles {
  /** Its certificate, followed by those between it and its authority. */
  readonly cert: string
  readonly key: string
  /** The authorities of the certificates of all replicas. */
  readonly ca: string
}

/** The lowest version of TLS that is spoken: clients of Redis are not always new enough for 1.3. */
export const TLS_VERSIONS = { minVersion: 'TLSv1.2' } as const

/**
 * Types of `node:tls`, as far as they matter here: the declarations of the library must do without those of Node.js.
 */
export interface SecureContext {
  readonly context: unknown
}
export interface SecureServer {
  setSecureContext(options: object): void
  once(event: 'close', listener: () => void): unknown
}

/** One state of the files. */
interface Loaded {
  readonly options: SecureContextOptions
  readonly context: SecureContext
  /** Why nobody takes it at present, and others will or did; null if it is valid now. */
  readonly untimely: string | null
  readonly untilMs: number
  readonly lifetimeMs: number
}

/** The certificate, key and authorities of a replica, for all its ports and for its links to others. */
export class Credentials {
  readonly #files: TlsFiles
  readonly #host: string
  readonly #servers = new Map<SecureServer, object>()
  #loaded: Loaded
  /** Of the files when they were last read, good or bad. */
  #stamp: string
  /** Why the files that were read last do not serve, and those from before go on; null if they do. */
  refusal: string | null = null

  /**
   * Reads the files. Rejects with an `EpaxosError` with code `configuration` if they do not fit each other, or a
   * replica. An expired certificate is taken: who starts again with it goes on.
   * @param host at which the other replicas reach this one, which the certificate must name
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

  /** For links to other replicas. */
  get context(): SecureContext {
    return this.#loaded.context
  }

  /** When the certificate, one of its chain, or that of its authority expires. */
  get untilMs(): number {
    return this.#loaded.untilMs
  }

  /** For how long that one was made. */
  get lifetimeMs(): number {
    return this.#loaded.lifetimeMs
  }

  /** What a server of `node:tls` or `node:https` needs. */
  get options(): object {
    return this.#loaded.options
  }

  /** From now on the server gets what {@link reload} finds, until it closes. */
  serve(server: SecureServer, more: object = {}): void {
    this.#servers.set(server, more)
    server.once('close', () => this.#servers.delete(server))
  }

  /**
   * Reads the files again, for all new links and connections; those that are open go on. Rejects with an `EpaxosError`
   * with code `configuration`, and changes nothing, if they are bad, or not valid now.
   */
  async reload(): Promise<void> {
    const stamp = stampNow(this.#files)
    this.#stamp = stamp
    try {
      const loaded = await load(this.#files, this.#host)
      // Newer files are being read.
      if (this.#stamp !== stamp) return
      // Its time may come without another change of the files.
      if (loaded.untimely !== null) this.#stamp = ''
      if (loaded.untimely !== null) throw new EpaxosError('configuration', `the new certificate ${loaded.untimely}`)
      this.refusal = null
      this.#loaded = loaded
    } catch (error) {
      this.refusal = (error as Error).message
      throw error
    }
    for (const [server, more] of this.#servers) server.setSecureContext({ ...this.#loaded.options, ...more })
  }

  /** {@link reload}, if a file has changed since they were last read. Resolves with whether one had. */
  async refresh(): Promise<boolean> {
    const found: (Stats | undefined)[] = []
    // One after the other: on a disk that hangs, each takes one of the few threads of Node.js.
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

/** Differs when a file was written or replaced. */
function stampOf(found: readonly (Stats | undefined)[]): string {
  return found.map((file) => (file === undefined ? '' : `${file.ino} ${file.mtimeMs} ${file.size}`)).join()
}

async function load(files: TlsFiles, host: string): Promise<Loaded> {
  const cert = readPem(files.cert, 'certificate')
  const key = readPem(files.key, 'key')
  const ca = readPem(files.ca, 'certificate of the authority')
  const chain = certificatesIn(cert, 'certificate')
  const authorities = certificatesIn(ca, 'certificate of the authority')
  const options = { cert, key, ca, ...TLS_VERSIONS }
  const context = contextOf(options)
  const { server, client } = await tryHandshake(options, host)
  const objection = server ?? client
  const untimely = UNTIMELY.get(objection) ?? null
  if (objection !== null && untimely === null) {
    const why = whyNot(objection, server === null, chain[0] as X509Certificate, host)
    throw new EpaxosError('configuration', `the certificate does not fit this replica: ${why}`)
  }
  const last = await lastValid(chain, authorities, (cert, ca) => tryHandshake({ ...options, cert, ca }, host))
  const untilMs = Date.parse(last.validTo)
  return { options, context, untimely, untilMs, lifetimeMs: untilMs - Date.parse(last.validFrom) }
}

/** Others will take the certificate, or did. */
const UNTIMELY = new Map<string | null, string>([
  ['CERT_HAS_EXPIRED', 'has expired, or its authority has'],
  ['CERT_NOT_YET_VALID', 'is not valid yet'],
])

/**
 * The certificate whose end is that of the whole chain: the last one until which others take what is not expired then.
 * Of an authority that was renewed there may be several copies.
 */
async function lastValid(
  chain: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
  judge: (cert: string, ca: string[]) => Promise<Judged>,
): Promise<X509Certificate> {
  const own = chain[0] as X509Certificate
  const endOf = ({ validTo }: X509Certificate) => Date.parse(validTo)
  const others = [...chain.slice(1), ...authorities].filter((one) => endOf(one) < endOf(own))
  for (const one of [own, ...others.sort((a, b) => endOf(b) - endOf(a))]) {
    if (endOf(one) <= Date.now()) return one
    const left = (all: readonly X509Certificate[]) => all.filter((other) => endOf(other) >= endOf(one)).map(String)
    const { server } = await judge(left(chain).join('\n'), left(authorities))
    if (server === null || server === 'CERT_NOT_YET_VALID') return one
  }
  return own
}

function whyNot(objection: string, isOfClient: boolean, certificate: X509Certificate, host: string): string {
  if (objection === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    return `it names ${certificate.subjectAltName ?? 'nobody'}, but the other replicas reach this one at ${host}`
  }
  if (objection === 'INVALID_PURPOSE') {
    const whom = isOfClient
      ? 'clients (extended key usage), which a replica is to others'
      : 'servers (extended key usage)'
    return `it is not for ${whom}`
  }
  const isStranger = /UNABLE_TO|SELF_SIGNED/.test(objection)
  return isStranger ? `the given authority has not signed it (${objection})` : `OpenSSL refuses it (${objection})`
}

/** OpenSSL's own check of the key, and that it belongs to the certificate. */
function contextOf(options: SecureContextOptions): SecureContext {
  try {
    return createSecureContext(options)
  } catch (error) {
    const { message } = error as Error
    throw new EpaxosError('configuration', `the certificate and the key cannot be used: ${message}`)
  }
}

/** How two replicas with the same files judge each other: codes of OpenSSL or Node.js, null for no objection. */
interface Judged {
  /** The server's certificate, by whoever dials it. */
  readonly server: string | null
  /** The certificate of whoever dials, by the server. */
  readonly client: string | null
}

/**
 * A handshake between two replicas with these files, in memory. Which of several authorities counts, and for what a
 * certificate serves, OpenSSL decides here as it does between machines. Rejects with an `EpaxosError` with code
 * `configuration` if there is no handshake with them.
 * @param host that the certificate must name
 */
async function tryHandshake(options: SecureContextOptions, host: string): Promise<Judged> {
  const [there, back] = [new PassThrough(), new PassThrough()]
  const [near, far] = [
    Duplex.from({ readable: back, writable: there }),
    Duplex.from({ readable: there, writable: back }),
  ]
  const server = createServer({ ...options, requestCert: true, rejectUnauthorized: false })
  const client = connect({ ...options, socket: near, host, rejectUnauthorized: false })
  try {
    server.emit('connection', far)
    const [[accepted]] = (await Promise.all([once(server, 'secureConnection'), once(client, 'secureConnect')])) as [
      [TLSSocket],
      unknown,
    ]
    return { server: objectionOf(client), client: objectionOf(accepted) }
  } catch (error) {
    const { reason = 'unknown' } = error as { reason?: string }
    throw new EpaxosError('configuration', `TLS refuses the certificate, or the kind of its key (OpenSSL: ${reason})`)
  } finally {
    for (const stream of [client, near, far]) stream.on('error', () => {}).destroy()
  }
}

/** Node.js gives the code, whatever its types say; but an error for a wrong name. */
function objectionOf({ authorized, authorizationError }: TLSSocket): string | null {
  if (authorized) return null
  const error = authorizationError as unknown as string | NodeJS.ErrnoException
  return typeof error === 'string' ? error : (error.code ?? error.message)
}

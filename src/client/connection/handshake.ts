import { type Challenge, encodeHello, type Welcome } from '../../consensus/codec/client.ts'
import { CLIENT_VERSION, NONCE_BYTES, OLDEST_REPLICA_VERSION } from '../../consensus/codec/limits.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import {
  areEqual,
  MAX_ITERATIONS,
  MIN_ITERATIONS,
  proofOf,
  proveUser,
  saltedPassword,
  type UserKeys,
} from '../../store/users/credentials.ts'

/** An internal option: the keys derived from a user's password. A read replica logs in for its clients with them. */
export const USER_KEYS: unique symbol = Symbol('user keys')

/** The credentials of a client, and the cluster that it expects. */
export interface ClientCredentials {
  readonly secret?: Uint8Array | string
  readonly user?: string
  readonly password?: string
  readonly [USER_KEYS]?: UserKeys
  readonly clusterId?: string
}

/** Caches hashed passwords, keyed by password, salt and iterations, so that reconnecting is fast. */
const hashed = new Map<string, Promise<Uint8Array>>()
const MAX_HASHED = 16

const NO_PROOF = new Uint8Array(0)

/**
 * The client side of one handshake. With a user, authentication is mutual: the replica proves in its welcome, the last
 * message, that it has the user's keys.
 */
export class ClientHandshake {
  readonly #credentials: ClientCredentials
  /** Wraps the password hashing, so that the caller can suspend its timeout meanwhile. */
  pausing: (hashing: Promise<Uint8Array>) => Promise<Uint8Array> = (hashing) => hashing
  readonly #nonce = crypto.getRandomValues(new Uint8Array(NONCE_BYTES))
  /** The proof expected from the replica; null until the client has sent its own. */
  #expected: Uint8Array | null = null

  /** Throws an `EpaxosError` with code `configuration`. */
  constructor(credentials: ClientCredentials) {
    if ((credentials.user === undefined) !== ((credentials.password ?? credentials[USER_KEYS]) === undefined)) {
      throw new EpaxosError(ErrorCode.configuration, 'user and password must be given together')
    }
    this.#credentials = credentials
  }

  /** Builds the response to a replica's challenge. Rejects with an `EpaxosError` if the credentials are unusable. */
  async hello(challenge: Challenge): Promise<Uint8Array> {
    const { secret, user, password = '', clusterId = '' } = this.#credentials
    const hello = { version: CLIENT_VERSION, clusterId }
    if (user !== undefined) {
      const isFirst = challenge.salt.length === 0
      return encodeHello({
        ...hello,
        user,
        proof: isFirst ? this.#nonce : await this.#prove(challenge, user, password),
      })
    }
    // The hello is sent even if the replica needs a secret and this client has none. The replica then refuses, and its
    // refusal says whether the real cause is that it belongs to another cluster.
    if (!challenge.needsSecret || secret === undefined) return encodeHello({ ...hello, proof: NO_PROOF })
    const bytes = typeof secret === 'string' ? new TextEncoder().encode(secret) : secret
    return encodeHello({ ...hello, proof: await proofOf(bytes, challenge.nonce) })
  }

  /** Throws an `EpaxosError`: `malformed` if the replica is too old, `unauthorized` if its proof is invalid. */
  check({ version, proof }: Welcome): void {
    if (version < OLDEST_REPLICA_VERSION) {
      throw new EpaxosError(ErrorCode.malformed, `the replica uses client protocol version ${version}: upgrade it`)
    }
    if (this.#credentials.user === undefined) return
    if (this.#expected !== null && areEqual(proof, this.#expected)) return
    throw new EpaxosError(ErrorCode.unauthorized, 'failed to authenticate the replica: its password proof is invalid')
  }

  async #prove({ nonce, salt, iterations }: Challenge, user: string, password: string): Promise<Uint8Array> {
    if (iterations < MIN_ITERATIONS || iterations > MAX_ITERATIONS) {
      const range = `${MIN_ITERATIONS} to ${MAX_ITERATIONS}`
      throw new EpaxosError(
        ErrorCode.malformed,
        `invalid password hash iterations from the replica: must be ${range}, got ${iterations}`,
      )
    }
    const salted = this.#credentials[USER_KEYS] ?? (await this.pausing(hashedOnce(password, salt, iterations)))
    const exchange = { user, clientNonce: this.#nonce, serverNonce: nonce, salt, iterations }
    const { proof, signature } = await proveUser(salted, exchange)
    this.#expected = signature
    return proof
  }
}

function hashedOnce(password: string, salt: Uint8Array, iterations: number): Promise<Uint8Array> {
  const name = JSON.stringify([password, [...salt], iterations])
  const known = hashed.get(name)
  if (known !== undefined) return known
  const hashing = saltedPassword(password, salt, iterations)
  hashed.set(name, hashing)
  hashing.catch(() => hashed.delete(name))
  for (const oldest of hashed.keys()) {
    if (hashed.size <= MAX_HASHED) break
    hashed.delete(oldest)
  }
  return hashing
}

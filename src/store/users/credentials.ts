import { hexOf } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'

/**
 * A stored password, as in SCRAM-SHA-256 (RFC 5802, RFC 7677): it neither reveals the password nor suffices to
 * authenticate. This module runs in Node and in browsers; Node hashes off the event loop.
 */
export interface Credentials {
  /** {@link SALT_BYTES} random bytes. */
  readonly salt: Uint8Array
  /** The PBKDF2 iteration count, which makes each guess expensive. */
  readonly iterations: number
  /** The hash of the client's key. */
  readonly storedKey: Uint8Array
  /** The key with which a server proves that it knows the user. */
  readonly serverKey: Uint8Array
}

export const SALT_BYTES = 16
export const KEY_BYTES = 32

/** The count that OWASP recommends. It takes about 0.2 s of CPU time. */
export const ITERATIONS = 600_000
/** Clients refuse a lower count, because a fake server could brute-force the password from the proof. */
export const MIN_ITERATIONS = 100_000
/** Clients refuse a higher count, so that a server cannot keep them busy indefinitely. */
export const MAX_ITERATIONS = 10_000_000

export const MAX_PASSWORD_BYTES = 1024

const encoder = new TextEncoder()

/** Runs PBKDF2, the slow step. Rejects with code `configuration` in a browser context without Web Crypto. */
export async function saltedPassword(password: string, salt: Uint8Array, iterations: number): Promise<Uint8Array> {
  const bytes = encoder.encode(password.normalize('NFKC'))
  const key = await subtle().importKey('raw', bytes, 'PBKDF2', false, ['deriveBits'])
  const algorithm = { name: 'PBKDF2', hash: 'SHA-256', salt: new Uint8Array(salt), iterations }
  return new Uint8Array(await subtle().deriveBits(algorithm, key, 8 * KEY_BYTES))
}

export async function credentialsOf(
  password: string,
  iterations: number = ITERATIONS,
  salt: Uint8Array = crypto.getRandomValues(new Uint8Array(SALT_BYTES)),
): Promise<Credentials> {
  const salted = await saltedPassword(password, salt, iterations)
  const storedKey = await sha256(await hmac(salted, CLIENT_KEY))
  return { salt, iterations, storedKey, serverKey: await hmac(salted, SERVER_KEY) }
}

export async function isPassword(password: string, { salt, iterations, storedKey }: Credentials): Promise<boolean> {
  const found = await credentialsOf(password, iterations, salt)
  return areEqual(found.storedKey, storedKey)
}

/** Names the kind of proof, so that a proof made for another purpose is not valid here. */
const OF_SECRET = encoder.encode('epaxos client\0')

/** HMAC-SHA256 of the server's nonce under the secret of the cluster. Rejects like {@link saltedPassword}. */
export function proofOf(secret: Uint8Array, nonce: Uint8Array): Promise<Uint8Array> {
  return hmac(secret, Uint8Array.of(...OF_SECRET, ...nonce))
}

/** The values that client and server exchange before the proof. */
export interface Exchange {
  readonly user: string
  readonly clientNonce: Uint8Array
  readonly serverNonce: Uint8Array
  readonly salt: Uint8Array
  readonly iterations: number
}

/**
 * Computes the client's proof, which is valid for this exchange only, and the signature that the server must return.
 */
export async function proveUser(
  salted: Uint8Array | UserKeys,
  exchange: Exchange,
): Promise<{ readonly proof: Uint8Array; readonly signature: Uint8Array }> {
  const { clientKey, serverKey } =
    'clientKey' in salted
      ? salted
      : { clientKey: await hmac(salted, CLIENT_KEY), serverKey: await hmac(salted, SERVER_KEY) }
  const message = messageOf(exchange)
  const proof = xor(clientKey, await hmac(await sha256(clientKey), message))
  return { proof, signature: await hmac(serverKey, message) }
}

/** What a salted password gives, and what a server knows once it has verified a proof. They suffice to log in. */
export interface UserKeys {
  readonly clientKey: Uint8Array
  readonly serverKey: Uint8Array
}

/** Returns the keys behind a proof. They are the user's only if the proof is right. */
export async function keysOf(
  { storedKey, serverKey }: Credentials,
  exchange: Exchange,
  proof: Uint8Array,
): Promise<UserKeys> {
  return { clientKey: xor(await hmac(storedKey, messageOf(exchange)), proof), serverKey }
}

/** Verifies a client's proof, and returns the server's signature; null if the proof is wrong. */
export async function verifyProof(
  credentials: Credentials,
  exchange: Exchange,
  proof: Uint8Array,
): Promise<Uint8Array | null> {
  const { clientKey, serverKey } = await keysOf(credentials, exchange, proof)
  const isValid = proof.length === KEY_BYTES && areEqual(await sha256(clientKey), credentials.storedKey)
  return isValid ? hmac(serverKey, messageOf(exchange)) : null
}

/** Compares in constant time. */
export function areEqual(a: Uint8Array, b: Uint8Array): boolean {
  let difference = a.length ^ b.length
  for (let i = 0; i < a.length; i++) difference |= (a[i] as number) ^ (b[i] as number)
  return difference === 0
}

const CLIENT_KEY = encoder.encode('Client Key')
const SERVER_KEY = encoder.encode('Server Key')

/** The signed message names its purpose, so a proof cannot be reused elsewhere. Only its last part varies in length. */
function messageOf({ user, clientNonce, serverNonce, salt, iterations }: Exchange): Uint8Array {
  const nonces = `${hexOf(clientNonce)} ${hexOf(serverNonce)}`
  return encoder.encode(`epaxos user ${nonces} ${hexOf(salt)} ${iterations} ${user}`)
}

async function hmac(key: Uint8Array, message: Uint8Array): Promise<Uint8Array> {
  const algorithm = { name: 'HMAC', hash: 'SHA-256' }
  const imported = await subtle().importKey('raw', new Uint8Array(key), algorithm, false, ['sign'])
  return new Uint8Array(await subtle().sign('HMAC', imported, new Uint8Array(message)))
}

async function sha256(bytes: Uint8Array): Promise<Uint8Array> {
  return new Uint8Array(await subtle().digest('SHA-256', new Uint8Array(bytes)))
}

function xor(a: Uint8Array, b: Uint8Array): Uint8Array {
  return a.map((byte, at) => byte ^ (b[at] ?? 0))
}

function subtle(): SubtleCrypto {
  const found = globalThis.crypto?.subtle
  if (found !== undefined) return found
  throw new EpaxosError(
    ErrorCode.configuration,
    'password and secret authentication requires a secure context: https or localhost',
  )
}

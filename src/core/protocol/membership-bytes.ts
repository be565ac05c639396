import { EpaxosError, ErrorCode } from '../base/errors.ts'
import { INCARNATION_BYTES, MAX_MEMBER_ID, type MemberInfo, type Membership, membership } from './membership.ts'

/** The maximum size of a `HOST:PORT` address, in bytes of UTF-8. */
export const MAX_ADDRESS_BYTES = 262

const HEADER_BYTES = 16
const WORD_BYTES = 4
const MEMBER_BYTES = 4 + INCARNATION_BYTES + 2

/** The placeholder for an unknown incarnation. No data directory has this one. */
const NO_INCARNATION = new Uint8Array(INCARNATION_BYTES)

/** The last word in the encoding of a read-only epoch. It is neither a valid member id nor a valid machine version. */
const READ_ONLY = MAX_MEMBER_ID + 1

const writeText = new TextEncoder()
const readText = new TextDecoder('utf-8', { fatal: true })

/**
 * Encodes a membership. The same encoding is used in a Reconfigure, in checkpoints and in the `Closed` response.
 * Little-endian, no padding:
 *
 * ```
 * u32 epoch · u32 next id · u16 members · u16 format · u32 words, then per member in the order of rows:
 *   u32 id · 16 bytes of its incarnation, zeros for none · u16 bytes of its address · the address in UTF-8
 * then the words: u32 version of the machine · 2³²-1 if the epoch is read-only
 * ```
 *
 * Throws an `EpaxosError` with code `too_large` for an address of more than {@link MAX_ADDRESS_BYTES}. The sizes of the
 * quorums follow from the number of members.
 */
export function encodeMembership({ epoch, nextId, isReadOnly, clusterVersion, members }: Membership): Uint8Array {
  const addresses = members.map(({ address }) => addressBytes(address))
  const size = addresses.reduce((sum, address) => sum + MEMBER_BYTES + address.length, HEADER_BYTES)
  const words = [clusterVersion.machine, ...(isReadOnly ? [READ_ONLY] : [])]
  const bytes = new Uint8Array(size + WORD_BYTES * words.length)
  const view = new DataView(bytes.buffer)
  view.setUint32(0, epoch, true)
  view.setUint32(4, nextId, true)
  view.setUint16(8, members.length, true)
  view.setUint16(10, clusterVersion.format, true)
  view.setUint32(12, words.length, true)
  for (const [i, word] of words.entries()) view.setUint32(size + WORD_BYTES * i, word, true)
  let at = HEADER_BYTES
  for (const [row, { id, incarnation }] of members.entries()) {
    const address = addresses[row] as Uint8Array
    view.setUint32(at, id, true)
    bytes.set(incarnation ?? NO_INCARNATION, at + 4)
    view.setUint16(at + 4 + INCARNATION_BYTES, address.length, true)
    bytes.set(address, at + MEMBER_BYTES)
    at += MEMBER_BYTES + address.length
  }
  return bytes
}

/** Throws an `EpaxosError` with code `malformed` for bytes that {@link encodeMembership} cannot have produced. */
export function decodeMembership(bytes: Uint8Array): Membership {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  need(bytes.length >= HEADER_BYTES, 'truncated header')
  const count = view.getUint16(8, true)
  const members: MemberInfo[] = []
  let at = HEADER_BYTES
  for (let row = 0; row < count; row++) {
    need(at + MEMBER_BYTES <= bytes.length, `truncated member ${row}`)
    const length = view.getUint16(at + 4 + INCARNATION_BYTES, true)
    const end = at + MEMBER_BYTES + length
    need(length <= MAX_ADDRESS_BYTES && end <= bytes.length, `invalid address of member ${row}`)
    const incarnation = bytes.slice(at + 4, at + 4 + INCARNATION_BYTES)
    members.push({
      id: view.getUint32(at, true),
      address: addressOf(bytes.subarray(at + MEMBER_BYTES, end), row),
      incarnation: incarnation.every((byte) => byte === 0) ? null : incarnation,
    })
    at = end
  }
  need(at + WORD_BYTES * view.getUint32(12, true) === bytes.length, 'invalid size')
  need(at < bytes.length, 'missing machine version')
  const isReadOnly = view.getUint32(bytes.length - WORD_BYTES, true) === READ_ONLY
  const clusterVersion = { format: view.getUint16(10, true), machine: view.getUint32(at, true) }
  try {
    return membership(view.getUint32(0, true), members, { nextId: view.getUint32(4, true), isReadOnly, clusterVersion })
  } catch (cause) {
    throw malformed((cause as Error).message, cause)
  }
}

function addressBytes(address: string): Uint8Array {
  const bytes = writeText.encode(address)
  if (bytes.length <= MAX_ADDRESS_BYTES) return bytes
  throw new EpaxosError(ErrorCode.tooLarge, `address too long: at most ${MAX_ADDRESS_BYTES} bytes, got ${bytes.length}`)
}

function addressOf(bytes: Uint8Array, row: number): string {
  try {
    return readText.decode(bytes)
  } catch (cause) {
    throw malformed(`invalid address of member ${row}`, cause)
  }
}

function need(condition: boolean, what: string): asserts condition {
  if (!condition) throw malformed(what)
}

function malformed(what: string, cause?: unknown): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, `malformed membership: ${what}`, { cause })
}

/** Like {@link decodeMembership}, but returns null for invalid bytes. */
export function tryDecodeMembership(bytes: Uint8Array): Membership | null {
  try {
    return decodeMembership(bytes)
  } catch (error) {
    if (error instanceof EpaxosError) return null
    throw error
  }
}

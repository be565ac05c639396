import { readU32, writeU32 } from '../../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { addressesOf, type MemberInfo, type Membership, rowOf } from '../../../core/protocol/membership.ts'
import { decodeMembership, encodeMembership } from '../../../core/protocol/membership-bytes.ts'
import { CLUSTER_ID_BYTES } from '../../codec/limits.ts'
import type { CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'

/** The section of a checkpoint that holds an {@link EpochStart}; a checkpoint of epoch 0 has none. */
export const EPOCH_SECTION = 'epoch'

/** Describes the start of an epoch after the first. Every checkpoint of the epoch stores it (protocol.md §11). */
export interface EpochStart {
  /** The permanent id of the cluster: 32 hexadecimal digits. */
  readonly clusterId: string
  readonly members: Membership
  /** The members of the previous epoch. Removed members are notified, and may need this epoch's first checkpoint. */
  readonly previous: Membership
}

export function encodeEpochStart({ clusterId, members, previous }: EpochStart): Uint8Array {
  const parts = [encodeMembership(members), encodeMembership(previous)]
  const sizes = parts.map(({ length }) => {
    const size = new Uint8Array(4)
    writeU32(size, 0, length)
    return size
  })
  return Buffer.concat([Buffer.from(clusterId, 'hex'), ...parts.flatMap((part, i) => [sizes[i] as Uint8Array, part])])
}

/** Throws an `EpaxosError` with code `corrupt`. */
export function decodeEpochStart(bytes: Uint8Array): EpochStart {
  try {
    const clusterId = Buffer.from(bytes.subarray(0, CLUSTER_ID_BYTES)).toString('hex')
    const [members, next] = readMembership(bytes, CLUSTER_ID_BYTES)
    const [previous, end] = readMembership(bytes, next)
    if (end !== bytes.length || members.epoch !== previous.epoch + 1)
      throw new RangeError('invalid length, or the epochs are not consecutive')
    return { clusterId, members, previous }
  } catch (cause) {
    const why = (cause as Error).message
    throw new EpaxosError(ErrorCode.corrupt, `failed to read the membership from a checkpoint: ${why}`, { cause })
  }
}

function readMembership(bytes: Uint8Array, at: number): [Membership, number] {
  if (at + 4 > bytes.length) throw new RangeError('the section is truncated')
  const end = at + 4 + readU32(bytes, at)
  if (end > bytes.length) throw new RangeError('the section is truncated')
  return [decodeMembership(bytes.subarray(at + 4, end)), end]
}

/** Reads the epoch start of a checkpoint; null in epoch 0. Throws an `EpaxosError` with code `corrupt`. */
export function epochStartOf(reader: CheckpointReader): EpochStart | null {
  if (reader.header.epoch === 0) return null
  const start = decodeEpochStart(Buffer.concat([...reader.chunks(EPOCH_SECTION)]))
  if (start.members.epoch === reader.header.epoch) return start
  throw new EpaxosError(ErrorCode.corrupt, 'the header and the membership of a checkpoint have different epochs')
}

/**
 * Reads the current epoch of a data directory, which is the epoch of its newest checkpoint (protocol.md §11); null for
 * epoch 0. If that checkpoint is corrupt, an earlier checkpoint of the same epoch supplies the members. Corruption of
 * the state itself is detected and handled during the restore.
 *
 * @throws EpaxosError `corrupt` if the epoch cannot be determined: the replica must never rejoin an earlier epoch
 */
export function newestEpochStart(store: CheckpointStore): { readonly start: EpochStart; readonly id: number } | null {
  let newest: number | null = null
  const problems: string[] = []
  for (const number of [...store.complete].reverse()) {
    try {
      const reader = store.read(number)
      try {
        newest ??= reader.header.epoch
        if (reader.header.epoch !== newest) break
        const start = epochStartOf(reader)
        return start === null ? null : { start, id: reader.header.id }
      } finally {
        reader.close()
      }
    } catch (error) {
      if (!(error instanceof EpaxosError) || error.code !== ErrorCode.corrupt) throw error
      problems.push(error.message)
      if (newest === null) break
    }
  }
  if (problems.length > 0) throw corruptDirectory(problems)
  return null
}

/** The peers to dial: all members, plus those removed by the last change, which may not know of it. */
export function peersIn(start: EpochStart, id: number): ReadonlyMap<number, string> {
  const peers = new Map(addressesOf(start.members))
  const taken = new Set(peers.values())
  for (const { id: removedId, address } of removedMembers(start)) if (!taken.has(address)) peers.set(removedId, address)
  peers.delete(id)
  return peers
}

function removedMembers({ members, previous }: EpochStart): MemberInfo[] {
  return previous.members.filter(({ id }) => rowOf(members, id) < 0)
}

/** The member whose data directory has this incarnation, its random identifier; null if there is none. */
export function memberWith({ members }: Membership, incarnation: Uint8Array): MemberInfo | null {
  return members.find((member) => Buffer.compare(member.incarnation ?? NO_INCARNATION, incarnation) === 0) ?? null
}

const NO_INCARNATION = new Uint8Array(0)

const REMEDY =
  'No acknowledged write is lost as long as a majority of the other replicas have intact disks. This directory has ' +
  'lost votes and must not be used again: reattach an intact disk of this replica, or replace it with a new member'

/** The error for a data directory that has lost promises made to peers. Lists all problems found. */
export function corruptDirectory(problems: readonly string[]): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, `${problems.join('; ')}. ${REMEDY}`)
}

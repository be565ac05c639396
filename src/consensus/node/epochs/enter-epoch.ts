import { decodeRecords } from '../../../core/codec/core.ts'
import { decodeCoreSnapshot } from '../../../core/codec/core-snapshot.ts'
import type { Membership } from '../../../core/protocol/membership.ts'
import { type MemberRecord, type PeerRecord, RecordType, type StartRecord } from '../../../core/protocol/records.ts'
import type { SnapshotHead, SnapshotPart } from '../../../core/protocol/snapshot.ts'
import type { CheckpointReader } from '../../storage/checkpoints.ts'
import type { EpochStart } from '../checkpoints/epoch-start.ts'
import { STATE_SECTIONS, type WriteOptions, writeCheckpoint } from '../checkpoints/write-checkpoint.ts'

export interface EnterEpochOptions
  extends Omit<WriteOptions, 'clusterVersion' | 'members' | 'core' | 'state' | 'seal'> {
  /** The checkpoint of a peer. */
  readonly reader: CheckpointReader
  readonly start: EpochStart
  /** This replica's records of its own process starts and of those of its peers. */
  readonly records: readonly MemberRecord[]
}

/**
 * Rewrites the checkpoint of a peer in a later epoch as this replica's own (protocol.md §11). Completing it moves the
 * data directory to the later epoch atomically. The sender's votes and unexecuted instances are left out, because they
 * are not this replica's.
 *
 * Rejects with an `EpaxosError`: `corrupt` if the checkpoint is not what the sender wrote, or `storage`.
 */
export async function enterEpoch({ reader, records, ...options }: EnterEpochOptions): Promise<void> {
  const { start, id } = options
  // These reads throw if the checkpoint is corrupt, so they run before the write starts.
  const given = Buffer.concat([...reader.chunks('members')])
  const members = knownOfMembers(given, reader.header.id, start.members, id, records)
  const core = executedOnly(decodeCoreSnapshot(reader.chunks('core'), start.members), start.members, id)
  const state = STATE_SECTIONS.map((name) => ({ name, chunks: reader.chunks(name) }))
  await writeCheckpoint({ ...options, clusterVersion: start.members.clusterVersion, members, core, state })
}

/**
 * Merges what the sender and this replica know of each peer's latest process start. The replica must remember every
 * start that either has seen; otherwise a new member would admit a peer that runs on an outdated copy of its data
 * directory (protocol.md §9).
 *
 * @param given the encoded records of the sender
 * @param sender the id of the sender
 * @param id the id of this replica
 * @param own the records of this replica
 */
export function knownOfMembers(
  given: Uint8Array,
  sender: number,
  membership: Membership,
  id: number,
  own: readonly MemberRecord[],
): MemberRecord[] {
  const { members } = membership
  const known = new Map<number, PeerRecord>()
  const starts: MemberRecord[] = []
  const learn = (record: PeerRecord) => {
    const isNewer = record.start.number > (known.get(record.id)?.start.number ?? 0)
    const isMember = members.some((member) => member.id === record.id)
    if (isNewer && record.id !== id && isMember) known.set(record.id, record)
  }
  const learnSender = ({ number, nonce }: StartRecord) => {
    const incarnation = members.find((member) => member.id === sender)?.incarnation ?? null
    if (incarnation === null) return
    learn({ type: RecordType.peer, id: sender, incarnation, start: { number, nonce }, heard: 0 })
  }
  for (const record of own) {
    if (record.type === RecordType.peer) learn(record)
    else starts.push(record)
  }
  decodeRecords(given, membership, (record) => {
    if (record.type === RecordType.peer) learn(record)
    else if (record.type === RecordType.start) learnSender(record)
  })
  return [...starts, ...known.values()]
}

/** Strips from a protocol snapshot the sender's highest own slot, unexecuted instances and journal positions. */
function executedOnly(parts: Iterator<SnapshotPart>, { members }: Membership, id: number) {
  const first = parts.next().value as Extract<SnapshotPart, { kind: 'head' }>
  const row = members.findIndex((member) => member.id === id)
  const { head } = first
  // Each member proposes in the slots of its own row of the log. A removed replica has no row.
  const own = row < 0 ? 0 : Math.max(head.executed[row] as number, ...(head.beyond[row] as readonly number[]))
  const ownHead: SnapshotHead = { ...head, slot: own }
  function* kept(): Generator<SnapshotPart> {
    yield { kind: 'head', head: ownHead }
    for (let next = parts.next(); !next.done; next = parts.next()) {
      if (next.value.kind !== 'executed') continue
      yield { kind: 'executed', executed: { ...next.value.executed, batchNumber: 0, batchIndex: 0 } }
    }
  }
  return { head: ownHead, parts: kept, release: () => {} }
}

import { decodeRecords } from '../../codec/core.ts'
import { decodeCoreSnapshot } from '../../codec/core-snapshot.ts'
import type { Membership } from '../../protocol/membership.ts'
import { type MemberRecord, type PeerRecord, RecordType, type StartRecord } from '../../protocol/records.ts'
import type { SnapshotHead, SnapshotPart } from '../../protocol/snapshot.ts'
import type { CheckpointReader } from '../../storage/checkpoints.ts'
import type { EpochStart } from '../checkpoints/epoch-start.ts'
import { STATE_SECTIONS, type WriteOptions, writeCheckpoint } from '../checkpoints/write-checkpoint.ts'

export interface EnterEpochOptions extends Omit<WriteOptions, 'level' | 'members' | 'core' | 'state' | 'seal'> {
  /** The checkpoint of a peer. */
  readonly reader: CheckpointReader
  readonly start: EpochStart
  /** What this replica knows of starts and peers. */
  readonly records: readonly MemberRecord[]
}

/**
 * Makes the checkpoint of a peer in a later epoch this replica's own (protocol.md §11). From its end on, which is one
 * step, this directory is one of the later epoch. The giver's votes, and what it knows of instances that have not
 * executed, are left out: they are not this replica's.
 *
 * Rejects with an `EpaxosError`: `corrupt` if the checkpoint is not what its giver has written, or `storage`.
 */
export async function enterEpoch({ reader, records, ...options }: EnterEpochOptions): Promise<void> {
  const { start, id } = options
  // These read, and throw if a later epoch has made the checkpoint needless: before there is anything to abandon.
  const given = Buffer.concat([...reader.chunks('members')])
  const members = knownOfMembers(given, reader.header.id, start.members, id, records)
  const core = executedOnly(decodeCoreSnapshot(reader.chunks('core'), start.members), start.members, id)
  const state = STATE_SECTIONS.map((name) => ({ name, chunks: reader.chunks(name) }))
  await writeCheckpoint({ ...options, clusterVersion: start.members.clusterVersion, members, core, state })
}

/**
 * What both know of the starts of others: a start that one of them has met is one that the replica must not forget, or
 * a newcomer would believe each copy of a directory (protocol.md §9).
 *
 * @param given the records of a member
 * @param sender its id
 * @param id of this replica
 * @param own its records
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

/** The image without what is the giver's own: its slot, its open instances, and places in its journal. */
function executedOnly(parts: Iterator<SnapshotPart>, { members }: Membership, id: number) {
  const first = parts.next().value as Extract<SnapshotPart, { kind: 'head' }>
  const row = members.findIndex((member) => member.id === id)
  const { head } = first
  // A replica that was removed has no row, and will have no slots.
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

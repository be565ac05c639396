import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import {
  type ClusterVersion,
  FORMAT_VERSION,
  type StoredVersions,
  versionsOf,
} from '../../../core/protocol/cluster-version.ts'
import { rowOf } from '../../../core/protocol/membership.ts'
import type { StateMachine } from '../../execution/machine.ts'
import type { CheckpointStore } from '../../storage/checkpoints.ts'
import type { Owner } from '../../storage/directory.ts'
import type { Journal } from '../../storage/journal.ts'
import type { Identity } from '../../transport/transport.ts'

/**
 * Checks that the data directory can be used. A directory that has data but no membership has lost its checkpoint, and
 * with it the votes of its member (protocol.md §9). A directory whose checkpoint was copied from another directory
 * lacks those votes too. Throws an `EpaxosError` with code `corrupt` or `foreign_directory`.
 */
export function assertOwnDirectory(
  { members, id, incarnation }: Identity,
  journal: Journal | null,
  checkpoints: CheckpointStore | undefined,
): void {
  if (members === null) {
    if ((journal?.last ?? 0) + (checkpoints?.complete.length ?? 0) === 0) return
    const message = 'this replica was a member, but its checkpoint is corrupt or missing: replace it with a new replica'
    throw new EpaxosError(ErrorCode.corrupt, message)
  }
  const named = members.members[rowOf(members, id)]?.incarnation ?? null
  if (named === null || Buffer.compare(named, incarnation) === 0) return
  const message = `the checkpoint belongs to another data directory: it lists another incarnation for replica ${id}`
  throw new EpaxosError(ErrorCode.foreignDirectory, message)
}

/** Returns what a data directory records about its state machine. */
export function machineIn(machine: StateMachine): Required<StoredVersions> & Pick<Owner, 'machineKind'> {
  return { ...versionsOf(knownWith(machine)), machineKind: machine.keyspace?.kind ?? '' }
}

/** The highest cluster version that this binary and the state machine support. */
export function knownWith({ versioning }: StateMachine): ClusterVersion {
  return { format: FORMAT_VERSION, machine: versioning?.version ?? 0 }
}

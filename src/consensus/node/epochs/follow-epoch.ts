import { EpaxosError, ErrorCode } from '../../errors.ts'
import type { CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Journal } from '../../storage/journal.ts'
import { type EpochStart, epochStartOf, memberWith } from '../checkpoints/epoch-start.ts'
import { inSlices } from '../checkpoints/slices.ts'
import type { Clock } from '../clock.ts'
import { type EnterEpochOptions, enterEpoch } from './enter-epoch.ts'
import type { NodeView } from './epoch-links.ts'

export interface FollowOptions {
  /** The checkpoint of a peer in a later epoch, and the cluster of that peer. */
  readonly reader: CheckpointReader
  readonly clusterId: string
  readonly store: CheckpointStore
  readonly journal: Journal | null
  readonly clock: Clock
  readonly current: Pick<NodeView, 'identity' | 'beginning' | 'member' | 'joining'>
  readonly isClosing: () => boolean
  readonly failed: (error: Error) => void
}

/**
 * Follows the cluster into a later epoch (protocol.md §11): the checkpoint with which it begins becomes this replica's
 * own. Resolves with that beginning; with null for a joiner that no change has taken in yet: it only learns the state.
 *
 * Rejects with an `EpaxosError`: `malformed` for a checkpoint that is not for this replica, `corrupt`, `storage`, or
 * `closed` where nothing is to be followed any more.
 */
export async function follow(options: FollowOptions): Promise<EpochStart | null> {
  const { reader, clusterId, store, journal, clock, current } = options
  const { identity, beginning, joining } = current
  const start = epochStartOf(reader)
  const named = start === null ? null : memberWith(start.members, identity.incarnation)
  // A member prepares the change that takes it in.
  if (joining !== null && named === null) {
    await joining.learn(reader)
    return null
  }
  joining?.reset()
  if (start === null || start.clusterId !== clusterId || reader.header.cluster !== identity.cluster) {
    throw new EpaxosError(ErrorCode.malformed, 'a peer sent a checkpoint of another cluster')
  }
  // A replica that was removed serves the checkpoint, too: others may have missed the change as it did.
  const id = identity.members === null ? named?.id : identity.id
  if (id === undefined) {
    throw new EpaxosError(ErrorCode.malformed, 'a peer sent a checkpoint that does not list this replica as a member')
  }
  const throwIfAborted = () => {
    if (options.isClosing()) throw new EpaxosError(ErrorCode.closed, 'the replica is closed')
    // It has votes there, which the checkpoint knows nothing of. An epoch begins before the identity tells it.
    if (current.identity !== identity || current.beginning !== beginning) {
      throw new EpaxosError(ErrorCode.closed, 'another epoch has started on this replica in the meantime')
    }
  }
  // A damaged one is found before this replica gives way.
  for (const { name } of reader.sections) await inSlices(reader.chunks(name), clock, throwIfAborted)
  throwIfAborted()
  const records = (await current.member?.giveWay(start.members)) ?? []
  const entering = { reader, start, store, cluster: identity.cluster, id, records, clock, throwIfAborted }
  await enterOrFail({ ...entering, journal: journal?.last ?? 0 }, options)
  return start
}

/** If the disk refuses the checkpoint for which a replica has given way, only a restart leads back to where it was. */
async function enterOrFail(entering: EnterEpochOptions, { current, failed }: FollowOptions): Promise<void> {
  const { member } = current
  try {
    await enterEpoch(entering)
  } catch (error) {
    if (member === null) throw error
    if (!(error instanceof EpaxosError) || error.code !== ErrorCode.storage) {
      member.stay()
      throw error
    }
    failed(error)
    throw new EpaxosError(ErrorCode.closed, 'the replica has failed')
  }
}

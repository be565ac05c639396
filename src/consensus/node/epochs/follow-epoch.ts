import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { Clock } from '../../base/clock.ts'
import type { CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Journal } from '../../storage/journal.ts'
import { type EpochStart, epochStartOf, memberWith } from '../checkpoints/epoch-start.ts'
import { inSlices } from '../checkpoints/slices.ts'
import { type EnterEpochOptions, enterEpoch } from './enter-epoch.ts'
import type { NodeState } from './node-state.ts'

export interface FollowOptions {
  /** The checkpoint of a peer in a later epoch, and the cluster id of that peer. */
  readonly reader: CheckpointReader
  readonly clusterId: string
  readonly store: CheckpointStore
  readonly journal: Journal | null
  readonly clock: Clock
  readonly node: NodeState
  readonly failed: (error: Error) => void
}

/**
 * Follows the cluster into a later epoch (protocol.md §11) by adopting a peer's checkpoint of that epoch. Resolves with
 * the epoch start, or with null for a learner that has not been added yet and only loads the state.
 *
 * Rejects with an `EpaxosError`: `malformed` for a checkpoint that is not meant for this replica, `corrupt`, `storage`,
 * or `closed` if the replica has closed or has changed epochs in the meantime.
 */
export async function follow(options: FollowOptions): Promise<EpochStart | null> {
  const { reader, clusterId, store, journal, clock, node } = options
  const { identity, beginning, joining } = node
  const start = epochStartOf(reader)
  const named = start === null ? null : memberWith(start.members, identity.incarnation)
  // A member is preparing the change that adds this learner.
  if (joining !== null && named === null) {
    await joining.learn(reader)
    return null
  }
  joining?.reset()
  if (start === null || start.clusterId !== clusterId || reader.header.cluster !== identity.cluster) {
    throw new EpaxosError(ErrorCode.malformed, 'a peer sent a checkpoint of another cluster')
  }
  // A removed replica also adopts and serves the checkpoint: others may have missed the change too.
  const id = identity.members === null ? named?.id : identity.id
  if (id === undefined) {
    throw new EpaxosError(ErrorCode.malformed, 'a peer sent a checkpoint that does not list this replica as a member')
  }
  const throwIfAborted = () => {
    if (node.isClosing) throw new EpaxosError(ErrorCode.closed, 'the replica is closed')
    // If the replica has entered another epoch meanwhile, it may have voted there, and the checkpoint would erase those
    // votes. `beginning` is compared too, because it changes before `identity` does.
    if (node.identity !== identity || node.beginning !== beginning) {
      throw new EpaxosError(ErrorCode.closed, 'this replica has entered another membership epoch in the meantime')
    }
  }
  // Read the whole checkpoint first, to detect corruption before `giveWay` stops this replica from voting.
  for (const { name } of reader.sections) await inSlices(reader.chunks(name), clock, throwIfAborted)
  throwIfAborted()
  const records = (await node.member?.epochEnd.giveWay(start.members)) ?? []
  const entering = { reader, start, store, cluster: identity.cluster, id, records, clock, throwIfAborted }
  await enterOrFail({ ...entering, journal: journal?.last ?? 0 }, options)
  return start
}

/**
 * Writes the checkpoint as this replica's own. If the checkpoint is unusable, the member resumes voting. If the disk
 * fails, the replica stops, and a restart finds out which epoch the directory is in.
 */
async function enterOrFail(entering: EnterEpochOptions, { node, failed }: FollowOptions): Promise<void> {
  const { member } = node
  try {
    await enterEpoch(entering)
  } catch (error) {
    if (member === null) throw error
    if (!(error instanceof EpaxosError) || error.code !== ErrorCode.storage) {
      member.epochEnd.stay()
      throw error
    }
    failed(error)
    throw new EpaxosError(ErrorCode.closed, 'the replica has failed')
  }
}

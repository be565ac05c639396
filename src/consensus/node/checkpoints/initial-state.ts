/**
 * The state of the machine before its first command. A journal that no checkpoint precedes is replayed on top of it:
 * a machine that keeps its state in a file would otherwise apply every command again.
 *
 * It is kept in a separate store, because a directory with an ordinary checkpoint counts as having been in a cluster.
 */

import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { type ClusterVersion, clusterVersionOf, versionsOf } from '../../../core/protocol/cluster-version.ts'
import type { Clock } from '../../base/clock.ts'
import type { StateMachine } from '../../execution/machine.ts'
import { beginMachineRestore, captureMachine, MACHINE_SECTIONS } from '../../execution/machine-snapshot.ts'
import type { CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import { knownWith } from '../identity/own-directory.ts'
import { corruptDirectory } from './epoch-start.ts'
import { inSlices } from './slices.ts'

/** Opens the store of the initial state. The caller closes it. */
export type OpenInitialState = () => Promise<CheckpointStore>

/** A machine with `keyspace` lives in memory and always starts empty, so its initial state need not be stored. */
function hasInitialState({ keyspace }: StateMachine): boolean {
  return keyspace === undefined
}

/**
 * Stores the state of the machine in a directory that has no journal values yet. It keeps what an earlier start has
 * stored, since that start may have been killed while it overwrote the machine. Rejects with `storage`.
 */
export async function storeInitialState(open: OpenInitialState, machine: StateMachine): Promise<void> {
  if (!hasInitialState(machine)) return
  const store = await open()
  try {
    if (store.complete.length === 0) await write(store, machine)
  } finally {
    await store.close()
  }
}

async function write(store: CheckpointStore, machine: StateMachine): Promise<void> {
  const version = knownWith(machine)
  machine.versioning?.useVersion(version)
  const snapshot = captureMachine(machine)
  try {
    const place = { cluster: '', id: 0, epoch: 0, journal: 0, executed: [], beyond: [] }
    const writer = store.begin({ ...versionsOf(version), ...place })
    for (const { name, chunks } of snapshot.sections) for (const chunk of chunks) await writer.append(name, chunk)
    await writer.finish()
  } finally {
    snapshot.release()
  }
}

/**
 * Resets the machine to its initial state. Rejects with `corrupt` if that is lost.
 *
 * @param version the cluster version of the first epoch
 */
export async function restoreInitialState(
  open: OpenInitialState,
  machine: StateMachine,
  version: ClusterVersion,
  clock: Clock,
): Promise<void> {
  if (!hasInitialState(machine)) return
  const store = await open()
  try {
    const reader = await readVerified(store, clock)
    machine.versioning?.useVersion(clusterVersionOf(reader.header))
    const { steps, finish } = beginMachineRestore(machine, (section) => reader.chunks(section))
    await inSlices(steps, clock)
    finish()
    machine.versioning?.useVersion(version)
  } finally {
    await store.close()
  }
}

async function readVerified(store: CheckpointStore, clock: Clock): Promise<CheckpointReader> {
  try {
    const reader = store.latest()
    if (reader === null) throw new EpaxosError(ErrorCode.corrupt, 'it does not exist')
    for (const section of MACHINE_SECTIONS) await inSlices(reader.chunks(section), clock)
    return reader
  } catch (error) {
    if (!(error instanceof EpaxosError) || error.code !== ErrorCode.corrupt) throw error
    throw corruptDirectory([`failed to read the initial state of the state machine: ${error.message}`])
  }
}

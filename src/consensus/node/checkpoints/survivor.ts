import { coalesced } from '../../../core/base/chunks.ts'
import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { loadEngine } from '../../../core/engine/index.ts'
import { versionsOf } from '../../../core/protocol/cluster-version.ts'
import { initialMembership, type Membership, rowOf } from '../../../core/protocol/membership.ts'
import { RecordType } from '../../../core/protocol/records.ts'
import type { SnapshotPart } from '../../../core/protocol/snapshot.ts'
import { assertNames } from '../../execution/arguments.ts'
import { claim } from '../../execution/capabilities.ts'
import { closeMachine } from '../../execution/lifecycle.ts'
import type { MachineFactory, StateMachine } from '../../execution/machine.ts'
import { BackupEncoder, type BackupInfo } from '../../storage/backup-file.ts'
import type { CheckpointHeader, CheckpointStore } from '../../storage/checkpoints.ts'
import { DataDirectory, readIdentity } from '../../storage/directory.ts'
import { storageError } from '../../storage/environment.ts'
import type { Journal } from '../../storage/journal.ts'
import { openCheckpoints } from '../../storage/lmdb-checkpoints.ts'
import { NewFile } from '../../storage/new-file.ts'
import { realClock } from '../base/clock.ts'
import { SILENT, warn } from '../base/logger.ts'
import { Incarnations } from '../identity/incarnations.ts'
import { knownWith, machineIn } from '../identity/own-directory.ts'
import { newestEpochStart } from './epoch-start.ts'
import { PoisonDetector } from './poison.ts'
import { batchReader, OfflineReplica, replayJournal, restoreCheckpoint } from './restore.ts'
import { assertSkippable, parseSkip } from './skip.ts'
import { BACKUP_SECTIONS } from './write-checkpoint.ts'

/** The instances that a data directory knows of but that are not in its state, as `row.slot`. */
export interface MayBeLost {
  /** Committed, but a dependency is missing here. Other replicas may have acknowledged them. */
  readonly committed: readonly string[]
  /** Proposed, but not known to be committed. They may have been committed and acknowledged, even by this replica. */
  readonly undecided: readonly string[]
  /** Skipped on request, with all of their commands. Other replicas may have executed and acknowledged them. */
  readonly skipped: readonly string[]
}

/** The state that one replica has on its disk. */
export interface Survivor {
  readonly about: BackupInfo
  readonly header: CheckpointHeader
  readonly mayBeLost: MayBeLost
  /** The bytes of a backup of this state. Can be iterated once. */
  readonly pieces: Iterable<Uint8Array>
}

export interface BackUpSurvivorOptions {
  /** The data directory of a replica that is stopped. */
  readonly data: string
  /** The path of the backup; it must not exist. */
  readonly file: string
  /** A new state machine of the kind that the cluster runs. It is overwritten, executes the journal, and is closed. */
  readonly machine: StateMachine | MachineFactory
  /**
   * The instances to leave out because they hold a poison command, as `epaxos inspect` names them for this directory:
   * `['0.17']`. Every command in their batches is lost. Default: none.
   */
  readonly skip?: readonly string[]
}

/**
 * Writes a backup from the data directory of a stopped replica, for a cluster that has lost its quorum, has diverged,
 * or cannot get past a poison command (docs/backup.md). The backup lacks the writes that this replica had not executed.
 * If the machine replays the journal to another state than the replica had, that is reported as a process warning.
 * The result's `mayBeLost` lists the instances (`row.slot`) that the directory knows of but the backup lacks, as
 * `committed`, `undecided` and `skipped`.
 *
 * @throws EpaxosError `exists`, `foreign_directory`, `locked` while the replica runs, `corrupt`, `disk_full`,
 *   `storage`, or `configuration`, also for an instance in `skip` that is unknown or already in the checkpoint
 */
export async function backUpSurvivor(options: BackUpSurvivorOptions): Promise<Omit<Survivor, 'pieces'>> {
  assertNames('an offline backup', options, ['data', 'file', 'machine', 'skip'], ErrorCode.configuration)
  const machine = claim(options.machine)
  try {
    return await writeBackup(options, machine)
  } finally {
    await closeMachine(machine, (message) => warn(SILENT, message))
  }
}

async function writeBackup(options: BackUpSurvivorOptions, machine: StateMachine): Promise<Omit<Survivor, 'pieces'>> {
  const skip = parseSkip(options.skip ?? [])
  const created = await NewFile.create(options.file)
  try {
    const { pieces, ...survivor } = await readSurvivor(options.data, machine, new Date().toISOString(), skip)
    for (const piece of pieces) await created.write(piece)
    await created.finish()
    return survivor
  } catch (error) {
    await created.abandon()
    throw error
  }
}

const MISMATCH =
  'the journal replays to another state than the replica had: values in the backup may differ from the results that ' +
  'clients received'

/** The chunks of a machine may be of any size, so they are split into pieces of at most this. */
const MAX_CHUNK_BYTES = 64 << 10

/**
 * Reads the state from the data directory of a stopped replica: the last checkpoint, plus every committed instance in
 * the journal that can be executed. Without `skip`, the result is a state that the cluster once had. It lacks whatever
 * this replica did not know to be committed. The directory is not modified, except for its lock and the file that lists
 * failed executions.
 *
 * @param machine an empty state machine of the kind that the cluster runs
 * @param skip the instances to leave out, as `row.slot`
 * @throws EpaxosError `foreign_directory`, `locked` while the replica runs, `corrupt`, `storage`, or `configuration`
 */
export async function readSurvivor(
  path: string,
  machine: StateMachine,
  takenAt: string,
  skip: ReadonlySet<string> = new Set(),
): Promise<Survivor> {
  const identity = await readIdentity(path).catch((error) => {
    throw storageError(`failed to read ${path}`, error)
  })
  if (identity === null) throw new EpaxosError(ErrorCode.foreignDirectory, `${path} is not a replica's data directory`)
  const { cluster, id: initialId, replicas } = identity
  const directory = await DataDirectory.open(path, { cluster, id: initialId, replicas, ...machineIn(machine) })
  let journal: Journal | null = null
  let store: CheckpointStore | null = null
  try {
    journal = await directory.openJournal()
    store = await openCheckpoints(directory.checkpointsPath)
    const { state, members, clusterId, id } = await readState(directory, machine, journal, store, skip)
    const versions = versionsOf(members.clusterVersion)
    const about = { ...versions, cluster, clusterId, replicas: members.quorums.replicas, takenAt }
    return survivorOf(state, about, id, journal.last, skip)
  } finally {
    await store?.close()
    await journal?.close()
    await directory.close()
  }
}

async function readState(
  directory: DataDirectory,
  machine: StateMachine,
  journal: Journal,
  store: CheckpointStore,
  skip: ReadonlySet<string>,
) {
  const { cluster, id: initialId, replicas, incarnation } = directory.owner
  const origin = directory.origin ?? undefined
  const newest = newestEpochStart(store)
  if (newest === null && replicas === 0) {
    throw new EpaxosError(ErrorCode.foreignDirectory, 'the directory belongs to a replica that was never a member')
  }
  const initial = () =>
    initialMembership(
      Array.from({ length: replicas }, (_, row) => `replica-${row}:1`),
      { clusterVersion: directory.initialVersion },
    )
  const members = newest?.start.members ?? initial()
  const id = newest?.id ?? initialId
  const engine = await loadEngine({ replicas: members.quorums.replicas })
  // A replica that was removed has a state, too.
  const row = Math.max(0, rowOf(members, id))
  const state = new OfflineReplica({ members, row, engine, machine, readBatch: batchReader(journal, members), skip })
  const { core, executor } = state
  const bytes = Buffer.from(incarnation, 'hex')
  // `settle` would delete older checkpoints. It is disabled, because this directory may be the only copy left.
  const kept = { complete: store.complete, read: (number: number) => store.read(number), settle: () => {} }
  const restored = origin === undefined ? {} : { origin }
  const identity = {
    cluster,
    members,
    id,
    incarnation: bytes,
    address: '',
    clientUrl: '',
    known: knownWith(machine),
    ...restored,
  }
  const incarnations = new Incarnations({
    options: { identity, epochStart: newest?.start ?? null, startNonce: new Uint8Array(16) },
    journal: { write: async () => 0 },
  })
  const makeEngine = ({ quorums }: Membership) => loadEngine({ replicas: quorums.replicas })
  const parts = { core, executor, machine, makeEngine, incarnations, hasState: false, clock: realClock, logger: SILENT }
  const openInitialState = () => openCheckpoints(directory.initialStatePath)
  const onMismatch = () => warn(SILENT, MISMATCH)
  const { number } = await restoreCheckpoint({ ...parts, store: kept, journal, identity, openInitialState, onMismatch })
  assertSkippable(skip, { directory: directory.path, members, core, journal, after: number })
  // A poison command crashes or hangs every replica. Only this replay can skip it, and so find a second one after it.
  const poison = new PoisonDetector({
    directory: directory.path,
    epoch: members.epoch,
    executor,
    machine,
    logger: SILENT,
  })
  try {
    await replayJournal(journal, number, members, { ...parts, onMismatch, execute: () => state.execute() })
    incarnations.restored()
    state.end(journal.last)
  } catch (error) {
    poison.stop(error)
    throw error
  }
  poison.stop()
  return { state, members, clusterId: incarnations.handshakeState.clusterId, id }
}

function survivorOf(
  { core, executor }: OfflineReplica,
  about: BackupInfo,
  id: number,
  journal: number,
  skip: ReadonlySet<string>,
): Survivor {
  const snapshot = core.snapshot()
  const { epoch, executed, beyond } = snapshot.head
  const { formatVersion, machineVersion = 0, cluster } = about
  const header = { formatVersion, machineVersion, cluster, id, epoch, journal, executed, beyond }
  const mayBeLost = lostOf(snapshot.parts(), skip)
  snapshot.release()
  const execution = executor.capture()
  function* pieces(): Iterable<Uint8Array> {
    const encoder = new BackupEncoder()
    try {
      yield encoder.begin(about)
      for (const { name, chunks } of execution.sections) {
        if (!BACKUP_SECTIONS.includes(name)) continue
        for (const chunk of splitChunks(coalesced(chunks))) yield encoder.chunk(name, chunk)
      }
    } finally {
      execution.release()
    }
    yield encoder.end(header)
  }
  return { about, header, mayBeLost, pieces: pieces() }
}

function lostOf(parts: Iterable<SnapshotPart>, skip: ReadonlySet<string>): MayBeLost {
  const committed = new Set<string>()
  const undecided = new Set<string>()
  for (const part of parts) {
    if (part.kind !== 'open') continue
    const { type, row, slot } = part.record
    if (skip.has(`${row}.${slot}`)) continue
    // A ballot promise alone does not imply a command.
    if (type === RecordType.com) committed.add(`${row}.${slot}`)
    else if (type !== RecordType.bal && type !== RecordType.idx) undecided.add(`${row}.${slot}`)
  }
  for (const name of committed) undecided.delete(name)
  return { committed: [...committed], undecided: [...undecided], skipped: [...skip] }
}

function* splitChunks(chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
  for (const chunk of chunks) {
    for (let at = 0; at < chunk.length; at += MAX_CHUNK_BYTES) yield chunk.subarray(at, at + MAX_CHUNK_BYTES)
  }
}

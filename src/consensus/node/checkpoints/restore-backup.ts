import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { loadEngine } from '../../../core/engine/index.ts'
import {
  type ClusterVersion,
  clusterVersionOf,
  clusterVersionText,
  supports,
} from '../../../core/protocol/cluster-version.ts'
import { initialMembership } from '../../../core/protocol/membership.ts'
import { MAX_REPLICAS } from '../../../core/protocol/quorums.ts'
import { assertNames } from '../../execution/arguments.ts'
import { claim } from '../../execution/capabilities.ts'
import { closeMachine } from '../../execution/lifecycle.ts'
import type { MachineFactory, StateMachine } from '../../execution/machine.ts'
import { BackupFile, type BackupInfo, type Progress } from '../../storage/backup-file.ts'
import type { CheckpointHeader } from '../../storage/checkpoints.ts'
import { DataDirectory } from '../../storage/directory.ts'
import { DEFAULT_JOURNAL, JOURNAL_KINDS, type JournalKind } from '../../storage/journal.ts'
import { openCheckpoints } from '../../storage/lmdb-checkpoints.ts'
import { realClock } from '../base/clock.ts'
import { SILENT, warn } from '../base/logger.ts'
import { isClusterName } from '../identity/cluster-name.ts'
import { knownWith, machineIn } from '../identity/own-directory.ts'
import { OfflineReplica } from './restore.ts'
import { writeCheckpoint } from './write-checkpoint.ts'

export interface RestoreBackupOptions {
  /** The path of the backup: the same file for every member of the new cluster. */
  readonly file: string
  /** The data directory to create. It must be empty or not exist. */
  readonly data: string
  /** The id of the new member, from 0. */
  readonly id: number
  /** How many members the new cluster has. */
  readonly replicas: number
  /** The name of the new cluster. Default `local`. A shard keeps only its own keys (docs/shards.md). */
  readonly cluster?: string
  /** Whether the directory keeps its journal in plain files, which is the default, or in LMDB. */
  readonly journal?: JournalKind
  /** A new state machine of the kind that the old cluster ran. It is overwritten, and closed. */
  readonly machine: StateMachine | MachineFactory
  /**
   * New fencing tokens of the key-value store are greater than this; 0 continues those of the backup. It must be the
   * same for every member. Default: at least 10¹², and above all tokens of the old cluster.
   */
  readonly tokenFloor?: number | undefined
  readonly progress?: Progress
}

const OPTIONS = ['file', 'data', 'id', 'replicas', 'cluster', 'journal', 'machine', 'tokenFloor', 'progress']

const OTHER_MACHINE = 'call restoreBackup with the state machine of the application that took it'

/** Disk space needed in addition to the state: LMDB's own pages for the checkpoint and the journal. */
const SPARE_BYTES = 1 << 20

export interface RestoredBackup {
  readonly about: BackupInfo
  readonly header: CheckpointHeader
  /** Identifies the backup. Members bootstrap a cluster together only if they all have the same digest. */
  readonly digest: string
  readonly bytes: number
  /** The token floor that the restore has set; 0 for none. */
  readonly tokenFloor: number
}

/**
 * Creates the data directory for a member of a new cluster, with the state of a backup. The new cluster starts in epoch
 * 0 with new incarnations. It keeps the sessions, but nothing of the old log (docs/backup.md). Afterwards, start the
 * member as usual.
 *
 * @throws EpaxosError `not_a_backup`, `wrong_format`, `corrupt`, `exists`, `disk_full`, `storage`, `locked`, or
 *   `configuration`
 */
export async function restoreBackup(options: RestoreBackupOptions): Promise<RestoredBackup> {
  assertNames('a restore', options, OPTIONS, ErrorCode.configuration)
  const machine = claim(options.machine)
  try {
    return await createDirectory(options, machine)
  } finally {
    await closeMachine(machine, (message) => warn(SILENT, message))
  }
}

async function createDirectory(options: RestoreBackupOptions, machine: StateMachine): Promise<RestoredBackup> {
  const { file, data, id, replicas, cluster = 'local', journal = DEFAULT_JOURNAL, progress } = options
  check(
    isCount(replicas) && replicas >= 1 && replicas <= MAX_REPLICAS,
    `invalid replicas: must be 1 to ${MAX_REPLICAS}, got ${replicas}`,
  )
  check(isCount(id) && id < replicas, `invalid id: must be 0 to ${replicas - 1}, got ${id}`)
  check(isClusterName(cluster), `invalid cluster name: ${cluster}`)
  check(JOURNAL_KINDS.includes(journal), `invalid journal: must be ${JOURNAL_KINDS.join(' or ')}, got ${journal}`)
  const hasTokens = machine.keyspace?.raiseTokens !== undefined
  check(hasTokens || !options.tokenFloor, 'invalid token floor: only the key-value store has fencing tokens')
  const backup = await BackupFile.open(file, progress)
  try {
    const { about, digest, bytes, reader } = backup
    // Placeholder addresses suffice, because addresses may change with each start.
    const addresses = Array.from({ length: replicas }, (_, row) => `replica-${row}:1`)
    const [written, clusterVersion] = [clusterVersionOf(reader.header), knownWith(machine)]
    if (!supports(clusterVersion, written)) {
      const remedy = written.machine > clusterVersion.machine ? `: ${OTHER_MACHINE}` : ''
      throw new EpaxosError(
        ErrorCode.wrongFormat,
        `the backup requires ${clusterVersionText(written)}, ` +
          `but this binary supports only ${clusterVersionText(clusterVersion)}${remedy}`,
      )
    }
    const members = initialMembership(addresses, { clusterVersion })
    const state = new OfflineReplica({
      members,
      row: id,
      engine: await loadEngine({ replicas }),
      machine,
      readBatch: null,
    })
    state.end(0)
    machine.versioning?.useVersion(written)
    try {
      state.executor.restore((section) => reader.chunks(section))
    } catch (cause) {
      // A backup does not name its state machine, but the checksums of the file have been verified.
      if (machine.keyspace === undefined || (cause as EpaxosError).code !== ErrorCode.corrupt) throw cause
      const why = `the backup is intact, but not of a key-value store: ${OTHER_MACHINE}`
      throw new EpaxosError(ErrorCode.wrongFormat, why, { cause })
    }
    machine.versioning?.useVersion(clusterVersion)
    machine.keyspace?.adoptBackup(cluster, about.cluster)
    const { tokenFloor: wanted } = options
    const tokenFloor = wanted === 0 ? 0 : (machine.keyspace?.raiseTokens?.(cluster, wanted, Date.now()) ?? 0)
    state.executor.sessions.resetClaims()
    const owner = { cluster, id, replicas, ...machineIn(machine) }
    const fill = (path: string) => writeOnly(path, cluster, id, members.clusterVersion, state)
    await DataDirectory.restore(data, owner, { origin: digest, tokenFloor }, bytes + SPARE_BYTES, fill, journal)
    return { about, header: reader.header, digest, bytes, tokenFloor }
  } finally {
    await backup.close()
  }
}

/** Writes the only checkpoint of a directory whose journal is empty. */
async function writeOnly(
  path: string,
  cluster: string,
  id: number,
  clusterVersion: ClusterVersion,
  { core, executor }: OfflineReplica,
): Promise<void> {
  const store = await openCheckpoints(path)
  try {
    const contents = {
      clusterVersion,
      start: null,
      members: [],
      core: core.snapshot(),
      state: executor.capture().sections,
    }
    await writeCheckpoint({ ...contents, store, cluster, id, journal: 0, clock: realClock, throwIfAborted: () => {} })
  } finally {
    await store.close()
  }
}

function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0
}

function check(condition: boolean, message: string): asserts condition {
  if (!condition) throw new EpaxosError(ErrorCode.configuration, message)
}

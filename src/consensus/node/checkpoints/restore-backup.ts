import { loadEngine } from '../../engine/index.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import { assertNames } from '../../execution/arguments.ts'
import type { StateMachine } from '../../execution/machine.ts'
import { type ClusterVersion, clusterVersionOf, clusterVersionText, supports } from '../../protocol/cluster-version.ts'
import { initialMembership } from '../../protocol/membership.ts'
import { MAX_REPLICAS } from '../../protocol/quorums.ts'
import { type About, BackupFile, type Progress } from '../../storage/backup-file.ts'
import type { CheckpointHeader } from '../../storage/checkpoints.ts'
import { DataDirectory } from '../../storage/directory.ts'
import { DEFAULT_JOURNAL, JOURNAL_KINDS, type JournalKind } from '../../storage/journal.ts'
import { openCheckpoints } from '../../storage/lmdb-checkpoints.ts'
import { realClock } from '../clock.ts'
import { isClusterName } from '../identity/cluster-name.ts'
import { knownWith, machineIn } from '../identity/own-directory.ts'
import { StateOnly } from './restore.ts'
import { writeCheckpoint } from './write-checkpoint.ts'

export interface RestoreBackupOptions {
  /** The path of the backup: the same file for every member of the new cluster. */
  readonly file: string
  /** The data directory to make; it must be empty, or not exist. */
  readonly data: string
  /** Of the new member, from 0. */
  readonly id: number
  /** How many members the new cluster has. */
  readonly replicas: number
  /** The name of the new cluster. Default `local`. */
  readonly cluster?: string
  /** What the directory gets as its journal; see `ReplicaOptions`. */
  readonly journal?: JournalKind
  /** An empty machine of the kind that the old cluster had. */
  readonly machine: StateMachine
  readonly progress?: Progress
}

const OPTIONS: readonly string[] = [...['file', 'data', 'id', 'replicas', 'cluster', 'journal', 'machine', 'progress']]

/** Of the disk, besides the state: LMDB's own pages, for the checkpoint and the journal. */
const SPARE_BYTES = 1 << 20

/** What was restored. */
export interface RestoredBackup {
  readonly about: About
  readonly header: CheckpointHeader
  /** Names the backup. Members found a cluster together only if this is the same at all. */
  readonly digest: string
  readonly bytes: number
}

/**
 * Makes the data directory of a member of a new cluster, which begins with the state of a backup. The new cluster is in
 * epoch 0, its directories have incarnations of their own, and nothing of the old log is in it; the sessions are
 * (docs/backup.md). Then the member is started like any other.
 *
 * @throws EpaxosError `not_a_backup`, `wrong_format`, `corrupt`, `exists`, `disk_full`, `storage`, `locked`, or
 *   `configuration`
 */
export async function restoreBackup(options: RestoreBackupOptions): Promise<RestoredBackup> {
  assertNames('a restore', options, OPTIONS, ErrorCode.configuration)
  const { file, data, id, replicas, cluster = 'local', journal = DEFAULT_JOURNAL, machine, progress } = options
  check(isCount(replicas) && replicas >= 1 && replicas <= MAX_REPLICAS, `1 to ${MAX_REPLICAS} replicas: ${replicas}`)
  check(isCount(id) && id < replicas, `replica ${id} of ${replicas}: ids count from 0`)
  check(isClusterName(cluster), `not a cluster's name: ${cluster}`)
  check(JOURNAL_KINDS.includes(journal), `journal is ${JOURNAL_KINDS.join(' or ')}, not ${journal}`)
  const backup = await BackupFile.open(file, progress)
  try {
    const { about, digest, bytes, reader } = backup
    // Any addresses: they may change with each start.
    const addresses = Array.from({ length: replicas }, (_, row) => `replica-${row}:1`)
    const [written, level] = [clusterVersionOf(reader.header), knownWith(machine)]
    if (!supports(level, written)) {
      throw new EpaxosError(
        ErrorCode.wrongFormat,
        `the backup has ${clusterVersionText(written)}, and this program ${clusterVersionText(level)}`,
      )
    }
    const members = initialMembership(addresses, { clusterVersion: level })
    const state = new StateOnly({ members, row: id, engine: await loadEngine({ replicas }), machine, readBatch: null })
    state.end(0)
    machine.useVersion?.(written)
    state.executor.restore((section) => reader.chunks(section))
    machine.useVersion?.(level)
    state.executor.sessions.resetClaims()
    const owner = { cluster, id, replicas, ...machineIn(machine) }
    const fill = (path: string) => writeOnly(path, cluster, id, members.clusterVersion, state)
    await DataDirectory.restore(data, owner, digest, bytes + SPARE_BYTES, fill, journal)
    return { about, header: reader.header, digest, bytes }
  } finally {
    await backup.close()
  }
}

/** The only checkpoint of a directory, as of an empty journal. */
async function writeOnly(
  path: string,
  cluster: string,
  id: number,
  level: ClusterVersion,
  { core, executor }: StateOnly,
): Promise<void> {
  const store = await openCheckpoints(path)
  try {
    const contents = { level, start: null, members: [], core: core.snapshot(), state: executor.capture().sections }
    await writeCheckpoint({ ...contents, store, cluster, id, journal: 0, clock: realClock, goesOn: () => {} })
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

import type { Logger } from '../../consensus/node/base/logger.ts'
import { restoreBackup } from '../../consensus/node/checkpoints/restore-backup.ts'
import { closeDisk, openDisk } from '../../consensus/node/disk.ts'
import { type ReplicaOptions, resolveOptions } from '../../consensus/node/options.ts'
import { ownerOf, selfByOptions } from '../../consensus/node/self.ts'
import { BackupFile } from '../../consensus/storage/backup-file.ts'
import { DataDirectory, isCreated, type Owner, readIdentity } from '../../consensus/storage/directory.ts'
import { DEFAULT_JOURNAL } from '../../consensus/storage/journal.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { KeyValueStore } from '../../embedded/key-value-store.ts'
import { configurationError } from '../base/settings.ts'

/**
 * Ensures that a replica that may bootstrap starts from the backup. Rejects like `restoreBackup`, or with
 * `foreign_directory` if the data directory has other state.
 */
export async function restoreAtBootstrap(
  file: string,
  given: ReplicaOptions,
  logger: Logger,
  floor: number | undefined,
): Promise<void> {
  const options = resolveOptions(given)
  const { id, peers, data, cluster, bootstrap, known } = options
  const journal = options.journal ?? DEFAULT_JOURNAL
  if (data === null) throw configurationError('--restore requires --durability fsync')
  if (id === null || !bootstrap) return logger.info({ file }, 'ignoring --restore: this replica does not bootstrap')
  if (isCreated(data) && !(await discardIfNew(data, ownerOf(options, selfByOptions(options, known))))) {
    await assertRestoredFrom(file, data)
    return logger.info({ file }, 'ignoring --restore: the data directory was already restored from this backup')
  }
  logger.info({ file }, 'restoring a backup')
  const machine = new KeyValueStore()
  const member = { data, id, replicas: peers.length, cluster, journal }
  const { about, digest, tokenFloor } = await restoreBackup({ ...member, file, machine, tokenFloor: floor })
  logger.info({ file, takenAt: about.takenAt, digest, tokenFloor, skippedKeys: machine.skippedKeys }, 'backup restored')
}

/**
 * Only a restore applies `--token-floor`. Call this once the journal is replayed: it rejects with code `configuration`
 * if the state has a lower floor. A replica without state gets the floor from its cluster.
 */
export async function checkTokenFloor(wanted: number, { machine, cluster = 'local', data }: ReplicaOptions) {
  const store = machine as KeyValueStore
  const current = store.tokenFloor(cluster)
  if (current === null || wanted <= current) return
  if (store.liveBytes === 0 && (await readIdentity(data as string))?.origin === undefined) return
  const remedy = `start without it, and run \`epaxos raise-tokens ${wanted}\``
  throw configurationError(
    `invalid --token-floor: must not exceed the current floor (${current}), got ${wanted}; ${remedy}`,
  )
}

/** A member that joined later has no origin, so it is refused too: its cluster may come from any backup. */
async function assertRestoredFrom(file: string, data: string): Promise<void> {
  const backup = await BackupFile.open(file)
  await backup.close()
  if ((await readIdentity(data))?.origin === backup.digest) return
  const what = `data directory ${data} has state that was not restored from ${file}`
  const remedy = 'restore into an empty directory, or keep that state with --no-bootstrap'
  throw new EpaxosError(ErrorCode.foreignDirectory, `${what}: ${remedy}`)
}

/** A replica that has only waited to be added leaves a directory without state. Resolves with whether this is one. */
async function discardIfNew(data: string, owner: Owner): Promise<boolean> {
  const directory = await DataDirectory.open(data, owner)
  const disk = await openDisk(directory)
  try {
    if (disk.isNew) await directory.discard()
    return disk.isNew
  } finally {
    await closeDisk(disk)
  }
}

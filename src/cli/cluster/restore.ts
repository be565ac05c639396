import { type RestoreBackupOptions, restoreBackup } from '../../consensus/node/checkpoints/restore-backup.ts'
import { backUpSurvivor, type MayBeLost } from '../../consensus/node/checkpoints/survivor.ts'
import { STANDARD_INPUT } from '../../consensus/tls/read-input.ts'
import { KeyValueStore } from '../../embedded/key-value-store.ts'
import { checkDataPath } from '../base/data-directory.ts'
import { Exit, listed, progressOf, reportFailure } from '../base/output.ts'
import type { ParsedInput } from '../base/settings.ts'
import { configurationError } from '../base/settings.ts'
import type { restore } from '../definitions/commands.ts'

/** At most this many instances are listed; the rest are only counted. */
const MAX_NAMED = 10

export async function runRestore({
  settings,
  positionals,
  origins,
}: ParsedInput<typeof restore.flags>): Promise<number> {
  const file = positionals[0] as string
  const { id, replicas, cluster, journal, fromSurvivor, skip, tokenFloor } = settings
  // On the machine of the survivor, EPAXOS_DATA names its own directory.
  const data = fromSurvivor !== undefined && origins.get('data')?.written === 'EPAXOS_DATA' ? undefined : settings.data
  if (data === undefined && fromSurvivor === undefined) throw configurationError('--data is missing')
  checkDataPath(data, origins)
  if (file === STANDARD_INPUT && fromSurvivor !== undefined)
    throw configurationError('--from-survivor creates FILE, and reports on standard output: name a file instead of -')
  if (skip.length > 0 && fromSurvivor === undefined) throw configurationError('--skip requires --from-survivor')
  // EPAXOS_TOKEN_FLOOR may be meant for the replica that restores the new backup.
  if (data === undefined && origins.get('tokenFloor')?.level === 0)
    throw configurationError('--token-floor requires --data: pass it when you restore the backup')
  if (data !== undefined && replicas === undefined) throw configurationError('--replicas is missing')
  if (data !== undefined && id === undefined) throw configurationError('--id is missing')
  if (id !== undefined && replicas !== undefined && id >= replicas) {
    throw configurationError(`invalid --id: must be less than --replicas (${replicas}), got ${id}`)
  }
  try {
    if (fromSurvivor !== undefined) await backUpDirectory(fromSurvivor, file, skip)
    if (data !== undefined) {
      await restoreMember({ file, data, id: id as number, replicas: replicas as number, cluster, journal, tokenFloor })
    }
    return Exit.done
  } catch (error) {
    return reportFailure(error)
  }
}

async function restoreMember(options: Omit<RestoreBackupOptions, 'machine' | 'progress'>): Promise<void> {
  const { file, data, id, replicas, cluster } = options
  const machine = new KeyValueStore()
  const { about, digest, tokenFloor } = await restoreBackup({ ...options, machine, progress: progressOf('restore') })
  const kept = machine.databases.reduce((sum, { keys }) => sum + keys, 0)
  const split = ['keys', `${kept} kept, ${machine.skippedKeys} skipped: they belong to other shards`] as const
  const raised = `are greater than ${tokenFloor} (to choose another floor, restore with --token-floor)`
  const rows = [
    ['restored', `${data}: replica ${id} of ${replicas} of cluster ${cluster}`],
    ['from', `${file}, taken ${about.takenAt} from cluster ${about.cluster}`],
    ...(machine.skippedKeys === 0 ? [] : [split]),
    ['digest', `${digest} (must be the same on every member of the new cluster)`],
    ['locks', `new fencing tokens ${tokenFloor === 0 ? 'continue from the backup' : raised}`],
  ] as const
  process.stdout.write(listed(rows))
}

async function backUpDirectory(data: string, file: string, skip: readonly string[]): Promise<void> {
  const { header, mayBeLost } = await backUpSurvivor({ data, file, machine: new KeyValueStore(), skip })
  process.stdout.write(listed([['backup', `${file}: the state of ${data}, executed ${header.executed.join(' ')}`]]))
  process.stdout.write(lostText(mayBeLost, header.id))
}

/** Describes the possible data loss, which the operator must know before clients reconnect. */
function lostText({ committed, undecided, skipped }: MayBeLost, id: number): string {
  const skippedLines = [
    `  every command in the skipped batches: ${named(skipped)}`,
    '  (another replica may have executed them; later commands on their keys may have different results here)',
  ]
  return [
    'Acknowledged writes that may be lost:',
    `  any write that replica ${id} had not executed: it has no record of what the others committed without it`,
    `  batches committed here whose dependencies are missing: ${named(committed)}`,
    `  batches proposed but not known here to be committed: ${named(undecided)}`,
    `  (replica ${id} itself may have acknowledged the last of these just before it was killed)`,
    ...(skipped.length === 0 ? [] : skippedLines),
    '',
  ].join('\n')
}

function named(instances: readonly string[]): string {
  if (instances.length === 0) return 'none'
  const first = instances.slice(0, MAX_NAMED).join(', ')
  return `${instances.length} (${first}${instances.length > MAX_NAMED ? ', …' : ''})`
}

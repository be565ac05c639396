import { CommandError, ErrorCode } from '../consensus/errors.ts'
import type { Members } from '../consensus/node/requests.ts'
import { BackupFile } from '../consensus/storage/backup-file.ts'
import { NewFile } from '../consensus/storage/new-file.ts'
import { UNKNOWN_STATUS } from '../server/outcomes.ts'
import type { backup } from './commands.ts'
import { complain } from './complain.ts'
import { ask, askAndPrint, type askingFlags, bodyOf, jsonOf, type Target, targetOf, whileItLives } from './http.ts'
import { Exit, listed, progressOf, reportFailure } from './output.ts'
import type { Given } from './settings.ts'
import { stopSignal } from './stop.ts'

/** Whoever waits for so long is told why. */
const PREPARING_MS = 1000
const PREPARING = 'backup: waits for the replica, which may take a checkpoint first'

export async function runBackup(given: Given<typeof backup.flags>): Promise<number> {
  const target = targetOf(given)
  const signal = stopSignal()
  const { final } = given.settings
  let file: NewFile | null = null
  let lastEpoch: number | null = null
  let mayHaveEnded = false
  try {
    const created = await NewFile.create(given.positionals[0] as string)
    file = created
    if (final) {
      mayHaveEnded = true
      lastEpoch = await endWrites(target).catch((error) => {
        mayHaveEnded = (error as CommandError).outcome !== 'refused'
        throw error
      })
    }
    signal.throwIfAborted()
    const telling = setTimeout(() => complain(PREPARING), PREPARING_MS)
    const progress = progressOf('backup')
    let sum = 0
    const reading = { patience: whileItLives, stallMs: target.timeoutMs, signal }
    try {
      for await (const { bytes, ofBytes } of bodyOf(target, '/backup', reading)) {
        clearTimeout(telling)
        await created.write(bytes)
        sum += bytes.length
        progress(sum, ofBytes)
      }
    } finally {
      clearTimeout(telling)
    }
    let text = ''
    await created.finish(async (path) => {
      const backup = await BackupFile.open(path)
      text = backupText(created.path, backup)
      const { epoch } = backup.reader.header
      await backup.close()
      if (lastEpoch === null || epoch === lastEpoch) return
      throw new CommandError(
        ErrorCode.busy,
        'refused',
        'the members changed while the backup was taken: it is not final',
      )
    })
    if (final) text += listed([['writes', 'refused since then, at every replica: `epaxos resume` ends that']])
    process.stdout.write(text)
    return Exit.done
  } catch (error) {
    await file?.abandon()
    if (mayHaveEnded) complain('backup: writes may be refused from now on: run it again, or `epaxos resume`')
    if (signal.aborted) return Exit.failed
    return reportFailure(error)
  }
}

/** So answers a version that knows no such change of the members. */
const BAD_REQUEST = 400
const NO_FINAL = 'its version has no final backup: keep all clients away, and make one without --final'

/** From now on no write of a client is done, at any replica; resolves with the epoch of which that is true. */
async function endWrites(target: Target): Promise<number> {
  const answer = await ask(target, 'POST', '/members', JSON.stringify({ readOnly: true }), whileItLives)
  if (answer.status === 200) {
    const { epoch, readOnly } = jsonOf(target, answer) as Members
    if (readOnly) return epoch
    throw new CommandError(ErrorCode.busy, 'refused', 'somebody let clients write again meanwhile: there is no backup')
  }
  const outcome = answer.isRefusal && answer.status !== UNKNOWN_STATUS ? 'refused' : 'unknown'
  const why = answer.isRefusal && answer.status === BAD_REQUEST ? NO_FINAL : answer.message
  throw new CommandError(ErrorCode.notReady, outcome, `${target.url}: ${why}`)
}

export function backupText(path: string, { about, digest, bytes, reader }: BackupFile): string {
  const { cluster, clusterId, replicas, takenAt } = about
  const { id, epoch, executed, beyond } = reader.header
  const after = beyond.reduce((sum, slots) => sum + slots.length, 0)
  return listed([
    ['backup', `${path}, ${bytes} bytes`],
    ['digest', digest],
    ['taken', `${takenAt} from replica ${id} of ${replicas}, by its clock`],
    ['cluster', `${cluster}, id ${clusterId ?? 'none: it was never founded'}`],
    ['state', `epoch ${epoch}, executed ${executed.join(' ')}${after > 0 ? ` and ${after} after gaps` : ''}`],
    ['sections', reader.sections.map(({ name, bytes }) => `${name} ${bytes}`).join(', ')],
  ])
}

export function runResume(given: Given<typeof askingFlags>): Promise<number> {
  const tell = ({ epoch }: Members) => `The cluster takes writes, from epoch ${epoch} on.\n`
  return askAndPrint('resume', given, ['POST', '/members', JSON.stringify({ readOnly: false }), whileItLives], tell)
}

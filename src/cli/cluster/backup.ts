import { setTimeout as pause } from 'node:timers/promises'
import type { Members } from '../../consensus/node/base/requests.ts'
import { BackupFile } from '../../consensus/storage/backup-file.ts'
import { NewFile } from '../../consensus/storage/new-file.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { UNKNOWN_STATUS } from '../../server/outcomes.ts'
import {
  ask,
  bodyOf,
  type clientFlags,
  jsonOf,
  requestAndPrint,
  type Target,
  targetOf,
  whileAlive,
} from '../base/http.ts'
import { Exit, listed, progressOf, reportFailure } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import { configurationError, type ParsedInput } from '../base/settings.ts'
import { stopSignal } from '../base/stop.ts'
import type { backup } from '../definitions/commands.ts'

/** After this delay, the command explains what it is waiting for. */
const PREPARING_MS = 1000
const PREPARING = 'backup: waiting for the replica, which may need to write a checkpoint first'

const READY_POLL_MS = 100

export async function runBackup(given: ParsedInput<typeof backup.flags>): Promise<number> {
  const target = targetOf(given)
  const signal = stopSignal()
  const { final } = given.settings
  const path = given.positionals[0] as string
  if (path === '-' && process.stdout.isTTY) throw configurationError('standard output is a terminal: redirect it')
  if (/^\/(dev\/(stdout$|fd\/)|proc\/self\/fd\/)/.test(path))
    throw configurationError('FILE must be a new file: to write to standard output, pass - instead')
  let file: NewFile | null = null
  let lastEpoch: number | null = null
  let mayBeReadOnly = false
  try {
    file = path === '-' ? null : await NewFile.create(path)
    if (final) {
      mayBeReadOnly = true
      lastEpoch = await disableWrites(target).catch((error) => {
        mayBeReadOnly = (error as CommandError).outcome !== 'refused'
        throw error
      })
      // Another replica may still be in the epoch before.
      target.urls = [target.url]
      await untilReady(target, signal)
    }
    signal.throwIfAborted()
    const noticeTimer = setTimeout(() => printError(PREPARING), PREPARING_MS)
    const progress = progressOf('backup')
    let sum = 0
    const reading = { timeoutPolicy: whileAlive, stallMs: target.timeoutMs, signal }
    try {
      for await (const { bytes, ofBytes } of bodyOf(target, '/backup', reading)) {
        clearTimeout(noticeTimer)
        await (file === null ? writeOutput(bytes) : file.write(bytes))
        sum += bytes.length
        progress(sum, ofBytes)
      }
    } finally {
      clearTimeout(noticeTimer)
    }
    let text = ''
    await file?.finish(async (unfinished) => {
      const backup = await BackupFile.open(unfinished)
      text = backupText((file as NewFile).path, backup)
      await backup.close()
      assertFinal(backup.reader.header.epoch, lastEpoch)
    })
    if (file === null && final) {
      // The header of the backup was not parsed, but its epoch is at most the current one.
      const response = await ask(target, 'GET', '/members')
      if (response.status !== 200) throw new CommandError(ErrorCode.notReady, 'unknown', response.message)
      assertFinal((jsonOf(target, response) as Members).epoch, lastEpoch)
    }
    if (final) text += listed([['writes', 'disabled on all replicas; run `epaxos resume` to re-enable them']])
    const report = file === null ? process.stderr : process.stdout
    report.write(text)
    return Exit.done
  } catch (error) {
    await file?.abandon()
    if (mayBeReadOnly) printError('backup: writes may now be disabled: retry the backup, or run `epaxos resume`')
    if (signal.aborted) return Exit.failed
    return reportFailure(error)
  }
}

function writeOutput(bytes: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    const incomplete = () => new EpaxosError(ErrorCode.storage, 'the backup on standard output is incomplete')
    process.stdout.write(bytes, (error) => (error ? reject(incomplete()) : resolve()))
  })
}

function assertFinal(epoch: number, lastEpoch: number | null): void {
  if (lastEpoch === null || epoch === lastEpoch) return
  const why = 'the membership changed during the backup, so the backup is not final'
  throw new CommandError(ErrorCode.busy, 'refused', why)
}

/** Makes the cluster read-only. Resolves with the first epoch in which no replica applies client writes. */
async function disableWrites(target: Target): Promise<number> {
  const response = await ask(target, 'POST', '/members', JSON.stringify({ readOnly: true }), whileAlive)
  if (response.status === 200) {
    const { epoch, readOnly } = jsonOf(target, response) as Members
    if (readOnly) return epoch
    throw new CommandError(ErrorCode.busy, 'refused', 'writes were re-enabled concurrently; no backup was taken')
  }
  const outcome = response.isRefusal && response.status !== UNKNOWN_STATUS ? 'refused' : 'unknown'
  throw new CommandError(ErrorCode.notReady, outcome, `${target.url}: ${response.message}`)
}

/** A replica may have to catch up in the epoch that has just begun. Gives up after the timeout, without an error. */
async function untilReady(target: Target, signal: AbortSignal): Promise<void> {
  const endMs = performance.now() + target.timeoutMs
  while (!signal.aborted && performance.now() < endMs && (await ask(target, 'GET', '/readyz')).status === 503) {
    await pause(READY_POLL_MS)
  }
}

export function backupText(path: string, { about, digest, bytes, reader }: BackupFile): string {
  const { cluster, clusterId, replicas, takenAt } = about
  const { id, epoch, executed, beyond } = reader.header
  const after = beyond.reduce((sum, slots) => sum + slots.length, 0)
  return listed([
    ['backup', `${path}, ${bytes} bytes`],
    ['digest', digest],
    ['taken', `${takenAt} (replica clock) from replica ${id} of ${replicas}`],
    ['cluster', `${cluster}, id ${clusterId ?? 'none: never bootstrapped'}`],
    ['state', `epoch ${epoch}, executed ${executed.join(' ')}${after > 0 ? ` and ${after} after gaps` : ''}`],
    ['sections', reader.sections.map(({ name, bytes }) => `${name} ${bytes}`).join(', ')],
  ])
}

export function runResume(given: ParsedInput<typeof clientFlags>): Promise<number> {
  const format = ({ epoch }: Members) => `The cluster accepts writes as of epoch ${epoch}.\n`
  return requestAndPrint('resume', given, ['POST', '/members', JSON.stringify({ readOnly: false }), whileAlive], format)
}

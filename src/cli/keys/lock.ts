import { constants } from 'node:os'
import { setTimeout as pause } from 'node:timers/promises'
import type { Client, Lease, LockOptions } from '../../client/index.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { clientOf } from '../base/connect.ts'
import { printError } from '../base/print-error.ts'
import { configurationError, LOCK_TOKEN, type ParsedInput } from '../base/settings.ts'
import { askToStop, endBy } from '../base/stop.ts'
import type { elect, lock } from '../definitions/client-commands.ts'
import { SIGNALS } from './watchdog.ts'
import { WatchedCommand } from './watched-command.ts'

/** Exit codes that few commands use themselves. The last two follow the shell convention. */
const LockExit = { lost: 123, held: 124, refused: 125, notExecutable: 126, notFound: 127 } as const

/** Shells report termination by a signal as this value plus the signal number. */
const BY_SIGNAL = 128

const TTL_MS = 10_000

/** How often the lease is checked; short compared with the minimum TTL. */
const CHECK_INTERVAL_MS = 50

/** A lease lasts 90 % of the TTL, so this share of the TTL is left when renewal has failed for half of it. */
const TERM_SHARE = 0.4

/** SIGKILL is not instant, so it is sent this long before the lease expires, or a tenth of the TTL if that is less. */
const KILL_MS = 1000

/** After this delay, the command explains what it is waiting for. */
const WAITING_MS = 1000

/** Timeout for releasing a lock that will soon expire anyway. */
const RELEASE_TIMEOUT_MS = 1000

/** The flags that `lock` and `elect` have in common. */
type CommonFlags = Omit<typeof lock.flags, 'minHold'>
type Take = (client: Client, name: string, options: LockOptions) => Promise<Lease>

export function runLock(given: ParsedInput<typeof lock.flags>): Promise<number> {
  const { minHold: minHoldMs = 0 } = given.settings
  return runHolding('lock', given, (client, name, options) => client.lock(name, { ...options, minHoldMs }))
}

export function runElect(given: ParsedInput<typeof elect.flags>): Promise<number> {
  const { value = '' } = given.settings
  return runHolding('elect', given, (client, name, options) => client.elect(name, { ...options, value }))
}

/** Acquires the lock, runs the command, and releases the lock. Resolves with the exit code. */
async function runHolding(word: string, given: ParsedInput<CommonFlags>, take: Take): Promise<number> {
  if (process.platform === 'win32')
    throw configurationError(`${word} needs process groups, which Windows does not have`)
  const [name = '', ...line] = given.positionals
  if (line[0] === '') throw configurationError('COMMAND is empty')
  const asked = new AbortController()
  let onSignal: (signal: NodeJS.Signals) => void = (signal) => asked.abort(signal)
  for (const signal of SIGNALS) process.on(signal, () => onSignal(signal))
  process.on('SIGTSTP', () => printError(`${word}: cannot be suspended, because the lock would be lost`))

  const { ttl: ttlMs = TTL_MS, wait: waitMs, timeoutMs } = given.settings
  let waiting: ReturnType<typeof setTimeout> | undefined
  let client: Client | null = null
  let end: number | NodeJS.Signals
  const command = new WatchedCommand()
  try {
    client = await clientOf(given)
    await command.ready()
    if (waitMs !== 0) waiting = setTimeout(() => printError(`${word}: waiting for ${name}`), WAITING_MS)
    const onRetry = ({ message }: Error) => printError(`${word}: still waiting: ${message}`)
    const lease = await take(client, name, {
      ...(waitMs !== undefined && { waitMs }),
      ttlMs,
      signal: asked.signal,
      onRetry,
    })
    clearTimeout(waiting)
    command.start(line, { ...process.env, [LOCK_TOKEN]: String(lease.token) }, untilKill(lease, ttlMs))
    onSignal = (signal) => command.signal(signal)
    end = await endOf(word, command, lease, ttlMs)
  } catch (error) {
    if (asked.signal.aborted) end = asked.signal.reason
    else end = reportedEnd(word, error as NodeJS.ErrnoException)
  } finally {
    command.close()
  }
  clearTimeout(waiting)
  onSignal = endBy
  // Closing the client releases the lock.
  const isSlow = end === LockExit.lost || asked.signal.aborted
  if (client !== null) await Promise.race([client.close(), pause(isSlow ? RELEASE_TIMEOUT_MS : timeoutMs)])
  // Abandon any requests that are still in flight.
  askToStop()
  if (typeof end === 'number') return end
  // After Ctrl-C, a shell aborts its loop or script only if this process also dies from SIGINT.
  if (end === 'SIGINT' && process.pid !== 1) endBy(end)
  return BY_SIGNAL + constants.signals[end]
}

/** The time in ms after which the command must be killed, unless the lock is renewed. */
function untilKill(lease: Lease, ttlMs: number): number {
  return lease.leftMs - Math.min(KILL_MS, ttlMs / 10)
}

/** The signal that is due for the command; null while it may run. */
export function signalFor(lease: Lease, ttlMs: number): 'SIGTERM' | 'SIGKILL' | null {
  if (!lease.held || untilKill(lease, ttlMs) < 0) return 'SIGKILL'
  return lease.leftMs > TERM_SHARE * ttlMs ? null : 'SIGTERM'
}

/** Resolves when all processes of the command have ended, which is before the lock may have another holder. */
async function endOf(
  word: string,
  command: WatchedCommand,
  lease: Lease,
  ttlMs: number,
): Promise<number | NodeJS.Signals> {
  let isLost = false
  const check = () => {
    const signal = signalFor(lease, ttlMs)
    command.killIn(untilKill(lease, ttlMs))
    if (signal === null) return
    if (!isLost) printError(`${word}: ${lease.held ? 'failed to renew' : 'lost'} ${lease.name}; stopping the command`)
    if (signal === 'SIGKILL' || !isLost) command.signal(signal)
    isLost = true
  }
  const checkTimer = setInterval(check, CHECK_INTERVAL_MS)
  const left = 'the command has exited; holding the lock until its remaining processes exit'
  let noticeTimer: ReturnType<typeof setTimeout> | undefined
  try {
    const end = await command.commandEnded()
    // The watchdog may have killed it, while this process was stopped.
    if (end === 'SIGKILL') check()
    noticeTimer = setTimeout(() => printError(`${word}: ${left}`), WAITING_MS)
    await command.allEnded()
    return isLost ? LockExit.lost : end
  } finally {
    clearTimeout(noticeTimer)
    clearInterval(checkTimer)
  }
}

function reportedEnd(word: string, error: NodeJS.ErrnoException): number {
  const { code, message, syscall = '', path = '' } = error
  if (error instanceof EpaxosError && code !== ErrorCode.configuration) {
    printError(`${word}: ${message} (${code})`)
    if (code === ErrorCode.lost) return LockExit.lost
    return code === ErrorCode.held ? LockExit.held : LockExit.refused
  }
  if (!syscall.startsWith('spawn')) throw error
  const isAbsent = code === 'ENOENT'
  const shell = path.includes(' ') ? ` (to run a shell command line: sh -c '${path}')` : ''
  printError(`${word}: ${isAbsent ? `command not found: ${path}${shell}` : `failed to run the command: ${message}`}`)
  return isAbsent ? LockExit.notFound : LockExit.notExecutable
}

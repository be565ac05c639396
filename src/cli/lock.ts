import { constants } from 'node:os'
import { setTimeout as pause } from 'node:timers/promises'
import type { Client, Lease, LockOptions } from '../client/index.ts'
import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import type { elect, lock } from './client-commands.ts'
import { complain } from './complain.ts'
import { clientOf } from './connect.ts'
import { ProcessSession } from './process-session.ts'
import { type Given, LOCK_TOKEN, wrong } from './settings.ts'
import { askToStop, endBy } from './stop.ts'

/** Codes that few commands end with. The last two are those of shells. */
const LockExit = { lost: 123, held: 124, refused: 125, notExecutable: 126, notFound: 127 } as const

/** A shell reports a command that a signal has ended by this and the number of the signal. */
const BY_SIGNAL = 128

const TTL_MS = 10_000

/** How often somebody looks whether the lock was renewed: short against the shortest lifetime. */
const LOOK_MS = 50

/** The processes are gone some time after SIGKILL, which comes so long before the end, or a tenth of the lifetime. */
const KILL_MS = 1000

/** Whoever waits for so long is told why. */
const WAITING_MS = 1000

/** How long the cluster may take for the release of a lock that ends soon by itself. */
const FAREWELL_MS = 1000

/** All that would end this process and can be caught: without it nobody looks after the command. */
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const

/** What a cluster says, or does not, that may soon be well again. */
const AWAY: readonly ErrorCode[] = [ErrorCode.timeout, ErrorCode.notReady, ErrorCode.busy, ErrorCode.clock]
const RETRY_MS = 1000

/** The flags that `lock` and `elect` have in common. */
type CommonFlags = Omit<typeof lock.flags, 'minHold'>
type Take = (client: Client, name: string, options: LockOptions) => Promise<Lease>

export function runLock(given: Given<typeof lock.flags>): Promise<number> {
  const { minHold: minHoldMs = 0 } = given.settings
  return runHolding('lock', given, (client, name, options) => client.lock(name, { ...options, minHoldMs }))
}

export function runElect(given: Given<typeof elect.flags>): Promise<number> {
  const { value = '' } = given.settings
  return runHolding('elect', given, (client, name, options) => client.elect(name, { ...options, value }))
}

/** Runs a command while this process has the lock, and gives that back. Resolves with the exit code. */
async function runHolding(word: string, given: Given<CommonFlags>, take: Take): Promise<number> {
  if (process.platform === 'win32') throw wrong(`${word} needs process groups, which Windows does not have`)
  const [name = '', ...line] = given.positionals
  if (line[0] === '') throw wrong('COMMAND is empty')
  const asked = new AbortController()
  let onSignal: (signal: NodeJS.Signals) => void = (signal) => asked.abort(signal)
  for (const signal of SIGNALS) process.on(signal, () => onSignal(signal))
  process.on('SIGTSTP', () => complain(`${word}: it cannot be suspended, because the lock would be lost`))

  const { ttl: ttlMs = TTL_MS, wait: waitMs, timeoutMs } = given.settings
  let waiting: ReturnType<typeof setTimeout> | undefined
  let client: Client | null = null
  let end: number | NodeJS.Signals
  try {
    client = await clientOf(given)
    if (waitMs !== 0) waiting = setTimeout(() => complain(`${word}: waits for ${name}`), WAITING_MS)
    const lease = await patiently(word, waitMs, asked.signal, (options) => {
      return take(client as Client, name, { ...options, ttlMs, signal: asked.signal })
    })
    clearTimeout(waiting)
    const session = new ProcessSession(line, { ...process.env, [LOCK_TOKEN]: String(lease.token) })
    onSignal = (signal) => session.signal(signal)
    end = await endOf(word, session, lease, ttlMs)
  } catch (error) {
    if (asked.signal.aborted) end = asked.signal.reason
    else end = reportedEnd(word, error as NodeJS.ErrnoException)
  }
  clearTimeout(waiting)
  onSignal = endBy
  // This gives the lock back.
  const isSlow = end === LockExit.lost || asked.signal.aborted
  if (client !== null) await Promise.race([client.close(), pause(isSlow ? FAREWELL_MS : timeoutMs)])
  // What is still under way is given up.
  askToStop()
  if (typeof end === 'number') return end
  // After Ctrl-C a shell leaves its loop or script only if this process ends in the same way.
  if (end === 'SIGINT' && process.pid !== 1) endBy(end)
  return BY_SIGNAL + constants.signals[end]
}

/** Whoever stands by must not give up while the cluster cannot answer, but stand in line again. */
async function patiently(
  word: string,
  waitMs: number | undefined,
  signal: AbortSignal,
  take: (options: LockOptions) => Promise<Lease>,
): Promise<Lease> {
  const endMs = performance.now() + (waitMs ?? Number.POSITIVE_INFINITY)
  for (;;) {
    const leftMs = Math.max(Math.ceil(endMs - performance.now()), 0)
    try {
      const lease = await take(waitMs === undefined ? {} : { waitMs: leftMs })
      // The answer may have come after its lifetime: nothing has run under it yet.
      if (lease.held) return lease
    } catch (error) {
      if (!AWAY.includes((error as EpaxosError).code) || performance.now() + RETRY_MS >= endMs) throw error
      complain(`${word}: waits on: ${(error as EpaxosError).message}`)
      await pause(RETRY_MS, undefined, { signal })
    }
  }
}

/** Resolves when all processes of the session have ended, which is before the lock may have another holder. */
async function endOf(
  word: string,
  session: ProcessSession,
  lease: Lease,
  ttlMs: number,
): Promise<number | NodeJS.Signals> {
  let isLost = false
  const look = () => {
    if (lease.held && lease.leftMs > ttlMs / 2) return
    if (!isLost) complain(`${word}: ${lease.name} ${lease.held ? 'is not renewed' : 'is lost'}: the command must end`)
    const isLate = !lease.held || lease.leftMs < Math.min(KILL_MS, ttlMs / 10)
    if (isLate || !isLost) session.signal(isLate ? 'SIGKILL' : 'SIGTERM')
    isLost = true
  }
  const looking = setInterval(look, LOOK_MS)
  const kill = () => session.signal('SIGKILL')
  process.on('exit', kill)
  const left = 'the command has ended, and the lock is held until all that it has started ends, too'
  let telling: ReturnType<typeof setTimeout> | undefined
  try {
    const end = await session.commandEnded()
    telling = setTimeout(() => complain(`${word}: ${left}`), WAITING_MS)
    await session.allEnded()
    return isLost ? LockExit.lost : end
  } finally {
    clearTimeout(telling)
    clearInterval(looking)
    process.off('exit', kill)
  }
}

function reportedEnd(word: string, error: NodeJS.ErrnoException): number {
  const { code, message, syscall = '', path = '' } = error
  if (error instanceof EpaxosError && code !== ErrorCode.configuration) {
    complain(`${word}: ${message} (${code})`)
    if (code === ErrorCode.lost) return LockExit.lost
    return code === ErrorCode.held ? LockExit.held : LockExit.refused
  }
  if (!syscall.startsWith('spawn')) throw error
  const isAbsent = code === 'ENOENT'
  const shell = path.includes(' ') ? ` (for a line of a shell: sh -c '${path}')` : ''
  complain(`${word}: ${isAbsent ? `there is no command ${path}${shell}` : `the command cannot be run: ${message}`}`)
  return isAbsent ? LockExit.notFound : LockExit.notExecutable
}

/**
 * The process between `epaxos lock` and its command. SIGKILL and SIGSTOP leave `epaxos lock` no time to stop the
 * command, so the watchdog kills it when its parent is gone, or has not reported a renewal in time. It starts the
 * command itself, so that there is no moment at which the command runs unwatched.
 */
import { spawn } from 'node:child_process'
import { sessionEnded } from './process-session.ts'

/** Catchable signals that would terminate a process and leave the command unsupervised. */
export const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const

/** A message to the watchdog. Only the first has a command. */
export interface WatchdogRequest {
  /** When the command must be killed, by {@link systemMs}. */
  readonly deadlineMs: number
  readonly command?: { readonly line: readonly string[]; readonly env: NodeJS.ProcessEnv }
}

/** The messages of the watchdog, in their order. `failed` replaces the last two. */
export type WatchdogReport =
  | { readonly kind: 'ready' }
  | { readonly kind: 'started'; readonly pid: number }
  | { readonly kind: 'ended'; readonly end: number | NodeJS.Signals }
  | { readonly kind: 'failed'; readonly error: Partial<NodeJS.ErrnoException> }

/** A monotonic time that is the same in all processes of this machine. */
export function systemMs(): number {
  return Number(process.hrtime.bigint() / 1_000_000n)
}

/** Serves the parent process, until that kills this one or is gone. */
export function runWatchdog(): void {
  // `killall node` and `pkill -f epaxos` must not end both processes.
  process.title = 'lock-watchdog'
  for (const signal of SIGNALS) process.on(signal, () => {})
  let leader: number | undefined
  let timer: ReturnType<typeof setTimeout> | undefined
  const kill = () => {
    clearTimeout(timer)
    if (leader !== undefined) void sessionEnded(leader, 'SIGKILL')
  }
  process.on('disconnect', kill)
  process.on('message', ({ deadlineMs, command }: WatchdogRequest) => {
    if (command !== undefined && systemMs() >= deadlineMs) return report({ kind: 'ended', end: 'SIGKILL' })
    if (command !== undefined) leader = start(command)
    clearTimeout(timer)
    timer = setTimeout(kill, Math.max(deadlineMs - systemMs(), 1))
  })
  report({ kind: 'ready' })
}

/** The command inherits stdio but not the controlling terminal. Returns its process id, unless it failed to start. */
function start({ line: [file = '', ...args], env }: NonNullable<WatchdogRequest['command']>): number | undefined {
  const fail = ({ code = '', message, syscall = '', path = file }: NodeJS.ErrnoException) =>
    report({ kind: 'failed', error: { code, message, syscall, path } })
  try {
    const child = spawn(file, args, { stdio: 'inherit', detached: true, env })
    child.on('error', fail)
    child.on('exit', (code, signal) => report({ kind: 'ended', end: signal ?? (code as number) }))
    if (child.pid !== undefined) report({ kind: 'started', pid: child.pid })
    return child.pid
  } catch (error) {
    fail(error as NodeJS.ErrnoException)
    return undefined
  }
}

/** A failure means that the parent is gone, which has its own event. */
function report(message: WatchdogReport): void {
  process.send?.(message, () => {})
}

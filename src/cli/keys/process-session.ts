import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'

const POLL_MS = 50

/** The position of the thread count in /proc/PID/stat, counted from the state. */
const THREADS_FIELD = 17

/** Only Linux lists the processes of a session. */
const HAS_PROC = process.platform === 'linux' && existsSync('/proc/self/stat')

/**
 * A command in a Unix session of its own, with all that it starts. Programs such as `timeout` and shells with job
 * control leave the process group, but only `setsid` leaves the session. Without Linux's /proc, only the process group
 * of the command is covered.
 */
export class ProcessSession {
  readonly #leader: ChildProcess
  /** Rejects if the command could not be started. */
  readonly #exited: Promise<unknown>

  /** The command inherits stdio but not the controlling terminal, so Ctrl-C reaches only this process. */
  constructor([file = '', ...args]: readonly string[], env: NodeJS.ProcessEnv) {
    this.#leader = spawn(file, args, { stdio: 'inherit', detached: true, env })
    this.#exited = once(this.#leader, 'exit')
    this.#exited.catch(() => {})
  }

  /** Signals each process group of the session once. A group that forms meanwhile needs another call. */
  signal(signal: NodeJS.Signals): void {
    const { pid } = this.#leader
    if (pid === undefined) return
    // The kernel signals a whole group atomically, so a process cannot escape by forking.
    for (const group of new Set([pid, ...groupsIn(pid)])) signalGroup(group, signal)
  }

  /** Resolves with how the command ended: its exit code, or the signal. Rejects if it could not be started. */
  async commandEnded(): Promise<number | NodeJS.Signals> {
    await this.#exited
    return this.#leader.signalCode ?? (this.#leader.exitCode as number)
  }

  /** Resolves when no process of the session runs any more. */
  async allEnded(): Promise<void> {
    const { pid } = this.#leader
    // A scan misses a process that forks and exits during it; the next scan finds its child.
    while (pid !== undefined && (groupsIn(pid).length > 0 || groupsIn(pid).length > 0)) await pause(POLL_MS)
  }
}

/** The process group of each running process in a session. */
function groupsIn(session: number): number[] {
  if (!HAS_PROC) return signalGroup(session, 0) ? [session] : []
  return readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? (groupOf(name, session) ?? []) : []))
}

/** The process group of a process; null unless it runs in the session. */
function groupOf(pid: string, session: number): number | null {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1')
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    const [state, , group, ownSession] = fields
    // In a container, nothing may reap the processes that have ended. The state is only that of the main thread.
    const hasEnded = (state === 'Z' || state === 'X') && Number(fields[THREADS_FIELD]) <= 1
    return Number(ownSession) === session && !hasEnded ? Number(group) : null
  } catch {
    return null
  }
}

/** Returns whether the group has a process, also one that this user may not signal. */
function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    process.kill(-group, signal)
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}

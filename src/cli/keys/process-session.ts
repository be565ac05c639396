/**
 * A Unix session has a command with all that it starts. Programs such as `timeout` and shells with job control leave
 * the process group, but only `setsid` leaves the session. Without Linux's /proc, only the process group of the command
 * is covered.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'

const POLL_MS = 50

/** The position of the thread count in /proc/PID/stat, counted from the state. */
const THREADS_FIELD = 17

/** Only Linux lists the processes of a session. */
const HAS_PROC = process.platform === 'linux' && existsSync('/proc/self/stat')

/** Signals each process group of a session once. A group that forms meanwhile needs another call. */
export function signalSession(leader: number, signal: NodeJS.Signals): void {
  // The kernel signals a whole group atomically, so a process cannot escape by forking.
  for (const group of new Set([leader, ...groupsIn(leader)])) signalGroup(group, signal)
}

/**
 * Resolves when no process of a session runs any more.
 *
 * @param signal is sent to them until then
 */
export async function sessionEnded(leader: number, signal?: NodeJS.Signals): Promise<void> {
  // A scan misses a process that forks and exits during it; the next scan finds its child.
  while (groupsIn(leader).length > 0 || groupsIn(leader).length > 0) {
    if (signal !== undefined) signalSession(leader, signal)
    await pause(POLL_MS)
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

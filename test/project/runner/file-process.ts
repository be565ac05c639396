/** Runs test files in a process group of their own, and ends the processes that they have started. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdtempDisposableSync, openSync, readdirSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import type { Readable } from 'node:stream'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { moduleOf } from '../../../scripts/typescript-modules.mjs'
import type { TestEvent } from '../../support/events.ts'
import { tierOf } from './selection.ts'

const FILE_MAIN = fileURLToPath(new URL('file-main.ts', import.meta.url))

/** A process that a test file started (the compiler, for instance) may take this long to exit after it. */
const GRACE_MS = 5000

/** Windows has no process groups. There, the children of a Node.js process end with it. */
const HAS_GROUPS = process.platform !== 'win32'

export interface FileRun {
  readonly file: string
  /** The files that its process ran before. */
  readonly earlier: readonly string[]
  readonly events: readonly TestEvent[]
  /** The text of stdout and stderr, interleaved. */
  readonly output: string
  readonly exit: number | NodeJS.Signals
  readonly timedOut: boolean
  /** The command lines of the processes that outlived the file. */
  readonly leftBehind: readonly string[]
  readonly durationMs: number
}

interface ProcessEntry {
  readonly pid: number
  readonly parent: number
  readonly group: number
  readonly command: string
}

/** The process groups of the files that are running. */
const groups = new Set<number>()

/**
 * Runs the first file, and as many of the next ones as its process accepts. It calls `ran` for each, and resolves with
 * the files that have not started. A file is killed after `timeoutMs`. No process of the group is left at the end.
 */
export async function runFiles(
  files: readonly string[],
  timeoutMs: number,
  ran: (run: FileRun) => void,
): Promise<string[]> {
  // One file keeps the order of stdout and stderr, and its size tells which test file has written what.
  using folder = mkdtempDisposableSync(join(tmpdir(), 'epaxos-output-'))
  const log = join(folder.path, 'log')
  const logFd = openSync(log, 'a')
  let current = { index: 0, events: [] as TestEvent[], startedAt: performance.now(), outputStart: 0 }
  const child = spawn(process.execPath, await programOf(files), {
    stdio: ['ignore', logFd, logFd, 'pipe'],
    detached: HAS_GROUPS,
    env: environmentOf(files[0] as string),
  })
  closeSync(logFd)
  const group = child.pid as number
  groups.add(group)
  let timedOut = false
  const timer = setTimeout(() => {
    timedOut = true
    killGroup(group)
  }, timeoutMs)
  const finish = (end: Pick<FileRun, 'exit' | 'timedOut' | 'leftBehind'>, outputEnd?: number) => {
    const { index, events, startedAt, outputStart } = current
    const output = readFileSync(log).toString('utf8', outputStart, outputEnd)
    const durationMs = performance.now() - startedAt
    ran({ file: files[index] as string, earlier: files.slice(0, index), events, output, durationMs, ...end })
    current = { index: index + 1, events: [], startedAt: performance.now(), outputStart: outputEnd ?? 0 }
  }
  const eventPipe = child.stdio[3] as Readable
  let partialLine = ''
  eventPipe.setEncoding('utf8').on('data', (text: string) => {
    const lines = (partialLine + text).split('\n')
    partialLine = lines.pop() as string
    for (const event of lines.map((line): TestEvent => JSON.parse(line))) {
      current.events.push(event)
      if (event.kind !== 'finished' || event.isLast) continue
      timer.refresh()
      finish({ exit: 0, timedOut: false, leftBehind: [] }, event.outputBytes)
    }
  })
  const closed = once(child, 'close')
  const [code, signal] = await once(child, 'exit')
  const leftBehind = await endGroup(group)
  groups.delete(group)
  // A process that has left the group may hold the pipe open.
  await Promise.race([closed, pause(GRACE_MS, null, { ref: false })])
  eventPipe.destroy()
  clearTimeout(timer)
  finish({ exit: signal ?? code, timedOut, leftBehind })
  return files.slice(current.index)
}

/** Kills all running test files. */
export function killAll(): void {
  for (const group of groups) killGroup(group)
}

function environmentOf(file: string): NodeJS.ProcessEnv {
  const env: NodeJS.ProcessEnv = { ...process.env, FORCE_COLOR: '0' }
  // The fast tier uses no network, and reading extra certificates takes longer than many of its files do.
  if (tierOf(file) === 'fast') delete env.NODE_EXTRA_CA_CERTS
  return env
}

/** Returns the Node.js arguments for the first files: bundles, which start faster than the TypeScript loader. */
async function programOf(files: readonly string[]): Promise<string[]> {
  const bundleOf = (path: string) => moduleOf(resolve(path)).catch(() => null)
  const [program = null, ...modules] = await Promise.all([FILE_MAIN, ...files].map(bundleOf))
  // A file that fails to bundle runs alone, and reports the error then.
  if (program === null || modules[0] === null) return [...process.execArgv, FILE_MAIN, files[0] as string]
  const bundled = modules.slice(0, modules.includes(null) ? modules.indexOf(null) : undefined)
  return [program, ...bundled.flatMap((module, at) => [files[at], module] as string[])]
}

/** Waits for the processes that are ending, kills the rest and returns their command lines. */
async function endGroup(group: number): Promise<string[]> {
  const deadline = performance.now() + GRACE_MS
  while (processesOf(group).length > 0 && performance.now() < deadline) await pause(20)
  const commands = processesOf(group).map(({ command }) => command)
  killGroup(group)
  return commands
}

function killGroup(group: number): void {
  for (const target of [HAS_GROUPS ? -group : group, ...processesOf(group).map(({ pid }) => pid)]) {
    try {
      process.kill(target, 'SIGKILL')
    } catch {
      // It has already exited.
    }
  }
}

/** Returns the group's processes and their descendants in other groups; none if the system has no /proc. */
function processesOf(group: number): ProcessEntry[] {
  try {
    process.kill(-group, 0)
    const all = readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? (entryOf(Number(name)) ?? []) : []))
    const found = new Set(all.filter((entry) => entry.group === group))
    for (const { pid } of found) for (const entry of all) if (entry.parent === pid) found.add(entry)
    return [...found]
  } catch {
    return []
  }
}

/** Returns null for a process that has exited. */
function entryOf(pid: number): ProcessEntry | null {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1')
    const [state, parent, group] = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    if (state === 'Z') return null
    const command = readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ').trim()
    return { pid, parent: Number(parent), group: Number(group), command }
  } catch {
    return null
  }
}

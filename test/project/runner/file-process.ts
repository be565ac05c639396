/** Runs a test file in a process group of its own, and ends the processes that it has started. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { text } from 'node:stream/consumers'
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

/** Runs the file, and kills it after `timeoutMs`. No process of its group is left when the promise resolves. */
export async function runFile(file: string, timeoutMs: number): Promise<FileRun> {
  const startedAt = performance.now()
  const child = spawn(process.execPath, await programOf(file), {
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
    detached: HAS_GROUPS,
    env: environmentOf(file),
  })
  const group = child.pid as number
  groups.add(group)
  const closed = once(child, 'close')
  const eventLines = text(child.stdio[3] as NodeJS.ReadableStream)
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding('utf8').on('data', (chunk) => {
      output += chunk
    })
  }
  let timedOut = false
  const timer = setTimeout(() => {
    timedOut = true
    killGroup(group)
  }, timeoutMs)
  const [code, signal] = await once(child, 'exit')
  clearTimeout(timer)
  const leftBehind = await endGroup(group)
  groups.delete(group)
  // A process that has left the group may hold the pipes open.
  await Promise.race([closed, pause(GRACE_MS, null, { ref: false })])
  for (const stream of [child.stdout, child.stderr]) stream?.destroy()
  const completeLines = (await eventLines).split('\n').slice(0, -1)
  const events = completeLines.map((line) => JSON.parse(line))
  return { file, events, output, exit: signal ?? code, timedOut, leftBehind, durationMs: performance.now() - startedAt }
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

/** Returns the Node.js arguments for a test file: bundles, which start faster than the TypeScript loader. */
async function programOf(file: string): Promise<string[]> {
  // A file that fails to bundle reports the error when it runs.
  const modules = [FILE_MAIN, resolve(file)].map((path) => moduleOf(path).catch(() => null))
  const [program, module] = (await Promise.all(modules)) as [string | null, string | null]
  if (program === null || module === null) return [...process.execArgv, FILE_MAIN, file]
  return [program, file, module]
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

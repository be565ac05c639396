/**
 * Runs the suites of test files of one tier, one file after the other: `file-main.ts FILE BUNDLE [FILE BUNDLE…]`.
 * Events go to file descriptor 3, as JSON lines; the output of the suites goes to stdout.
 *
 * The process ends early after a file that could affect the next one: because it has failed, left a handle open,
 * changed the environment, or started a process, which the runner can look for only afterwards.
 *
 * uvu's own runner is not used: it does not count a test whose `before` threw, exits with 0 if there is no test, and
 * waits for ever for a handle that was left open.
 */
import { subscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { existsSync, fstatSync, readFileSync, writeSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { pathToFileURL } from 'node:url'
import type { TestEvent } from '../../support/events.ts'
import { tierOf } from './selection.ts'
import { useSteadyTime } from './steady-time.ts'

/** uvu's result: errors, passed, skipped, total. */
type SuiteRun = () => Promise<[string | true, number, number, number]>
declare global {
  var UVU_DEFER: number
  var UVU_INDEX: number
  var UVU_QUEUE: [string, ...SuiteRun[]][]
}

/** A handle that the last test closed may take this long to disappear. */
const GRACE_MS = 1000
/** Requests to the file system end by themselves, and the compiler makes some at any time. */
const FILE_GRACES = 10
const EVENTS_FD = 3
/** The unit of the times in /proc. */
const TICK_MS = 10

const args = process.argv.slice(2)
// This process may run without the loader, but TypeScript programs that a test starts need it.
process.execArgv = ['--import', new URL('../../../scripts/typescript.mjs', import.meta.url).href]
if (tierOf(args[0] ?? '') === 'fast') useSteadyTime()
const isCovered = Boolean(process.env.NODE_V8_COVERAGE)
if (isCovered) prepareForCoverage()
// Tests report volumes in tight loops, so those are summed and sent at the end of a file.
const volumes = new Map<string, number>()
globalThis.EPAXOS_ON_TEST_EVENT = (event) => {
  if (event.kind === 'volume') volumes.set(event.name, (volumes.get(event.name) ?? 0) + event.count)
  else send(event)
}
let hasStartedProcess = false
subscribe('child_process', () => {
  hasStartedProcess = true
})
const environment = JSON.stringify(process.env)
let reportedCpuMs = 0
globalThis.UVU_DEFER = 1
globalThis.UVU_INDEX = 0
await import('uvu')

while (args.length > 0) {
  const [file = '', bundle = file] = args.splice(0, 2)
  const { passed, failed } = await runSuites(file, isCovered ? file : bundle)
  const open = await openHandles()
  const isSpoiled = failed > 0 || open.length > 0 || hasStartedProcess || JSON.stringify(process.env) !== environment
  if (isSpoiled) args.length = 0
  for (const [name, count] of volumes) send({ kind: 'volume', name, count })
  volumes.clear()
  const [cpuMs, outputBytes] = [takeCpuMs(), fstatSync(process.stdout.fd).size]
  send({ kind: 'finished', passed, failed, open, cpuMs, outputBytes, isLast: args.length === 0 })
  process.exitCode = failed > 0 ? 1 : 0
  // Only now, since `process.exit` after heavy work can deadlock with a compiler thread of V8 (nodejs/node#54918).
  if (open.length > 0) process.exit(1)
}

async function runSuites(file: string, module: string): Promise<{ passed: number; failed: number }> {
  const queue: [string, ...SuiteRun[]] = [file]
  globalThis.UVU_QUEUE = [queue]
  await import(pathToFileURL(module).href)
  const counts = { passed: 0, failed: 0 }
  for (const run of queue.slice(1) as SuiteRun[]) {
    const [errors, ran, , total] = await run()
    counts.passed += ran
    counts.failed += total - ran
    if (errors !== true) console.log(`\n${errors}`)
    else if (ran < total) console.log(`\n  a hook failed: ${total - ran} tests did not run`)
  }
  return counts
}

/**
 * Prepares the process to run test files from their sources, for `npm run coverage`. c8 12 would count the code that a
 * bundle omits as covered.
 */
function prepareForCoverage(): void {
  // The programs that a test starts are bundles, and would each store their source maps.
  delete process.env.NODE_V8_COVERAGE
  const suite = new URL('../../support/suite.ts', import.meta.url).href
  registerHooks({
    resolve: (name, context, next) => next(name === 'uvu' && context.parentURL !== suite ? suite : name, context),
  })
}

/** Resolves with no handle as soon as nothing keeps the process alive, or with those that do after the grace period. */
function openHandles(): Promise<string[]> {
  return new Promise((resolve) => {
    let overtime: NodeJS.Timeout
    const look = (graces: number) => {
      overtime = setTimeout(() => {
        const open = process.getActiveResourcesInfo()
        if (graces > 1 && open.includes('FSReqCallback')) look(graces - 1)
        else resolve(open)
      }, GRACE_MS).unref()
    }
    look(FILE_GRACES)
    void once(process, 'beforeExit').then(() => {
      clearTimeout(overtime)
      // Without a new task, the process would exit if the next file needed none.
      setImmediate(resolve, [])
    })
  })
}

/** Returns the CPU time since the last call. On Linux, it includes that of the children that have been waited for. */
function takeCpuMs(): number {
  const stat = existsSync('/proc/self/stat') ? readFileSync('/proc/self/stat', 'latin1') : ''
  const childTicks = stat.slice(stat.lastIndexOf(')')).split(' ').slice(14, 16)
  const { user, system } = process.cpuUsage()
  const before = reportedCpuMs
  reportedCpuMs = childTicks.reduce((sum, ticks) => sum + TICK_MS * Number(ticks), (user + system) / 1000)
  return reportedCpuMs - before
}

function send(event: TestEvent): void {
  writeSync(EVENTS_FD, `${JSON.stringify(event)}\n`)
}

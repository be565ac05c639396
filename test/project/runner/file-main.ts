/**
 * Runs the suites of one test file, in a process of its own: `file-main.ts FILE [BUNDLE]`. Events go to file descriptor
 * 3, as JSON lines; the output of the suites goes to stdout.
 *
 * uvu's own runner is not used: it does not count a test whose `before` threw, exits with 0 if there is no test, and
 * waits for ever for a handle that was left open.
 */
import { writeSync } from 'node:fs'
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

const [, , file = '', bundle = file] = process.argv
// This process may run without the loader, but TypeScript programs that a test starts need it.
process.execArgv = ['--import', new URL('../../../scripts/typescript.mjs', import.meta.url).href]
if (tierOf(file) === 'fast') useSteadyTime()
const module = process.env.NODE_V8_COVERAGE ? unbundled(file) : bundle
// Tests report volumes in tight loops, so those are summed and sent at the end.
const volumes = new Map<string, number>()
globalThis.EPAXOS_ON_TEST_EVENT = (event) => {
  if (event.kind === 'volume') volumes.set(event.name, (volumes.get(event.name) ?? 0) + event.count)
  else send(event)
}
globalThis.UVU_DEFER = 1
globalThis.UVU_INDEX = 0
await import('uvu')
const queue: [string, ...SuiteRun[]] = [file]
globalThis.UVU_QUEUE = [queue]
await import(pathToFileURL(module).href)

let passed = 0
let failed = 0
for (const run of queue.slice(1) as SuiteRun[]) {
  const [errors, ran, , total] = await run()
  passed += ran
  failed += total - ran
  if (errors !== true) console.log(`\n${errors}`)
  else if (ran < total) console.log(`\n  a hook failed: ${total - ran} tests did not run`)
}

process.exitCode = failed > 0 ? 1 : 0
look(FILE_GRACES)
// `process.exit` right after heavy work can deadlock with a compiler thread of V8 (nodejs/node#54918).
process.once('beforeExit', () => report([]))

/**
 * Prepares the process to run a test file from its sources, for `npm run coverage`. c8 12 would count the code that a
 * bundle omits as covered.
 */
function unbundled(file: string): string {
  // The programs that a test starts are bundles, and would each store their source maps.
  delete process.env.NODE_V8_COVERAGE
  const suite = new URL('../../support/suite.ts', import.meta.url).href
  registerHooks({
    resolve: (name, context, next) => next(name === 'uvu' && context.parentURL !== suite ? suite : name, context),
  })
  return file
}

/** Checks for open handles after the grace period. */
function look(graces: number): void {
  const overtime = setTimeout(() => {
    const open = process.getActiveResourcesInfo()
    if (graces > 1 && open.includes('FSReqCallback')) return look(graces - 1)
    report(open)
    process.exit(open.length > 0 ? 1 : undefined)
  }, GRACE_MS)
  overtime.unref()
}

function send(event: TestEvent): void {
  writeSync(EVENTS_FD, `${JSON.stringify(event)}\n`)
}

function report(open: readonly string[]): void {
  for (const [name, count] of volumes) send({ kind: 'volume', name, count })
  send({ kind: 'finished', passed, failed, open })
}

#!/usr/bin/env node
/**
 * Starts the `epaxos` command. A subcommand that is loaded on demand has its flags and help in `definitions/`. The
 * build bundles all of `src/cli` into `dist/cli`, which has no subdirectories, so paths relative to `import.meta.url`
 * start there.
 */
import { descriptorLimit, MIN_DESCRIPTORS } from '../consensus/system/limits.ts'
import { printError } from './base/print-error.ts'
import { catchSignals } from './base/stop.ts'

/** Long-running commands, and their exit codes if they are stopped before they have started. */
const EXIT_BEFORE_START = new Map([
  ['replica', 0],
  ['cluster', 0],
  ['demo-replica', 0],
  ['top', 0],
  ['watch', 0],
  ['playground', 0],
  ['backup', 1],
  ['demo', 1],
  ['bench', 1],
])

/** Error codes for exhausted resources: file descriptors (per process or system-wide) and memory. */
const SCARCE = new Set(['EMFILE', 'ENFILE', 'ENOMEM'])

const [, , name = ''] = process.argv
const exitBeforeStart = EXIT_BEFORE_START.get(name)
if (exitBeforeStart !== undefined) catchSignals(exitBeforeStart, name === 'replica')
const descriptors = descriptorLimit()
// A command whose event loop runs empty before it has returned must not appear to have succeeded.
process.once('beforeExit', () => {
  process.exitCode ??= 1
})
run().catch(reportScarcity)

async function run(): Promise<void> {
  if (name === 'lock-watchdog' && process.connected) return (await import('./keys/watchdog.ts')).runWatchdog()
  // Loaded late: signals are caught by now, and a failure to load the program is reported.
  const { main } = await import('./program.ts')
  process.exitCode = await main(process.argv.slice(2))
}

function reportScarcity(error: unknown): void {
  const [what = ''] = (error as Error).message.split('\n')
  const isScarce = descriptors < MIN_DESCRIPTORS || SCARCE.has((error as NodeJS.ErrnoException).code ?? '')
  if (!isScarce) throw error
  printError(`out of file descriptors or memory (ulimit -n is ${descriptors}; also check ulimit -v): ${what}`)
  process.exitCode = 2
}

#!/usr/bin/env node
import { DESCRIPTORS_TO_LOAD, descriptorLimit } from '../consensus/system/limits.ts'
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

/** The start of `lmdb`'s error message when its native binary is missing or built for another platform. */
const NO_BINARY = 'No native build was found'

// Node.js 22 and newer load a WebAssembly module together with `node:http`. Without enough memory for it, they reject a
// promise that cannot be handled. This program does not need that module, and reports failures of its own modules.
process.on('unhandledRejection', (error) => {
  if (!(error instanceof RangeError && error.message.startsWith('WebAssembly.'))) throw error
})

const [, , name = ''] = process.argv
const exitBeforeStart = EXIT_BEFORE_START.get(name)
if (exitBeforeStart !== undefined) catchSignals(exitBeforeStart, name === 'replica')
const descriptors = descriptorLimit()
try {
  // Loaded late: signals are caught by now, and a failure to load the program is reported.
  const { main } = await import('./program.ts')
  process.exitCode = await main(process.argv.slice(2))
} catch (error) {
  const [what = ''] = (error as Error).message.split('\n')
  const isScarce = descriptors < DESCRIPTORS_TO_LOAD || SCARCE.has((error as NodeJS.ErrnoException).code ?? '')
  // Without a free descriptor, `lmdb` cannot list its binaries, and reports that it has none.
  if (what.startsWith(NO_BINARY) && !isScarce) {
    printError(
      `${what}: reinstall the packages on this platform, including optional dependencies (unsupported_platform)`,
    )
  } else if (isScarce) {
    printError(`out of file descriptors or memory (ulimit -n is ${descriptors}; also check ulimit -v): ${what}`)
  } else throw error
  process.exitCode = 2
}

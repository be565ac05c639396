#!/usr/bin/env node
import { DESCRIPTORS_TO_LOAD, descriptorLimit } from '../consensus/system/limits.ts'
import { complain } from './complain.ts'
import { catchSignals } from './stop.ts'

/** Commands that run until they are asked to stop, and their exit codes if that happens before they have begun. */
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

/** The codes of a lack of resources: descriptors (of this process or of the system) and memory. */
const SCARCE = new Set(['EMFILE', 'ENFILE', 'ENOMEM'])

/** How the message of `lmdb` begins if its binary was not installed, or is for another system. */
const NO_BINARY = 'No native build was found'

// Node.js 22 and newer load WebAssembly of their own together with `node:http`. Without memory for it they reject a
// promise that nobody can reach. This program does not need it, and reports what its own WebAssembly lacks.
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
  if (what.startsWith(NO_BINARY)) {
    complain(`${what}: install the packages on this system, with the optional ones (unsupported_platform)`)
  } else if (isScarce) {
    complain(`out of file descriptors or memory (ulimit -n is ${descriptors}, see ulimit -v, too): ${what}`)
  } else throw error
  process.exitCode = 2
}

import { writeSync } from 'node:fs'

/**
 * Writes a message to standard error, ignoring write failures. This file imports no other module of the project,
 * because it also reports that there are too few file descriptors to load them.
 */
export function printError(text: string): void {
  try {
    writeSync(2, `epaxos: ${text}\n`)
  } catch {
    // A closed or full standard error is not fatal, and there is nowhere else to report it.
  }
}

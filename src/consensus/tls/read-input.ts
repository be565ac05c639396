import { readFileSync } from 'node:fs'

/** The path that stands for standard input. */
export const STANDARD_INPUT = '-'

/** Standard input can be read only once, whereas secrets and certificates are reloaded. */
let input: Uint8Array | undefined

/** Reads a file, or standard input. Decode the result with a `TextDecoder`, which drops a byte order mark. */
export function readInput(path: string): Uint8Array {
  if (path !== STANDARD_INPUT) return readFileSync(path)
  input ??= readFileSync(0)
  return input
}

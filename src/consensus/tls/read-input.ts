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

/**
 * Describes why a file with a secret could not be read. If its path leads nowhere, it is left out: it may be the secret
 * itself, which was given in its place.
 */
export function whyUnreadable({ code, message }: NodeJS.ErrnoException): string {
  const leadsNowhere = code === 'ENOENT' || code === 'ENOTDIR' || code === 'ENAMETOOLONG'
  return leadsNowhere ? `${code}: no such file (its path is not shown, in case it is the secret itself)` : message
}

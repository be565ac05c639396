import { CommandError, EpaxosError, ErrorCode } from '../errors.ts'
import { isBytes } from './bytes.ts'

// Callers in plain JavaScript have no compiler that would tell them.

/** Throws an {@link EpaxosError} with code `bad_command` for a command that is not bytes. */
export function assertBytes(command: Uint8Array): void {
  if (isBytes(command)) return
  const type = command === null ? 'null' : typeof command
  throw new EpaxosError(ErrorCode.badCommand, `a command is a Uint8Array, not ${type}`)
}

/**
 * Throws an {@link EpaxosError} for what is no object, and for names that nobody reads: with another name, conditions
 * would count as none, and a prefix as all keys.
 */
export function assertNames(
  what: string,
  given: unknown,
  names: readonly string[],
  code: ErrorCode = ErrorCode.badCommand,
): void {
  const isObject = typeof given === 'object' && given !== null
  const other = isObject ? Object.keys(given).find((name) => !names.includes(name)) : String(given)
  if (other !== undefined) throw new EpaxosError(code, `${what} has ${names.join(', ')}, not ${other}`)
}

/** A command that the builders refuse was certainly not done. */
export function built<Built>(build: () => Built): Built {
  try {
    return build()
  } catch (error) {
    if (!(error instanceof EpaxosError)) throw error
    throw new CommandError(error.code, 'refused', error.message)
  }
}

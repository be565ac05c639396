import { isBytes } from '../../core/base/bytes.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type Abortable, including, type Signals } from '../base/abort.ts'

// Argument checks for callers in plain JavaScript, which have no type checks.

/** Throws an {@link EpaxosError} with code `bad_command` for a command that is not bytes. */
export function assertBytes(command: Uint8Array): void {
  if (isBytes(command)) return
  const type = command === null ? 'null' : typeof command
  throw new EpaxosError(ErrorCode.badCommand, `invalid command: must be a Uint8Array, got ${type}`)
}

/**
 * Throws an {@link EpaxosError} if the value is not an object or has an unknown property. A misspelled property would
 * otherwise be ignored: a condition would not be checked, and a prefix would match all keys.
 */
export function assertNames(
  what: string,
  given: unknown,
  names: readonly string[],
  code: ErrorCode = ErrorCode.badCommand,
): void {
  // A signal in place of `{ signal }` has no properties to refuse.
  const isObject = typeof given === 'object' && given !== null && !(given instanceof AbortSignal)
  // A string in place of the options is likely a secret.
  const value = typeof given === 'string' && code === ErrorCode.configuration ? 'a string' : given
  const other = isObject ? Object.keys(given).find((name) => !names.includes(name)) : String(value)
  if (other !== undefined) {
    throw new EpaxosError(code, `${what} accepts only the properties ${names.join(', ')}; got ${other}`)
  }
}

/** Adds the signal of options that may have nothing else. Throws a `CommandError` with code `bad_command`. */
export function onlySignal(what: string, options: Abortable | undefined, signals: Signals): Signals {
  if (options === undefined) return signals
  built(() => assertNames(what, options, ['signal']))
  return options.signal === undefined ? signals : including(signals, options.signal)
}

/** Runs a command builder, and rethrows its `EpaxosError` as a `CommandError` with the outcome `refused`. */
export function built<Built>(build: () => Built): Built {
  try {
    return build()
  } catch (error) {
    if (!(error instanceof EpaxosError)) throw error
    throw new CommandError(error.code, 'refused', error.message)
  }
}

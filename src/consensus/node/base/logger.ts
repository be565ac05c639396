import { asError, EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { callUserCode, isPromise } from '../../execution/user-code.ts'

/**
 * The logger interface of a replica; pino loggers are compatible. If a method throws or rejects, its line is lost, and
 * the first such failure is reported as a process warning.
 */
export interface Logger {
  info(fields: object, message: string): void
  warn(fields: object, message: string): void
  error(fields: object, message: string): void
}

export const SILENT: Logger = { info: () => {}, warn: () => {}, error: () => {} }

/** Logs a warning, or emits a process warning if no logger is configured. */
export function warn(logger: Logger, message: string): void {
  if (logger === SILENT) process.emitWarning(message, 'EpaxosWarning')
  else logger.warn({}, message)
}

/**
 * Wraps the option `logger` so that it never throws, because an exception could leave a change of state half done.
 * Throws an `EpaxosError` with code `configuration` if a method is missing.
 */
export function guardedLogger(given: Logger | undefined): Logger {
  const logger = given ?? SILENT
  if (logger === SILENT) return SILENT
  let hasFailed = false
  const failed = (thrown: unknown): void => {
    if (!hasFailed) warn(SILENT, `failed to log a line: ${asError(thrown).message}`)
    hasFailed = true
  }
  const guarded = (level: keyof Logger): Logger[keyof Logger] => {
    if (typeof logger[level] !== 'function') {
      const why = `must have the methods info, warn and error, got one without ${level}`
      throw new EpaxosError(ErrorCode.configuration, `invalid logger: ${why}`)
    }
    return (fields, message) => {
      try {
        const returned: unknown = callUserCode(() => logger[level](fields, message))
        if (isPromise(returned)) returned.then(undefined, failed)
      } catch (thrown) {
        failed(thrown)
      }
    }
  }
  return { info: guarded('info'), warn: guarded('warn'), error: guarded('error') }
}

export function logFatal(logger: Logger, { code = 'internal', message, stack }: Error & { code?: unknown }): void {
  logger.error({ code, error: message, stack }, 'fatal error; stopping the replica')
}

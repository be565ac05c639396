/** The logger interface of a replica; pino loggers are compatible. */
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

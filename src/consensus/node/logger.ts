/** What a replica needs of a logger; pino's loggers fit. */
export interface Logger {
  info(fields: object, message: string): void
  warn(fields: object, message: string): void
  error(fields: object, message: string): void
}

export const SILENT: Logger = { info: () => {}, warn: () => {}, error: () => {} }

/** Says it to whoever runs the process, if there is no logger. */
export function warn(logger: Logger, message: string): void {
  if (logger === SILENT) process.emitWarning(message, 'EpaxosWarning')
  else logger.warn({}, message)
}

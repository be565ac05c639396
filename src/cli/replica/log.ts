import { writeSync } from 'node:fs'
import { isatty } from 'node:tty'
import { type Logger, pino } from 'pino'
import { shownText } from '../base/output.ts'

const STANDARD_ERROR = 2

/**
 * Creates a logger for standard error: text in a terminal, otherwise one JSON object per line. A line that cannot be
 * written is dropped, and the number of dropped lines is logged later.
 *
 * @param id the replica id, shown because the replicas of a local cluster share a terminal
 */
export function openLog(level: string, id: number | undefined): Logger {
  const isRead = isatty(STANDARD_ERROR)
  let lost = 0
  /** The last line was written only in part. */
  let isTorn = false
  const write = (json: string) => {
    const line = isRead ? `${logText(json, id)}\n` : json
    const bytes = Buffer.from(isTorn ? `\n${line}` : line)
    let at = 0
    try {
      while (at < bytes.length) at += writeSync(STANDARD_ERROR, bytes, at)
    } catch {
      isTorn ||= at > 0
      lost++
      return
    }
    isTorn = false
    if (lost === 0) return
    const lines = lost
    lost = 0
    logger.warn({ lines }, 'log lines were dropped: failed to write to standard error')
  }
  const logger = pino({ level }, { write })
  return logger
}

/** Formats a JSON log line for a terminal: time of day, replica, message and fields. */
export function logText(json: string, id?: number): string {
  const { level, time, pid: _, hostname: __, msg, ...fields } = JSON.parse(json) as Record<string, unknown>
  const clock = new Date(time as number).toTimeString().slice(0, 8)
  const label = pino.levels.labels[level as number] as string
  const grave = ['warn', 'error', 'fatal'].includes(label) ? [`${label}:`] : []
  const figures = Object.entries(fields).map(([name, value]) => {
    return `${name}=${typeof value === 'string' ? shownText(value, '') : JSON.stringify(value)}`
  })
  const what = [...grave, shownText(String(msg), '')].join(' ')
  return [clock, ...(id === undefined ? [] : [`replica ${id}`]), what, ...figures].join('  ')
}

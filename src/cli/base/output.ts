import type { Progress } from '../../consensus/storage/backup-file.ts'
import { CommandError, EpaxosError } from '../../core/base/errors.ts'
import { CommandExit, replicaExit } from '../../server/outcomes.ts'
import { escaped } from '../../store/base/escape.ts'
import { printError } from './print-error.ts'
import { askToStop } from './stop.ts'

/** A write error on standard output other than a closed pipe, such as a full disk. */
let failure: NodeJS.ErrnoException | null = null

/**
 * Handles write errors on standard output, so that they do not crash a command. Call it once. See
 * {@link exitCodeAfterOutput}.
 */
export function watchOutput(): void {
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    // The reader closed the pipe: a long-running command shuts down gracefully, and a short one just finishes.
    if (error.code === 'EPIPE') return askToStop()
    if (failure === null) printError(`failed to write to standard output: ${error.message}`)
    failure = error
  })
}

/** Resolves with the exit code of a command that ended with `code`, once its output is written. */
export async function exitCodeAfterOutput(code: number): Promise<number> {
  await new Promise<void>((resolve) => process.stdout.write('', () => resolve()))
  return failure !== null && code === Exit.done ? Exit.outputLost : code
}

export function printed<T>(settings: { readonly json?: boolean }, value: T, textOf: (value: T) => string): void {
  process.stdout.write(settings.json ? `${JSON.stringify(value, null, 2)}\n` : textOf(value))
}

/** Reports an `EpaxosError` and returns the exit code for `backup` and `restore`. Rethrows other errors. */
export function reportFailure(error: unknown): number {
  if (!(error instanceof EpaxosError)) throw error
  if (error instanceof CommandError) {
    printError(error.message)
    return CommandExit.refused
  }
  printError(`${error.message} (${error.code})`)
  return replicaExit(error)
}

/** Formats a size in MiB with one decimal, without the unit. */
export function mebibytes(bytes: number): string {
  return (bytes / (1 << 20)).toFixed(1)
}

const INTERVAL_MS = 1000

/** Returns a callback that reports progress on standard error, at most once per second. */
export function progressOf(what: string): Progress {
  let reportedMs = performance.now()
  return (bytes, ofBytes) => {
    const nowMs = performance.now()
    if (nowMs - reportedMs < INTERVAL_MS) return
    reportedMs = nowMs
    printError(`${what}: ${mebibytes(bytes)} of ${mebibytes(ofBytes)} MiB, ${Math.floor((100 * bytes) / ofBytes)} %`)
  }
}

/** The lines of a table whose columns are as wide as their widest cells. */
export function aligned(rows: readonly (readonly string[])[]): string[] {
  const widths = (rows[0] as readonly string[]).map((_, i) => Math.max(...rows.map((row) => (row[i] as string).length)))
  const lineOf = (row: readonly string[]) => row.map((cell, i) => cell.padEnd(widths[i] as number)).join('  ')
  return rows.map((row) => lineOf(row).trimEnd())
}

export function cut(text: string, columns: number): string {
  return text.length <= columns ? text : `${text.slice(0, columns - 1)}…`
}

/** Formats labelled rows. A row has one line per text, or `none` if it has no texts. */
export function listed(rows: readonly (readonly [name: string, ...texts: string[]])[]): string {
  const lines = rows.flatMap(([name, ...texts]) =>
    (texts.length === 0 ? ['none'] : texts).map((text, i) => `${(i === 0 ? name : '').padEnd(12)} ${text}`.trimEnd()),
  )
  return `${lines.join('\n')}\n`
}

/** Formats a key or value (text or base64) on one line, escaping control characters to prevent terminal injection. */
export function shownText(text: string | undefined, base64: string | undefined): string {
  if (text === undefined) return `(${Buffer.byteLength(base64 ?? '', 'base64')} bytes)`
  return /^"|[\p{Cc}\p{Zl}\p{Zp}]/u.test(text) ? quotedText(text) : text
}

/** A JSON string in which all control characters are escaped. */
export function quotedText(text: string): string {
  return JSON.stringify(text).replaceAll(/[\p{Cc}\p{Zl}\p{Zp}]/gu, escaped)
}

/** The usual width of a terminal. */
export const COLUMNS = 80

/** Word-wraps a sentence to the terminal width. */
export function wrapped(sentence: string): string[] {
  const lines = ['']
  for (const word of sentence.split(' ')) {
    const line = lines.at(-1) as string
    if (line !== '' && line.length + 1 + word.length > COLUMNS) lines.push(word)
    else lines[lines.length - 1] = line === '' ? word : `${line} ${word}`
  }
  return lines
}

/** General exit codes. Those of replicas and of `put`, `get`, … are in the table in outcomes.ts. */
export const Exit = {
  done: 0,
  failed: 1,
  usage: 2,
  /** The command succeeded, but standard output could not be written. */
  outputLost: 3,
  unreachable: 4,
} as const

import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { machine, type PartResult, RESULTS, type Tables, versions } from './result.ts'
import { printResult } from './table.ts'

/** A piece of work, and how long it should take. */
export interface Step {
  readonly name: string
  readonly seconds: number
  run(): Promise<void> | void
}

/**
 * Every system is warmed up for this long before it is measured. Node.js compiles hot code, so a replica speeds up for
 * a few seconds: in the first second a single durable write takes twice as long.
 */
export const WARM_SECONDS = 5

/** The context of a part: its size, and the function that runs its steps and shows progress. */
export interface Run {
  /** Selects the smallest size that exercises all code. */
  readonly smoke: boolean
  /** Selects a few cases, and measures them just long enough for meaningful figures. */
  readonly brief: boolean
  steps(steps: readonly Step[]): Promise<void>
}

export const partFlags = {
  json: { type: 'boolean', default: false },
  brief: { type: 'boolean', default: false },
  smoke: { type: 'boolean', default: false },
  save: { type: 'boolean', default: false },
} as const

/** Chooses a parameter of a standalone part: `smoke` with `--smoke`, as in the campaign, and otherwise `full`. */
export function sized<T>(full: T, smoke: T): T {
  return process.argv.includes('--smoke') ? smoke : full
}

/** Runs the part as a program: `--json` prints the result as one line, `--save` keeps it for the report. */
export async function runPart(
  part: string,
  measure: (run: Run) => Promise<Tables>,
  notes: readonly string[] = [],
): Promise<void> {
  const { json, brief, smoke, save } = parseArgs({ options: partFlags }).values
  const startedAt = new Date()
  const tables = await measure({ smoke, brief, steps: (steps) => runSteps(part, steps) })
  const result: PartResult = {
    part,
    command: `npm run bench -- ${part}${brief ? ' --brief' : ''}`,
    size: smoke ? 'smoke' : brief ? 'brief' : 'full',
    startedAt: startedAt.toISOString(),
    seconds: Math.round((Date.now() - startedAt.getTime()) / 1000),
    machine: machine(),
    versions: versions(),
    tables,
    notes,
  }
  if (save) {
    mkdirSync(RESULTS, { recursive: true })
    writeFileSync(join(RESULTS, `${part}.json`), `${JSON.stringify(result).replaceAll('},{', '},\n{')}\n`)
  }
  if (json) process.stdout.write(`${JSON.stringify(result)}\n`)
  else printResult(result)
}

/** Progress goes to stderr: one updating line on a terminal, otherwise one line per interval. */
const LOG_LINE_MS = 10_000

async function runSteps(part: string, steps: readonly Step[]): Promise<void> {
  const { isTTY } = process.stderr
  const startedAt = performance.now()
  let [left, done, shownAt] = [steps.reduce((sum, { seconds }) => sum + seconds, 0), 0, startedAt]
  for (const [i, { name, seconds, run }] of steps.entries()) {
    const now = performance.now()
    // A busy machine takes longer than planned.
    const pace = done === 0 ? 1 : (now - startedAt) / 1000 / done
    if (isTTY || now - shownAt >= LOG_LINE_MS) {
      shownAt = now
      const line = `${part}: ${i + 1} of ${steps.length}, ${minutes(left * pace)} left: ${name}`
      process.stderr.write(isTTY ? `\r\x1b[K${line.slice(0, process.stderr.columns - 1)}` : `${line}\n`)
    }
    await run()
    left -= seconds
    done += seconds
  }
  if (isTTY) process.stderr.write('\r\x1b[K')
}

function minutes(seconds: number): string {
  return `${Math.floor(seconds / 60)}:${String(Math.floor(seconds % 60)).padStart(2, '0')}`
}

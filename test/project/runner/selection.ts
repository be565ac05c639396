import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, relative, sep } from 'node:path'

/** Milliseconds by file, from the last runs of a whole tier on this machine. */
const DURATIONS_FILE = 'build/test-durations.json'

export const TIERS = ['fast', 'slow', 'campaign'] as const

export type Tier = (typeof TIERS)[number]

/** The file name decides the tier: `NAME.test.ts`, `NAME.slow.test.ts` or `NAME.campaign.test.ts`. */
export function tierOf(file: string): Tier {
  return TIERS.find((tier) => file.endsWith(`.${tier}.test.ts`)) ?? 'fast'
}

export interface Selection {
  readonly folder: string
  /** A file's path must contain one of these, unless there are none. */
  readonly words: readonly string[]
  /** A file's source must match this. */
  readonly containing: RegExp | undefined
}

/** Returns the selected test files of all tiers, relative to the working directory and with forward slashes. */
export function findTests({ folder, words, containing }: Selection): string[] {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.test.ts') && !path.includes('node_modules'))
    .map((path) => relative(process.cwd(), join(folder, path)).replaceAll(sep, '/'))
    .filter((path) => words.length === 0 || words.some((word) => path.includes(word)))
    .filter((path) => containing?.test(readFileSync(path, 'utf8')) ?? true)
    .sort()
}

/** The files that take half a minute or more, for a first run that has no recorded durations. */
const LONGEST = [
  'docs/pages',
  'upgrade/directories',
  'scenarios/scenarios',
  'simulator/simulator',
  'simulator/canary',
  'cli/replica/replica',
  'packaging/pack',
  'dashboard/keys',
  'queues/queues',
  'cli/cluster/',
  'cli/migrate/',
  'live/',
  'transport/websocket',
  'smoke/',
]

/** Sorts batches of files longest first, so that no long one runs alone at the end. Those that never ran go first. */
export function byDuration(batches: readonly string[][]): string[][] {
  const known = readDurations()
  const durationOf = (files: string[]) =>
    files.reduce((sum, file) => sum + (known[file] ?? Number.POSITIVE_INFINITY), 0)
  const indexOf = (files: string[]) => {
    const place = LONGEST.findIndex((name) => files.some((file) => file.includes(name)))
    return place < 0 ? LONGEST.length : place
  }
  return batches.toSorted((a, b) => durationOf(b) - durationOf(a) || indexOf(a) - indexOf(b))
}

export function rememberDurations(outcomes: readonly { readonly file: string; readonly durationMs: number }[]): void {
  const durations = Object.fromEntries(outcomes.map(({ file, durationMs }) => [file, Math.round(durationMs)]))
  mkdirSync('build', { recursive: true })
  writeFileSync(DURATIONS_FILE, `${JSON.stringify({ ...readDurations(), ...durations }, null, 2)}\n`)
}

function readDurations(): Partial<Record<string, number>> {
  try {
    return JSON.parse(readFileSync(DURATIONS_FILE, 'utf8'))
  } catch {
    return {}
  }
}

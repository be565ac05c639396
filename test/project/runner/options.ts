import { join, resolve } from 'node:path'
import { Command, InvalidArgumentError } from 'commander'
import { type Selection, TIERS, type Tier } from './selection.ts'

export interface RunOptions extends Selection {
  readonly tiers: readonly Tier[]
  /** Whether each file has a process of its own. */
  readonly isAlone: boolean
  readonly jobs: number | undefined
  readonly timeoutMs: number | undefined
  /** Whether the run prints the volumes and the output of files that pass. It does in CI, and for chosen files. */
  readonly isDetailed: boolean
}

/** Reads the runner's command line. Prints an error and exits with 1 if it is invalid. */
export function readOptions(args: readonly string[]): RunOptions {
  const command = new Command('npm test --')
    .argument('[words...]', 'run the files whose path contains one of these words, and print their output')
    .option('--tiers <names>', `some of ${TIERS.join(',')} (default: fast; with words, all)`, tiersOf)
    .option('--containing <regexp>', 'run only the files whose source matches', patternOf)
    .option('--jobs <count>', 'the number of files that run at a time (default: by tier and cores)', positiveInteger)
    .option('--alone', 'run each file in a process of its own', false)
    .option('--timeout <seconds>', 'the time after which a file is killed (default: by tier)', positiveInteger)
    .option('--folder <path>', 'the directory of the tests (default: test)')
    .parse(args, { from: 'user' })
  const words = command.args
  const { tiers, containing, alone, jobs, timeout, folder } = command.opts()
  return {
    folder: resolve(folder ?? join(import.meta.dirname, '../..')),
    words,
    containing,
    tiers: tiers ?? (words.length > 0 ? TIERS : ['fast']),
    isAlone: alone,
    jobs,
    timeoutMs: timeout === undefined ? undefined : timeout * 1000,
    isDetailed: Boolean(process.env.CI) || words.length > 0 || containing !== undefined,
  }
}

function tiersOf(text: string): Tier[] {
  const names = text.split(',') as Tier[]
  if (names.every((name) => TIERS.includes(name))) return names
  throw new InvalidArgumentError(`The tiers are ${TIERS.join(', ')}.`)
}

function patternOf(text: string): RegExp {
  try {
    return new RegExp(text)
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message)
  }
}

function positiveInteger(text: string): number {
  if (/^[1-9]\d{0,5}$/.test(text)) return Number(text)
  throw new InvalidArgumentError('It must be an integer from 1 to 999999.')
}

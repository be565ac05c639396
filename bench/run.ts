/**
 * `npm run bench [-- NAME…] [--json] [--smoke] [--save]`: runs the parts whose names contain one of the words, or those
 * of the report. Each part is a file `NAME.bench.ts` and runs in a process of its own, so that no part measures what
 * another left behind. The flags are for the parts of the report (harness/part.ts); `--save` also builds it.
 */
import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { basename, join } from 'node:path'
import { parseArgs } from 'node:util'
import { partFlags } from './harness/part.ts'

/** The parts of the report, in order. The others are standalone measurements, which run only by name. */
const REPORTED = [
  'engine',
  'codec',
  'storage',
  'core',
  'cluster',
  'rates',
  'failure',
  'peers',
  'redis',
  'wan',
  'regions',
]

const { values, positionals: words } = parseArgs({ allowPositionals: true, options: partFlags })
const flags = Object.keys(partFlags).filter((name) => values[name as keyof typeof partFlags])
const files = new Map(
  readdirSync(import.meta.dirname, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.bench.ts'))
    .map((file) => [basename(file, '.bench.ts'), file]),
)
const parts = [...files.keys()].sort()
const chosen =
  words.length === 0 ? REPORTED : parts.filter((part) => words.some((word) => `${part}.bench.ts`.includes(word)))
if (chosen.length === 0) fail(`no part matches ${words.join(' or ')}; available parts: ${parts.join(', ')}`)
const plain = chosen.filter((part) => !REPORTED.includes(part))
if (flags.length > 0 && plain.length > 0) fail(`--${flags[0]} is not supported by ${plain.join(', ')}`)

/** A failed part does not stop the others, because a full run takes long. */
const failed: string[] = []
for (const [i, part] of chosen.entries()) {
  console.error(`\n# ${part} (${i + 1} of ${chosen.length})`)
  if (!run(files.get(part) as string, ...flags.map((name) => `--${name}`))) failed.push(part)
}
if (values.save && !run('report/main.ts')) failed.push('report')
if (failed.length > 0) {
  console.error(`\nfailed: ${failed.join(', ')}`)
  process.exitCode = 1
}

/** Returns true if the program succeeded. */
function run(program: string, ...args: string[]): boolean {
  const line = [...process.execArgv, join(import.meta.dirname, program), ...args]
  return spawnSync(process.execPath, line, { stdio: 'inherit' }).status === 0
}

function fail(why: string): never {
  console.error(why)
  process.exit(2)
}

/**
 * `npm run bench [-- NAME…] [--all] [--json] [--smoke] [--save]`: runs the parts whose names contain one of the words;
 * without words, the headline parts, or with `--all` every part of the report. Each part is a file `NAME.bench.ts` and
 * runs in a process of its own, so that no part measures what another left behind. The other flags are for the parts of
 * the report (harness/part.ts); `--save` also builds it, and updates the figures in the documents.
 */
import { spawnSync } from 'node:child_process'
import { readdirSync, rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { parseArgs } from 'node:util'
import { COMPILER, canBuildLoad } from './comparisons/drivers/load.ts'
import { isInstalled } from './comparisons/drivers/server.ts'
import { partFlags } from './harness/part.ts'
import { HEADLINE, RESULTS, savedResults, versions } from './harness/result.ts'

/** The parts of the report, in order. The others are standalone measurements, which run only by name. */
const REPORTED = [
  ...HEADLINE,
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
]

const options = { ...partFlags, all: { type: 'boolean', default: false } } as const
const { values, positionals: words } = parseArgs({ allowPositionals: true, options })
const flags = Object.keys(partFlags).filter((name) => values[name as keyof typeof partFlags])
const files = new Map(
  readdirSync(import.meta.dirname, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.bench.ts'))
    .map((file) => [basename(file, '.bench.ts'), file]),
)
const parts = [...files.keys()].sort()
if (values.all && words.length > 0) fail(`--all takes no names of parts, got ${words.join(', ')}`)
const byDefault = values.all ? REPORTED : HEADLINE
const chosen: readonly string[] =
  words.length === 0 ? byDefault : parts.filter((part) => words.some((word) => `${part}.bench.ts`.includes(word)))
if (chosen.length === 0) fail(`no part matches ${words.join(' or ')}; available parts: ${parts.join(', ')}`)
const plain = chosen.filter((part) => !REPORTED.includes(part))
if (flags.length > 0 && plain.length > 0) fail(`--${flags[0]} is not supported by ${plain.join(', ')}`)

// All parts measure the build that exists now, even if a commit is made while they run.
process.env.BENCH_COMMIT = versions().commit
if (values.save) prepareToSave()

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

/** Ensures, before any time is spent, that the saved results will be complete and of one build. */
function prepareToSave(): void {
  if (values.smoke) fail('cannot save the results of a smoke run')
  if (process.env.BENCH_PROGRAM !== undefined) fail('cannot save the results of another build: unset BENCH_PROGRAM')
  const missing = ['etcd', 'redis-server', 'ss'].filter((program) => !isInstalled(program))
  if (!canBuildLoad()) missing.push(COMPILER.package)
  if (missing.length > 0) fail(`--save needs ${missing.join(', ')}: run .ci/install campaign, and use .ci/on-node`)
  for (const { part, versions } of savedResults()) {
    if (words.length === 0) rmSync(join(RESULTS, `${part}.json`))
    else if (versions.commit !== process.env.BENCH_COMMIT) {
      fail(`cannot add to the results of commit ${versions.commit}: replace them with npm run bench -- --save`)
    }
  }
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

/**
 * `npm run bench [-- NAME…] [--all] [--brief] [--smoke] [--json] [--save] [--report FILE]`: runs the named parts, or
 * with `--all` every part of the report. `--report` writes their plots and tables to one HTML page.
 * By default it briefly measures the engine, the codec, the journals and a cluster. `compare` names
 * the headline parts, which run beside etcd and Redis. Each part runs in a process of its own, so that none measures
 * what another left behind. The default run ends with a summary. `--save` also builds the report, and updates the
 * figures in the documents.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { installExtras } from '../scripts/extras/extras.ts'
import { hasPackages, installPackages } from '../test/support/npm.ts'
import { COMPILER, canBuildLoad } from './comparisons/drivers/load.ts'
import { APPLICATIONS } from './comparisons/drivers/redis.ts'
import { isInstalled } from './comparisons/drivers/server.ts'
import { BRIEF, PARTS, REPORTED } from './harness/catalog.ts'
import { cpuPercent, cpuSample } from './harness/machine-cpu.ts'
import { partFlags } from './harness/part.ts'
import { HEADLINE, type PartResult, RESULTS, savedResults, versions } from './harness/result.ts'
import { printResult } from './harness/table.ts'
import { briefSummary } from './report/brief-summary.ts'
import { reportPage } from './report/page.ts'

/** A run warns if other programs use more than this share of the machine when it starts. */
const BUSY_PERCENT = 25

const options = { ...partFlags, all: { type: 'boolean', default: false }, report: { type: 'string' } } as const
const { values, positionals: names } = parseArgs({ allowPositionals: true, options })
if (values.all && names.length > 0) fail(`--all takes no names of parts, got ${names.join(', ')}`)
const named = values.all ? REPORTED : names.flatMap((name) => (name === 'compare' ? HEADLINE : name))
const chosen = named.length > 0 ? named : BRIEF
values.brief ||= named.length === 0
const flags = Object.keys(partFlags).filter((name) => values[name as keyof typeof partFlags])
for (const part of chosen) {
  if (!PARTS.has(part)) fail(`part ${part} not found; available: compare, ${[...PARTS.keys()].sort().join(', ')}`)
  const unsupported = flags.find((flag) => flag !== 'smoke' && !(flag === 'brief' ? BRIEF : REPORTED).includes(part))
  if (unsupported !== undefined) fail(`--${unsupported} is not supported by ${part}`)
  if (values.report !== undefined && !REPORTED.includes(part)) fail(`--report is not supported by ${part}`)
}
if (values.report !== undefined) prepareReport(values.report)
if (values.report !== undefined || values.save) installExtras()

// All parts measure the build that exists now, even if a commit is made while they run.
process.env.BENCH_COMMIT = versions().commit
if (values.save) prepareToSave()
if (!values.smoke) await warnIfBusy()

/** A failed part does not stop the others, because a full run takes long. */
const failed: string[] = []
const results: PartResult[] = []
const hasSummary = named.length === 0 && !values.json
for (const [i, part] of chosen.entries()) {
  console.error(`\n# ${part} (${i + 1} of ${chosen.length})`)
  const line = [PARTS.get(part) as string, ...flags.map((name) => `--${name}`)]
  if (!(hasSummary || values.report !== undefined ? collect(line) : run(line))) failed.push(part)
}
if (values.report !== undefined) {
  writeFileSync(values.report, reportPage(results))
  console.error(`\nthe plots are in ${values.report}`)
}
if (values.save && !run([join(import.meta.dirname, 'report/main.ts')])) failed.push('report')
if (failed.length > 0) {
  console.error(`\nfailed: ${failed.join(', ')}`)
  process.exitCode = 1
} else if (hasSummary) {
  const title = values.smoke ? '# summary of a smoke run, whose figures mean nothing' : '# summary'
  console.log(['', title, '', ...briefSummary(results)].join('\n'))
}

/** Ensures, before any time is spent, that the page can be written. */
function prepareReport(file: string): void {
  try {
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, '', { flag: 'a' })
  } catch (error) {
    fail(`failed to write --report: ${(error as Error).message}`)
  }
}

/** Ensures, before any time is spent, that the saved results will be complete and of one build. */
function prepareToSave(): void {
  if (values.smoke || values.brief) fail('--save needs a run at full size, such as: npm run bench -- compare --save')
  if (process.env.BENCH_PROGRAM !== undefined) fail('cannot save the results of another build: unset BENCH_PROGRAM')
  const isReplaced = HEADLINE.every((name) => chosen.includes(name))
  const other = savedResults().find(({ versions }) => versions.commit !== process.env.BENCH_COMMIT)
  if (!isReplaced && other !== undefined) {
    const remedies = 'replace them with npm run bench -- compare --save, or only plot with --report FILE'
    fail(`cannot add to the published results of commit ${other.versions.commit}: ${remedies}`)
  }
  const missing = ['redis-server', 'ss'].filter((program) => !isInstalled(program))
  if (!versions().etcd?.startsWith('3.5.')) missing.push('etcd 3.5')
  if (!canBuildLoad()) missing.push(COMPILER.package)
  if (missing.length > 0) fail(`--save needs ${missing.join(', ')}: run .ci/install campaign, and use .ci/on-node`)
  installPackages(APPLICATIONS)
  if (!hasPackages(APPLICATIONS)) fail(`--save needs the packages of ${APPLICATIONS}`)
  if (isReplaced) for (const { part } of savedResults()) rmSync(join(RESULTS, `${part}.json`))
}

async function warnIfBusy(): Promise<void> {
  const first = cpuSample()
  await pause(1000)
  const percent = cpuPercent(first, cpuSample()) ?? 0
  if (percent > BUSY_PERCENT)
    console.error(`warning: other programs use ${percent} % of the CPU; close them to measure`)
}

/** Returns true if the program succeeded. */
function run(line: readonly string[]): boolean {
  return spawnSync(process.execPath, [...process.execArgv, ...line], { stdio: 'inherit' }).status === 0
}

/** Runs a part, prints its result, and keeps that for the summary. Returns true if the part succeeded. */
function collect(line: readonly string[]): boolean {
  const args = [...process.execArgv, ...line, '--json']
  const { status, stdout } = spawnSync(process.execPath, args, { stdio: ['inherit', 'pipe', 'inherit'] })
  if (status !== 0) return false
  const result = JSON.parse(`${stdout}`) as PartResult
  if (values.json) console.log(JSON.stringify(result))
  else printResult(result)
  results.push(result)
  return true
}

function fail(why: string): never {
  console.error(why)
  process.exit(2)
}

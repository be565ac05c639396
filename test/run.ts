/**
 * Runs the tests: `npm test [-- WORD…] [-- --all --jobs N --limit SECONDS --folder DIR]`.
 *
 * By default it runs the fast tier: every `*.test.ts` that is not a `*.slow.test.ts`. `--all` runs both tiers, and
 * every case of the tests that otherwise sample. Words select files of both tiers by a part of their path.
 *
 * Each file runs in its own process group. Many wait for disks and timers, so three run at a time on two cores, plus a
 * fourth while the CPU has idle time; `--jobs` fixes the number. The run fails if a test fails, if no test ran, if a
 * file crashes or leaks a handle or a process, or if the whole run exceeds the limit. Its last line is `N passed, N
 * failed[, N skipped]`.
 */
import { availableParallelism, cpus } from 'node:os'
import { resolve } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { makeModules } from '../scripts/typescript-modules.mjs'
import { killAll, type ProcessOutcome, runFile } from './runner/file-process.ts'
import { byDuration, findTests, rememberDurations } from './runner/selection.ts'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    all: { type: 'boolean', default: false },
    jobs: { type: 'string' },
    limit: { type: 'string', default: '3600' },
    folder: { type: 'string', default: import.meta.dirname },
  },
})
if (values.all) process.env.EPAXOS_VOLUME ??= '2'
const limitMs = Number(values.limit) * 1000
const cores = availableParallelism()
const jobs = Number(values.jobs ?? Math.min(3, cores + 1))
const maxJobs = values.jobs === undefined ? jobs + 1 : jobs

/** The interval between samples of CPU utilization; longer than a file takes to start. */
const POLL_MS = 1000
/** Below this CPU utilization, one more file is started. */
const BUSY = 0.75

const startedAt = performance.now()

const found = findTests(resolve(values.folder), positionals)
const files = values.all || positionals.length > 0 ? found : found.filter((file) => !file.endsWith('.slow.test.ts'))
const waiting = byDuration(files)
const running = new Set<string>()
const outcomes: ProcessOutcome[] = []
let overtime = false

const timer = setTimeout(() => {
  overtime = true
  waiting.length = 0
  killAll()
}, limitMs)
for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.once(signal, () => {
    killAll()
    process.exit(1)
  })
}
// A file that fails to bundle reports the error when it runs.
await makeModules(files.map((file) => resolve(file))).catch(() => {})
await Promise.all([...Array.from({ length: jobs }, (_, job) => work(job)), fill()])
clearTimeout(timer)
report()

/** The third job starts at the other end of the list, so that fewer live clusters run at a time. */
async function work(job: number): Promise<void> {
  const next = () => (job < 2 ? waiting.shift() : waiting.pop())
  for (let file = next(); file !== undefined; file = next()) await run(file)
}

/** Starts one more file, from the other end of the list, whenever the CPU had idle time. */
async function fill(): Promise<void> {
  const more: Promise<void>[] = []
  while (waiting.length > 0) {
    const [since, before] = [performance.now(), busyMs()]
    await pause(POLL_MS)
    const busy = (busyMs() - before) / (performance.now() - since) / cores
    if (busy > BUSY || running.size >= maxJobs) continue
    const file = waiting.pop()
    if (file !== undefined) more.push(run(file))
  }
  await Promise.all(more)
}

/** Returns the total busy time of all cores, across all processes. */
function busyMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0)
}

async function run(file: string): Promise<void> {
  running.add(file)
  const outcome = await runFile(file)
  running.delete(file)
  outcomes.push(outcome)
  print(outcome)
}

function print({ file, passed, failed, skipped, problems, output, durationMs }: ProcessOutcome): void {
  const counts = `${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ''}`
  console.log(`\n${file}: ${counts}, ${(durationMs / 1000).toFixed(1)} s`)
  if (output.trim() !== '') console.log(output.trimEnd())
  for (const problem of overtime ? [`was running when the limit of ${values.limit} s was exceeded`] : problems) {
    console.log(`  ${file}: ${problem}`)
  }
}

function report(): void {
  const sum = (of: (outcome: ProcessOutcome) => number) => outcomes.reduce((total, outcome) => total + of(outcome), 0)
  const [passed, failed, skipped] = [sum((o) => o.passed), sum((o) => o.failed), sum((o) => o.skipped)]
  printVolumes()
  const bad = outcomes.filter((outcome) => outcome.failed > 0 || outcome.problems.length > 0)
  // Repeat the failures, in case only the tail of a long log is kept.
  for (const outcome of bad) print(outcome)
  const unfinished = files.length - outcomes.length
  console.log(`\n${files.length} files in ${((performance.now() - startedAt) / 1000).toFixed(0)} s`)
  if (files.length < found.length) console.log(`\`npm run test:all\` runs ${found.length - files.length} more files`)
  if (bad.length > 0) console.log(`failed: ${bad.map(({ file }) => file).join(', ')}`)
  if (overtime) console.log(`the limit of ${values.limit} s was exceeded; ${unfinished} files did not run`)
  if (passed + failed === 0) console.log('no test ran')
  // A file with a problem of its own is a failure, even if all its tests passed.
  const problems = outcomes.filter((outcome) => outcome.failed === 0 && outcome.problems.length > 0).length
  const ok = bad.length === 0 && !overtime && passed > 0
  if (ok && positionals.length === 0) rememberDurations(outcomes)
  process.exitCode = ok ? 0 : 1
  console.log(`${passed} passed, ${failed + problems} failed${skipped > 0 ? `, ${skipped} skipped` : ''}`)
}

function printVolumes(): void {
  const volumes = new Map<string, number>()
  for (const outcome of outcomes) {
    for (const [name, count] of outcome.volumes) volumes.set(name, (volumes.get(name) ?? 0) + count)
  }
  if (volumes.size > 0) console.log('\nvolumes:')
  for (const [name, count] of [...volumes].sort(([a], [b]) => (a < b ? -1 : 1))) console.log(`  ${name}: ${count}`)
}

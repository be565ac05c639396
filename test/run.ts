/**
 * Runs the tests: `npm test -- --help` lists the options, and README.md describes the tiers.
 *
 * The files of a batch (runner/batches.ts) share a process. Several batches run at a time (runner/jobs.ts), plus one
 * while the CPU has idle time. The run fails if a test fails, if no test ran, or if a file crashes, times out or leaks
 * a handle or a process. In CI an unlisted skip fails it too. Its last line is `N passed, N failed[, N skipped]`.
 */
import { readFileSync } from 'node:fs'
import { availableParallelism, cpus, totalmem } from 'node:os'
import { resolve } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { makeModules } from '../scripts/typescript-modules.mjs'
import { KNOWN_FAILURE } from './project/campaign/campaign.ts'
import { batchesOf } from './project/runner/batches.ts'
import { killAll, runFiles } from './project/runner/file-process.ts'
import { jobsFor } from './project/runner/jobs.ts'
import { readOptions } from './project/runner/options.ts'
import { type FileOutcome, outcomeOf } from './project/runner/outcome.ts'
import { countsOf, hasFailed, knownFailuresOf, printFile, printSummary } from './project/runner/report.ts'
import { byDuration, findTests, rememberDurations, TIERS, type Tier, tierOf } from './project/runner/selection.ts'
import { installPackages, PACKAGE_DIRECTORIES } from './support/npm.ts'
import { freshSeed } from './support/random.ts'
import { rounds } from './support/volumes.ts'

/** A file that runs this long at volume 1 is considered hung. These are several times what the slowest file needs. */
const TIMEOUT_MS: Readonly<Record<Tier, number>> = { fast: 180_000, slow: 600_000, campaign: 1_800_000 }

/** The interval between samples of CPU utilization; longer than a file takes to start. */
const POLL_MS = 1000
/** Below this CPU utilization, one more file is started. */
const BUSY = 0.75

const startedAt = performance.now()
const options = readOptions(process.argv.slice(2))
const found = findTests(options)
const files = found.filter((file) => options.tiers.includes(tierOf(file)))
// A word that selects nothing is usually the old name of a file that has moved.
const unmatched = options.words.filter((word) => !files.some((file) => file.includes(word)))
const sourceOf = (file: string) => readFileSync(file, 'utf8')
const batches = options.isAlone ? files.map((file) => [file]) : batchesOf(files, sourceOf)
const waiting = unmatched.length === 0 ? byDuration(batches) : []
let running = 0
let isStopped = false
const outcomes: FileOutcome[] = []

const cores = availableParallelism()
const memoryBytes = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY)
const jobs = options.jobs ?? jobsFor(files, cores, memoryBytes)
const maxJobs = options.jobs ?? jobs + 1

// All files share one seed, so that one number repeats the run.
process.env.EPAXOS_SEED = String(freshSeed())
console.log(`Node ${process.versions.node}, EPAXOS_SEED=${process.env.EPAXOS_SEED}`)

await prepare()
for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  // The killed files still print their output.
  process.on(signal, () => {
    isStopped = true
    waiting.length = 0
    killAll()
  })
}
await Promise.all([...Array.from({ length: jobs }, (_, job) => work(job)), fill()])
finish()

/** Does once what the files would otherwise do concurrently: it installs their packages and bundles them. */
async function prepare(): Promise<void> {
  const chosen = waiting.flat()
  for (const directory of PACKAGE_DIRECTORIES) {
    const uses = (file: string) => file.startsWith(directory) || sourceOf(file).includes(`packages of ${directory}`)
    if (chosen.some(uses)) installPackages(directory)
  }
  // Files use these through their helpers.
  if (chosen.some((file) => tierOf(file) !== 'fast')) installPackages('scripts/extras')
  // A file that fails to bundle reports the error when it runs.
  await makeModules(chosen.map((file) => resolve(file))).catch(() => {})
}

/** The third job starts at the other end of the list, so that fewer live clusters run at a time. */
async function work(job: number): Promise<void> {
  const next = () => (job === 2 ? waiting.pop() : waiting.shift())
  for (let batch = next(); batch !== undefined; batch = next()) await run(batch)
}

/** Starts one more batch, from the other end of the list, whenever the CPU had idle time. */
async function fill(): Promise<void> {
  const more: Promise<void>[] = []
  while (waiting.length > 0) {
    const [since, before] = [performance.now(), busyMs()]
    await pause(POLL_MS)
    const busy = (busyMs() - before) / (performance.now() - since) / cores
    if (busy > BUSY || running >= maxJobs) continue
    const batch = waiting.pop()
    if (batch !== undefined) more.push(run(batch))
  }
  await Promise.all(more)
}

/** Returns the total busy time of all cores, across all processes. */
function busyMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0)
}

async function run(batch: readonly string[]): Promise<void> {
  const timeoutMs = options.timeoutMs ?? rounds(TIMEOUT_MS[tierOf(batch[0] as string)])
  running++
  for (let rest = batch; rest.length > 0 && !isStopped;) {
    rest = await runFiles(rest, timeoutMs, (fileRun) => {
      const outcome = outcomeOf(fileRun)
      outcomes.push(outcome)
      printFile(outcome, options.isDetailed)
    })
  }
  running--
}

function finish(): void {
  printSummary(outcomes, performance.now() - startedAt, options.isDetailed)
  for (const word of unmatched) console.log(`no file of the selected tiers matches "${word}"`)
  for (const tier of TIERS.filter((name) => !options.tiers.includes(name))) {
    const { length } = found.filter((file) => tierOf(file) === tier)
    if (length > 0) console.log(`\`--tiers ${tier}\` runs ${length} other files`)
  }
  if (outcomes.length < files.length) console.log(`${files.length - outcomes.length} files did not run`)
  const anyRan = outcomes.some(({ passed, failed }) => passed + failed > 0)
  if (!anyRan) console.log('no test ran')
  const ok = anyRan && outcomes.length === files.length && !outcomes.some(hasFailed)
  if (ok && options.words.length === 0) rememberDurations(outcomes)
  process.exitCode = ok ? (knownFailuresOf(outcomes).length > 0 ? KNOWN_FAILURE : 0) : 1
  console.log(countsOf(outcomes))
}

/**
 * `npm run mutants [-- WORD… --minutes M --jobs N]`: runs the mutants, N at a time; the detector of each must kill it
 * within M minutes. Prints each result as it arrives, and exits with 1 unless all were killed. `--test FILE`, a path
 * below `test/`, `--search=FLAGS` or `--conform RUNS` replaces their detectors, to show what that one can find.
 *
 * Only a failing check kills a mutant: a changed transcript, a crash, a failed hook or a failed system call does not.
 * For conformance, only a refusal by the model counts. Defects of the order of execution are put into the reference
 * engine.
 */
import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import type { Runs } from './detectors/conform.ts'
import { detect } from './detectors/detect.ts'
import { MUTANTS } from './list.ts'
import type { Detector, Mutant } from './mutant.ts'

const { values, positionals: words } = parseArgs({
  allowPositionals: true,
  options: {
    minutes: { type: 'string', default: '5' },
    jobs: { type: 'string', default: `${availableParallelism()}` },
    test: { type: 'string' },
    search: { type: 'string' },
    conform: { type: 'string' },
  },
})
const jobs = Number(values.jobs)
if (!Number.isInteger(jobs) || jobs < 1) throw new Error(`invalid --jobs: must be 1 or more, got ${values.jobs}`)

function detectorOf({ detector }: Mutant): Detector {
  if (values.test !== undefined) return { by: 'test', file: values.test, isFull: true }
  if (values.conform !== undefined) return { by: 'conformance', runs: values.conform as Runs }
  return values.search === undefined ? detector : { by: 'model-check', bounds: values.search }
}

const chosen = MUTANTS.filter(
  ({ name, detector }) => words.length === 0 || words.some((word) => name.includes(word) || detector.by === word),
).map((mutant) => ({ ...mutant, detector: detectorOf(mutant) }))
const waiting = chosen.values()
const survivors: string[] = []
let finished = 0

async function run(mutant: Mutant): Promise<void> {
  const startedAt = performance.now()
  const { killed, verdict, effort } = await detect(mutant, Number(values.minutes)).catch((error) => ({
    killed: false,
    verdict: `${error}`,
    effort: 'no verdict',
  }))
  if (!killed) survivors.push(mutant.name)
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
  console.log(`${++finished}/${chosen.length} ${killed ? 'killed' : 'SURVIVED'} ${seconds} s: ${mutant.name}`)
  console.log(`    ${mutant.detector.by}, ${effort}: ${killed ? verdict.slice(0, 120) : verdict}`)
}

async function work(): Promise<void> {
  for (const mutant of waiting) await run(mutant)
}

await Promise.all(Array.from({ length: jobs }, work))
console.log(`\n${chosen.length - survivors.length} killed, ${survivors.length} survived`)
for (const name of survivors) console.log(`  ${name}`)
if (survivors.length > 0 || chosen.length === 0) process.exitCode = 1

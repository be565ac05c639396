/** The output of the test runner. */
import { whyAllowed } from './allowed-skips.ts'
import { eventsOf, type FileOutcome } from './outcome.ts'
import { withSourcePositions } from './source-positions.ts'

/** How many of the files with the most CPU time are listed. */
const DEAREST_FILES = { brief: 10, detailed: 30 }

export function hasFailed({ failed, problems }: FileOutcome): boolean {
  return failed > 0 || problems.length > 0
}

export function knownFailuresOf(outcomes: readonly FileOutcome[]): string[] {
  return outcomes.flatMap((outcome) => eventsOf(outcome, 'known')).map(({ text }) => text)
}

/** Prints one line, and below it the output and the skipped tests if the file has failed or `isDetailed` is set. */
export function printFile(outcome: FileOutcome, isDetailed: boolean): void {
  const { file, earlier, problems, output, durationMs } = outcome
  const hasDetails = isDetailed || hasFailed(outcome)
  console.log(`${hasDetails ? '\n' : ''}${file}: ${countsOf([outcome])}, ${seconds(durationMs)}`)
  if (!hasDetails) return
  if (output.trim() !== '') console.log(withSourcePositions(output.trimEnd()))
  for (const { title, missing } of eventsOf(outcome, 'skipped')) {
    console.log(`  skipped${missing.length > 0 ? `, needs ${missing.join(' and ')}` : ''}: ${title}`)
  }
  for (const problem of problems) console.log(`  ${file}: ${problem}`)
  if (!hasFailed(outcome) || earlier.length === 0) return
  console.log(`  its process ran other files before; to run them again: npm test -- ${[...earlier, file].join(' ')}`)
}

/** Prints what the run covered, its dearest files, and its failures again, in case only the tail of a log is kept. */
export function printSummary(outcomes: readonly FileOutcome[], durationMs: number, isDetailed: boolean): void {
  const volumes = new Map<string, number>()
  for (const { name, count } of outcomes.flatMap((outcome) => eventsOf(outcome, 'volume'))) {
    volumes.set(name, (volumes.get(name) ?? 0) + count)
  }
  if (isDetailed) printList('volumes', [...volumes].map(([name, count]) => `${name}: ${count}`).sort())

  const missing = new Set(outcomes.flatMap((outcome) => eventsOf(outcome, 'skipped')).flatMap((skip) => skip.missing))
  printList(
    'missing requirements',
    [...missing].map((name) => `${name}: ${whyAllowed(name) ?? 'see test/README.md'}`),
  )

  printList('known failures (docs/guarantees.md)', knownFailuresOf(outcomes))

  const dearest = outcomes.toSorted((a, b) => b.cpuMs - a.cpuMs)
  printList(
    `CPU time of the dearest files, of ${seconds(outcomes.reduce((sum, { cpuMs }) => sum + cpuMs, 0))} in all`,
    dearest
      .slice(0, isDetailed ? DEAREST_FILES.detailed : DEAREST_FILES.brief)
      .map(({ cpuMs, file }) => `${seconds(cpuMs).padStart(8)}  ${file}`),
  )

  const failures = outcomes.filter(hasFailed)
  for (const outcome of failures) printFile(outcome, true)
  console.log(`\n${outcomes.length} files in ${seconds(durationMs)}`)
  if (failures.length > 0) console.log(`failed: ${failures.map(({ file }) => file).join(', ')}`)
}

/** Returns `N passed, N failed[, N skipped]`. A file with a problem counts as a failure even if its tests passed. */
export function countsOf(outcomes: readonly FileOutcome[]): string {
  const sum = (of: (outcome: FileOutcome) => number) => outcomes.reduce((total, outcome) => total + of(outcome), 0)
  const failed = sum((outcome) => outcome.failed || Number(hasFailed(outcome)))
  const skipped = sum((outcome) => eventsOf(outcome, 'skipped').length)
  return `${sum(({ passed }) => passed)} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ''}`
}

function printList(title: string, lines: readonly string[]): void {
  if (lines.length > 0) console.log([`\n${title}:`, ...lines].join('\n  '))
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`
}

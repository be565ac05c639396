/** Decides from the events and the exit of a test file whether it has passed. */
import type { TestEvent } from '../../support/events.ts'
import { whyAllowed } from './allowed-skips.ts'
import type { FileRun } from './file-process.ts'

export interface FileOutcome extends FileRun {
  readonly passed: number
  readonly failed: number
  /** It includes the processes that the file has waited for. It is 0 for a file that has not finished. */
  readonly cpuMs: number
  /** The reasons, other than failed tests, for which the file fails. */
  readonly problems: readonly string[]
}

export function outcomeOf(run: FileRun): FileOutcome {
  const [{ passed, failed, cpuMs } = { passed: 0, failed: 0, cpuMs: 0 }] = eventsOf(run, 'finished')
  const problems = [
    ...exitProblems(run),
    ...run.leftBehind.map((command) => `left a process behind: ${command}`),
    ...(process.env.CI ? unlistedSkips(run) : []),
  ]
  return { ...run, passed, failed, cpuMs, problems }
}

export function eventsOf<Kind extends TestEvent['kind']>({ events }: FileRun, kind: Kind) {
  return events.filter((event): event is Extract<TestEvent, { kind: Kind }> => event.kind === kind)
}

function exitProblems(run: FileRun): string[] {
  const [result] = eventsOf(run, 'finished')
  if (result === undefined) return interruption(run)
  const [defined, ran] = [eventsOf(run, 'defined').length, result.passed + result.failed]
  if (defined + eventsOf(run, 'skipped').length === 0) return ['holds no test']
  if (ran < defined) return [`${defined - ran} tests never ran: remove only(), or call run() on their suite`]
  if (result.open.length > 0) return [`left open: ${result.open.join(', ')}`]
  return result.failed === 0 && run.exit !== 0 ? [`ended with ${exitText(run)} after its last test`] : []
}

/** uvu prints failures at the end of a suite, so those of an interrupted file are taken from its events. */
function interruption(run: FileRun): string[] {
  const last = eventsOf(run, 'started').at(-1)
  const what = run.timedOut ? 'timed out' : `ended before its last test (${exitText(run)})`
  return [
    ...eventsOf(run, 'threw').map(({ title, message }) => `"${title}" failed: ${message}`),
    `${what}; ${last === undefined ? 'no test had started' : `the last test to start was "${last.title}"`}`,
  ]
}

function unlistedSkips(run: FileRun): string[] {
  return eventsOf(run, 'skipped')
    .filter(({ missing }) => missing.length === 0 || missing.some((name) => whyAllowed(name) === null))
    .map(({ title }) => `skipped "${title}", which test/project/runner/allowed-skips.ts does not allow in CI`)
}

function exitText({ exit }: FileRun): string {
  return typeof exit === 'number' ? `exit code ${exit}` : exit
}

/** What a test file reports to the runner while it runs, so that a hang or a crash can be explained. */
export type TestEvent =
  | { readonly kind: 'defined' }
  | { readonly kind: 'started'; readonly title: string }
  /** `syscall` names the system call that failed, if that is what the test threw. */
  | { readonly kind: 'threw'; readonly title: string; readonly message: string; readonly syscall?: string }
  | { readonly kind: 'skipped'; readonly title: string; readonly missing: readonly string[] }
  | { readonly kind: 'volume'; readonly name: string; readonly count: number }
  /** A failure that docs/guarantees.md lists. If there is no other, the runner exits with `KNOWN_FAILURE`. */
  | { readonly kind: 'known'; readonly text: string }
  | FileResult

/** The last event of a file. */
export interface FileResult {
  readonly kind: 'finished'
  readonly passed: number
  readonly failed: number
  /** The handles that kept the process alive after its last test. */
  readonly open: readonly string[]
  readonly cpuMs: number
  /** The size of stdout so far, if that is a file. The output of the next test file begins there. */
  readonly outputBytes: number
  /** Whether the process ends now, instead of running another file. */
  readonly isLast: boolean
}

declare global {
  /** The listener is global, because a test file and its runner are separate bundles (scripts/typescript.mjs). */
  var EPAXOS_ON_TEST_EVENT: ((event: TestEvent) => void) | undefined
}

/** Sends an event to the runner. It does nothing in a program that the runner has not started. */
export function report(event: TestEvent): void {
  globalThis.EPAXOS_ON_TEST_EVENT?.(event)
}

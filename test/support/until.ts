import { setTimeout as pause } from 'node:timers/promises'

/** After this time a test is considered hung. It is far more than a busy machine needs, and is not a speed check. */
export const HANG_MS = 120_000

/** Resolves when the condition holds; rejects after `timeoutMs` and names what it waited for. */
export async function until(
  condition: () => boolean | Promise<boolean>,
  what: string,
  timeoutMs = HANG_MS,
): Promise<void> {
  const startMs = performance.now()
  while (!(await condition())) {
    const waitedMs = performance.now() - startMs
    if (waitedMs > timeoutMs) throw new Error(`timed out after ${timeoutMs} ms waiting for: ${what}`)
    // Frequent polls would take CPU time from the processes that a long wait is for.
    await pause(Math.min(25, 5 + waitedMs / 50))
  }
}

/** Repeats an idempotent call while it times out. Use it where a test gives its client a short timeout. */
export async function untilDone<Result>(call: () => Promise<Result>): Promise<Result> {
  const deadline = performance.now() + HANG_MS
  for (;;) {
    try {
      return await call()
    } catch (error) {
      if ((error as { code?: string }).code !== 'timeout' || performance.now() > deadline) throw error
    }
  }
}

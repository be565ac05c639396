import { Violation } from './violation.ts'

/** One attempt to execute a write of a session. */
export interface SessionWrite {
  readonly number: number
  /** The fields of its group that allow it to overtake earlier writes. */
  readonly acknowledged: number
  readonly overtakes: boolean
  readonly attempt: { readonly isApplied: boolean }
}

/**
 * Checks that resends keep the order of a session: once a write has been in the log, it is not applied after a write
 * with a higher number, unless it was abandoned in between.
 *
 * @param writes in execution order
 */
export function checkSessionOrder(session: string, writes: readonly SessionWrite[]): void {
  /** The numbers that were in the log and are not applied yet, each with the number that has overtaken it, or 0. */
  const waiting = new Map<number, number>()
  const applied = new Set<number>()
  for (const { number, acknowledged, overtakes, attempt } of writes) {
    for (const earlier of waiting.keys()) {
      if (earlier <= acknowledged || (overtakes && earlier < number)) waiting.delete(earlier)
    }
    if (!attempt.isApplied) {
      if (!waiting.has(number) && !applied.has(number)) waiting.set(number, 0)
      continue
    }
    const overtaker = waiting.get(number) ?? 0
    if (overtaker > 0)
      throw new Violation('Order', `in session ${session}, ${overtaker} overtakes the halted ${number}`)
    waiting.delete(number)
    applied.add(number)
    for (const earlier of waiting.keys()) if (earlier < number) waiting.set(earlier, number)
  }
}

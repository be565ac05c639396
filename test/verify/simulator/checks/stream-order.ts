import { Violation } from './violation.ts'

/** One occurrence in the log of a command of a stream. */
export interface StreamCommand {
  readonly number: number
  /** Its group says that the owner has the results of the numbers up to this one, or has given them up. */
  readonly abandoned: number
  readonly onlyReads: boolean
  readonly attempt: { readonly isApplied: boolean }
}

/**
 * Checks the rule of a stream. No command is applied before each lower number has had its turn or was
 * abandoned. No write is applied once it was abandoned, or once a command with its number or a higher one was applied.
 *
 * @param commands in execution order
 */
export function checkStreamOrder(stream: string, commands: readonly StreamCommand[]): void {
  /** All numbers up to `reached` have had their turn, and no write up to `passed` may be applied any more. */
  let [reached, passed] = [0, 0]
  for (const { number, abandoned, onlyReads, attempt } of commands) {
    reached = Math.max(reached, abandoned)
    passed = Math.max(passed, abandoned)
    if (number === reached + 1) reached++
    if (!attempt.isApplied) continue
    if (number > reached) throw new Violation('Order', `${number} overtakes ${reached + 1} in stream ${stream}`)
    if (number <= passed && !onlyReads) {
      throw new Violation('Order', `${number} is applied after ${passed} has run or was abandoned in stream ${stream}`)
    }
    passed = Math.max(passed, number)
  }
}

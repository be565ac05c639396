import type { Mutant } from './mutant.ts'

const EXECUTION = 'consensus/execution/batch-execution.ts'
const RESENDS = 'consensus/node/clients/writes/resends.ts'

function mutant(name: string, hunter: string, file: string, from: string, to: string): Mutant {
  return { name, patches: [{ file, from, to }], hunter: { by: 'test', file: hunter } }
}

const ofExecution = (name: string, from: string, to: string, file = EXECUTION) =>
  mutant(name, 'consensus/execution/allowance.test.ts', file, from, to)

const ofResends = (name: string, from: string, to: string, file = RESENDS) =>
  mutant(name, 'consensus/node/clients/writes/resends.test.ts', file, from, to)

/** Defects of allowances, halts and resends (protocol.md §8). */
export const ALLOWANCES: readonly Mutant[] = [
  ofExecution(
    'a later write of a session overtakes a halted one',
    'this.#isOutOfOrder() ? OUT_OF_ORDER : null',
    'null',
  ),
  ofExecution(
    'a session records only the first halted write',
    'const session = hasSession && !onlyReads ?',
    'const session = hasSession && !onlyReads && this.#halt !== OUT_OF_ORDER ?',
  ),
  ofExecution(
    'a write that exceeded its limit is applied by a duplicate',
    '      this.#record(session, EXCEEDED[RESOURCES.indexOf(this.#exceeded)] as Uint8Array)\n',
    '',
  ),
  ofExecution(
    'an acknowledged write that is halted blocks its session',
    'this.#firstHalted(acknowledged + 1, number)',
    'this.#firstHalted(0, number)',
    'consensus/execution/session.ts',
  ),
  ofExecution('reads crowd out the result of a write', 'results?.begin(this.#account.replyBytes)', 'results?.begin()'),
  ofExecution(
    'the results of the writes of an instance are not limited',
    '    this.#instanceBytes += replyBytes\n',
    '',
    'consensus/execution/group-allowance.ts',
  ),
  ofResends(
    'a partly executed group is refused',
    "if (isPartlyDone && response.outcome === 'refused')",
    'if (isPartlyDone && false)',
  ),
  ofResends(
    'a partly executed group is executed again in the next epoch',
    'remainder.results.count > 0) this.#done(',
    'remainder.results.count < 0) this.#done(',
    'consensus/node/clients/writes/proposals.ts',
  ),
  ofResends(
    'a resend goes on after a command that halted its group for good',
    "    if (halt?.reason === 'machine') return this.#finish(entry, Status.refused)\n",
    '',
  ),
  ofResends(
    'a call of an embedded replica overtakes one that is short of growth',
    'return isShort &&',
    'return false &&',
  ),
  ofResends('a resent read has little room for its result', 'Math.max(needed, bytes)', 'needed'),
  ofResends('an abandoned write blocks a named session for ever', 'if (blockedSinceMs === null ||', 'if (true ||'),
  ofResends('a session of the client library overtakes a halted write', " || kindOf(session) === 'opened'", ''),
]

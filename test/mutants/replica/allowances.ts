import type { Mutant } from '../mutant.ts'

const EXECUTION = 'consensus/execution/batch-execution.ts'

function ofExecution(name: string, from: string, to: string, file = EXECUTION): Mutant {
  return {
    name,
    patches: [{ file, from, to }],
    detector: { by: 'test', file: 'consensus/execution/allowance.test.ts' },
  }
}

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
  {
    name: 'an abandoned write blocks a named session for ever',
    patches: [
      { file: 'consensus/node/clients/writes/resends.ts', from: 'if (blockedSinceMs === null ||', to: 'if (true ||' },
    ],
    detector: { by: 'test', file: 'consensus/node/clients/writes/resends.test.ts' },
  },
  {
    name: "simulated limits: a read draws on the group's allowance",
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: '    account.drawRead(work)\n',
        to: '    account.drawRead(work)\n    account.drawWrite(work, 0)\n',
      },
    ],
    detector: { by: 'simulator', variant: 'limits' },
  },
  {
    name: 'simulated limits: a charge depends on whether the result is kept',
    patches: [
      {
        file: 'store/key-value/applier.ts',
        from: 'result.addWork(Math.min(meter.work,',
        to: 'result.addWork(result.length + Math.min(meter.work,',
      },
    ],
    detector: { by: 'simulator', variant: 'limits' },
  },
  {
    name: 'simulated limits: a write overtakes a halted one of its session',
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: 'this.#isOutOfOrder() ? OUT_OF_ORDER : null',
        to: 'null',
      },
    ],
    detector: { by: 'simulator', variant: 'limits' },
  },
]

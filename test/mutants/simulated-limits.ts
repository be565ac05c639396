import type { Mutant } from './mutant.ts'

const SIMULATOR = { by: 'simulator', variant: 'limits' } as const

/** Defects by which replicas would halt a group at different commands, or reorder what they resend. */
export const SIMULATED_LIMITS: readonly Mutant[] = [
  {
    name: "simulated limits: a read draws on the group's allowance",
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: '    account.drawRead(work)\n',
        to: '    account.drawRead(work)\n    account.drawWrite(work, 0)\n',
      },
    ],
    hunter: SIMULATOR,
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
    hunter: SIMULATOR,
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
    hunter: SIMULATOR,
  },
]

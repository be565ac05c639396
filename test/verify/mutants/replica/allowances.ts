import type { Mutant } from '../mutant.ts'

/** Defects of allowances. */
export const ALLOWANCES: readonly Mutant[] = [
  {
    name: 'a write that exceeded its limit is applied by a duplicate',
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: '      this.#record(session, EXCEEDED[RESOURCES.indexOf(this.#exceeded)] as Uint8Array)\n',
        to: '',
      },
    ],
    detector: { by: 'test', file: 'consensus/execution/allowance.test.ts' },
  },
  {
    name: 'the work of a read does not count towards its turn',
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: '    }\n    return work\n',
        to: '    }\n    return 0\n',
      },
    ],
    detector: { by: 'test', file: 'server/redis/limits/limits.slow.test.ts' },
  },
  {
    name: 'a group of reads that bypasses the log is applied whole, whatever its work',
    patches: [{ file: 'consensus/node/clients/reads/read-groups.ts', from: ' && this.work < MAX_GROUP_WORK', to: '' }],
    detector: { by: 'test', file: 'server/redis/limits/limits.slow.test.ts' },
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
]

import type { Mutant } from '../mutant.ts'

const SUMS = 'core/protocol/change-sums.ts'
const SNAPSHOT = 'core/protocol/snapshot.ts'
const OUTVOTED = { by: 'test', file: 'verify/releases/outvoted.slow.test.ts' } as const

/** Defects in the detection of divergence (protocol.md §9). Those that the simulator finds raise false alarms. */
export const DIVERGENCE: readonly Mutant[] = [
  {
    name: 'states are compared only while nothing executes',
    patches: [
      {
        file: 'core/protocol/divergence.ts',
        from: '    if (sum === 0) continue\n',
        to: '    if (sum >= 0) continue\n',
      },
    ],
    detector: { by: 'test', file: 'verify/epochs/divergence.slow.test.ts' },
  },
  {
    name: 'a replica that lags keeps only the newest sum of a peer',
    patches: [
      {
        file: 'core/protocol/divergence.ts',
        from: 'else if (!peer.pendingSums.has(row)) peer.',
        to: 'else peer.',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/states.test.ts' },
  },
  {
    name: 'the change of a slot after a gap is lost',
    patches: [{ file: SUMS, from: '      this.#append(this.earlyChange(next))\n', to: '      this.#append(0)\n' }],
    detector: { by: 'simulator' },
  },
  {
    name: 'a restart loses the sums of changes',
    patches: [
      {
        file: SNAPSHOT,
        from: '  restoreSums(context, head)\n  context.engine.restart(truncated)\n',
        to:
          '  restoreSums(context, { ...head, sums: head.sums.map(() => 0) })\n' +
          '  context.engine.restart(truncated)\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a checkpoint omits the changes after a gap',
    patches: [{ file: SNAPSHOT, from: '.map((slot) => sums.earlyChange(slot))', to: '.map(() => 0)' }],
    detector: { by: 'test', file: 'core/protocol/states.test.ts' },
  },
  {
    name: 'an install keeps the local sums of changes',
    patches: [
      {
        file: SNAPSHOT,
        from: '  context.floor = union(context.floor, head.floor)\n  restoreSums(context, head)\n',
        to: '  context.floor = union(context.floor, head.floor)\n',
      },
    ],
    detector: { by: 'simulator', variant: 'absences' },
  },
  {
    name: 'a replica becomes ready before it compares the reports of its peers',
    patches: [{ file: 'core/protocol/core.ts', from: '    countVotes(this)\n', to: '' }],
    detector: { by: 'test', file: 'core/protocol/states.test.ts' },
  },
  {
    name: 'an outvoted replica stays ready',
    patches: [
      {
        file: 'consensus/node/member/member.ts',
        from: "    if (this.core.isOutvoted) return { kind: 'outvoted', text: OUTVOTED }\n",
        to: '',
      },
      { file: 'core/protocol/divergence.ts', from: '    options.onOutvoted?.()\n', to: '' },
    ],
    detector: OUTVOTED,
  },
  {
    name: 'a replay is not compared with the journal',
    patches: [{ file: 'consensus/node/checkpoints/restore.ts', from: 'core.sums.mismatch()', to: 'null' }],
    detector: { by: 'test', file: 'verify/releases/random.slow.test.ts' },
  },
  {
    name: 'an outvoted replica keeps its journaled sums',
    patches: [{ file: 'core/protocol/divergence.ts', from: '    context.voidSums()\n', to: '' }],
    detector: OUTVOTED,
  },
]

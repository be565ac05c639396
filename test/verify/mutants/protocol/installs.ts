import type { Mutant } from '../mutant.ts'

const INSTALL = 'core/protocol/snapshot.ts'
const bySimulator = { by: 'simulator', variant: 'absences' } as const
const byTest = { by: 'test', file: 'core/protocol/truncation/install.slow.test.ts' } as const
const CATCH_UP = 'consensus/node/checkpoints/catch-up.ts'
const CHECKPOINTER = 'consensus/node/checkpoints/checkpointer.ts'
const onDisk = { by: 'test', file: 'consensus/node/checkpoints/catch-up.slow.test.ts' } as const
const byRelay = { by: 'simulator', variant: 'relay' } as const

/** Defects of installing a peer's checkpoint (protocol.md §10, "Install, never merge"). */
export const INSTALLS: readonly Mutant[] = [
  {
    name: 'an install merges the local executed set with the checkpoint: union instead of replace',
    patches: [
      {
        file: 'consensus/node/checkpoints/checkpoint-sender.ts',
        from: '    if (hasState && contains(executedBy(newest.header), needed)) return',
        to: '    if (hasState) return',
      },
      {
        file: CATCH_UP,
        from: '        return lacking.some((instance)',
        to: '        return header.journal >= 0 || lacking.some((instance)',
      },
      {
        file: INSTALL,
        from: 'contains(executedOf(head.executed, head.beyond), executed.runs)',
        to: 'true',
      },
      {
        file: INSTALL,
        from: '  context.executed.restore(head.executed, head.beyond)\n',
        to:
          '  for (const [row, upTo] of head.executed.entries()) {\n' +
          '    const slots = [...(head.beyond[row] ?? [])]\n' +
          '    for (let slot = context.executed.prefix(row) + 1; slot <= upTo; slot++) slots.push(slot)\n' +
          '    for (const slot of slots) if (!context.executed.has(row, slot)) context.executed.add(row, slot)\n' +
          '  }\n',
      },
    ],
    detector: byRelay,
  },
  {
    name: 'an install deletes the journal although peers may need it',
    patches: [
      {
        file: CHECKPOINTER,
        from: '    return this.#journal.cut(this.#number + 1)\n',
        to: '    this.#trimmer.skipTo(this.#number)\n    this.#journal.trim(this.#number + 1)\n',
      },
      {
        file: 'consensus/node/checkpoints/journal-trimmer.ts',
        from: '  #trimmedTo = 0\n',
        to: '  #trimmedTo = 0\n  skipTo(number: number) { this.#trimmedTo = number }\n',
      },
    ],
    detector: byRelay,
  },
  {
    name: 'an install discards the local votes and promises',
    patches: [
      {
        file: INSTALL,
        from: '    if (footprint !== null) engine.enter(',
        to:
          '    if (!instance.committed) instance.phase = instance.ballot = instance.voteBallot = 0\n' +
          '    if (footprint !== null) engine.enter(',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1 --restarts 1 --checkpoints 1' },
  },
  {
    name: 'what was installed is announced before it is durable',
    patches: [
      {
        file: INSTALL,
        from: '  context.durably.blockUntilDurable(executedOf(head.executed, head.beyond))\n',
        to:
          '  context.durably.blockUntilDurable(executedOf(head.executed, head.beyond))\n' +
          '  context.durably.settle(head.executed, head.beyond)\n',
      },
    ],
    detector: {
      by: 'model-check',
      bounds:
        '--opening install-undone --instances 1 --proposers 0 --recoveries 0 --restarts 1 --checkpoints 2 --beats 9',
    },
  },
  {
    name: 'an install is announced before the cut of the journal is durable',
    patches: [
      { file: CATCH_UP, from: 'await this.#checkpointer.cutJournal()', to: 'void this.#checkpointer.cutJournal()' },
    ],
    detector: onDisk,
  },
  {
    name: 'a restart does not repeat a lost cut of the journal',
    patches: [
      { file: CHECKPOINTER, from: 'if (this.#member.options.sessions === null) void this.cutJournal()', to: '' },
    ],
    detector: onDisk,
  },
  {
    name: 'the cut of the journal does not exclude the previous checkpoint',
    patches: [{ file: CHECKPOINTER, from: 'this.#journal.last === this.#number', to: 'false' }],
    detector: onDisk,
  },
  {
    name: 'an install discards the index of what has executed elsewhere',
    patches: [{ file: INSTALL, from: '    indexed.push({ row, slot, footprint })\n', to: '' }],
    detector: byTest,
  },
  {
    name: 'an install discards the index of what has executed here',
    patches: [{ file: INSTALL, from: '  const indexed = indexOf(context)\n', to: '  const indexed: Indexed[] = []\n' }],
    detector: byTest,
  },
  {
    name: 'an install discards the payload of a no-op that the sender has never seen',
    patches: [{ file: INSTALL, from: ' ?? (known === undefined ? null : context.openFootprint(known))\n', to: '\n' }],
    detector: {
      by: 'model-check',
      bounds: '--replicas 5 --opening installed-noop --instances 2 --proposers 0,2 --recoveries 2 --checkpoints 1',
    },
  },
  {
    name: 'what is committed here and not in the checkpoint does not execute',
    patches: [{ file: INSTALL, from: '    if (instance.committed) context.execute(instance)\n', to: '' }],
    detector: byTest,
  },
  {
    name: 'an install leaves the state of the machine as it was',
    patches: [{ file: 'consensus/execution/snapshot.ts', from: '      state.finish()\n', to: '' }],
    detector: bySimulator,
  },
]

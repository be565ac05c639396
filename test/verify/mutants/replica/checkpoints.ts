import type { Mutant } from '../mutant.ts'

const INCARNATIONS = 'consensus/node/identity/incarnations.ts'
const CHECKPOINTER = 'consensus/node/checkpoints/checkpointer.ts'
const bySimulator = { by: 'simulator' } as const
const byRelay = { by: 'simulator', variant: 'relay' } as const

/** Defects of taking checkpoints and of restarts from them (protocol.md §9, §10). */
export const CHECKPOINTS: readonly Mutant[] = [
  {
    name: 'a checkpoint omits PEER',
    patches: [{ file: INCARNATIONS, from: 'return [...starts, ...peers, ...met]', to: 'return [...starts, ...met]' }],
    detector: bySimulator,
  },
  {
    name: 'a checkpoint omits MET',
    patches: [{ file: INCARNATIONS, from: 'return [...starts, ...peers, ...met]', to: 'return [...starts, ...peers]' }],
    detector: bySimulator,
  },
  {
    name: 'a checkpoint omits the starts',
    patches: [{ file: INCARNATIONS, from: 'return [...starts, ...peers, ...met]', to: 'return [...peers, ...met]' }],
    detector: bySimulator,
  },
  {
    name: 'the journal is trimmed before the checkpoint is synced',
    patches: [
      {
        file: CHECKPOINTER,
        from: '    this.#wanted.begun()\n',
        to:
          '    this.#wanted.begun()\n' +
          '    this.#journal.trim(Math.min(this.#journal.last + 1, core.oldestOwedValue))\n',
      },
    ],
    detector: bySimulator,
  },
  {
    name: 'a checkpoint is finished before the journal is durable up to its number',
    patches: [
      { file: CHECKPOINTER, from: 'core.afterDurable(writing.number, () => {', to: 'core.afterDurable(0, () => {' },
    ],
    detector: { by: 'story', story: 'a checkpoint is not complete before the journal that it holds is durable' },
  },
  {
    name: 'the journal is deleted although a peer may need it',
    patches: [
      { file: 'consensus/node/checkpoints/journal-trimmer.ts', from: 'number, this.owedFrom - 1,', to: 'number,' },
    ],
    detector: byRelay,
  },
  {
    name: 'a member gets no batches of a long journal, although no checkpoint helps it',
    patches: [
      {
        file: 'core/protocol/commit.ts',
        from: 'instance.batchNumber > context.leftToCheckpoints || context.peers.of(to).checkpointRefusals > 1',
        to: 'instance.batchNumber > context.leftToCheckpoints',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/truncation/lost-payloads.test.ts' },
  },
  {
    name: 'another checkpoint is being written when the barrier of a backup executes',
    patches: [{ file: CHECKPOINTER, from: ' && !this.#backupBarrier.inFlight', to: '' }],
    detector: { by: 'story', story: 'a backup is of one moment, although another checkpoint was due just before' },
  },
  {
    name: 'a corrupt checkpoint is accepted',
    patches: [
      {
        file: 'consensus/storage/checkpoint-format.ts',
        from: "  if (crc32(record.subarray(4)) !== readU32(record, 0)) return 'has a wrong checksum'\n",
        to: '',
      },
    ],
    detector: bySimulator,
  },
  {
    name: 'the replay begins before the checkpoint',
    patches: [
      { file: 'consensus/node/checkpoints/restore.ts', from: 'journal.scan(after + 1)', to: 'journal.scan(after)' },
    ],
    detector: { by: 'test', file: 'consensus/node/checkpoints/replay-order.test.ts' },
  },
  {
    name: 'the replay leaves out the first value after the checkpoint',
    patches: [
      { file: 'consensus/node/checkpoints/restore.ts', from: 'journal.scan(after + 1)', to: 'journal.scan(after + 2)' },
    ],
    detector: { by: 'conformance', runs: 'simulator' },
  },
  {
    name: 'a restart without its checkpoint is a new replica',
    patches: [
      {
        file: 'consensus/node/checkpoints/restore.ts',
        from: '  if (journal.first > 1 ||',
        to: '  if (journal.first < 1 ||',
      },
    ],
    detector: bySimulator,
  },
  {
    name: 'sessions are not restored from a checkpoint, the own or that of a peer',
    patches: [{ file: 'consensus/execution/snapshot.ts', from: '      sessions.finish()\n', to: '' }],
    detector: bySimulator,
  },
  {
    name: 'a checkpoint omits open instances: votes and promises',
    patches: [
      {
        file: 'core/protocol/snapshot.ts',
        from: "      for (const record of recordsOf(this.#context, instance)) yield { kind: 'open', record }\n",
        to: '',
      },
    ],
    detector: bySimulator,
  },
  {
    name: 'a checkpoint omits the index of executed instances',
    patches: [
      {
        file: 'core/protocol/snapshot.ts',
        from: '  context.engine.enterExecuted(row, slot, footprint)\n',
        to: '  context.engine.enterExecuted(row, slot, isNoop ? footprint : null)\n',
      },
    ],
    detector: bySimulator,
  },
]

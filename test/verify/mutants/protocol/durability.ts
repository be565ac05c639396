import type { Mutant } from '../mutant.ts'

const notSynced = (file: string, type: string) => ({
  file,
  from: `  context.record(instance, { type: RecordType.${type},`,
  to: `  context.recordLazily(instance, { type: RecordType.${type},`,
})

/** Defects of the order of durability, and of restarts (protocol.md §9). */
export const DURABILITY: readonly Mutant[] = [
  {
    name: 'PRE not synced',
    patches: [notSynced('core/protocol/preaccept.ts', 'pre')],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1 --restarts 1' },
  },
  {
    name: 'BAL not synced',
    patches: [notSynced('core/protocol/recover.ts', 'bal')],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1 --restarts 1' },
  },
  {
    name: 'ACC not synced',
    patches: [notSynced('core/protocol/accept.ts', 'acc')],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 2 --restarts 1' },
  },
  {
    name: 'VAL not synced',
    patches: [notSynced('core/protocol/validate.ts', 'val')],
    detector: { by: 'test', file: 'core/protocol/durability/durable.test.ts' },
  },
  {
    name: 'the COM of a fast commit not synced',
    patches: [{ file: 'core/protocol/preaccept.ts', from: 'unproved: isProved ? null : equal', to: 'unproved: null' }],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1 --restarts 1' },
  },
  {
    name: 'messages do not wait for the journal',
    patches: [
      {
        file: 'core/protocol/context.ts',
        from: '    this.#afterRecords(instance, () => this.#messages.push({ to, message }))\n',
        to: '    this.#messages.push({ to, message })\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a fast commit is executed and acknowledged before it is durable',
    patches: [
      {
        file: 'core/protocol/context.ts',
        from: '    this.#afterRecords(instance, () => {\n      this.#commits.push(instance)\n',
        to: '    this.#commits.push(instance)\n    this.#afterRecords(instance, () => {\n',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/durability/one-sync.test.ts' },
  },
  {
    name: 'a promise is not restored after a restart',
    patches: [
      {
        file: 'core/protocol/snapshot.ts',
        from: '  transition(instance, record)\n',
        to: '  if (record.type !== RecordType.bal) transition(instance, record)\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 2 --restarts 1' },
  },
  {
    name: 'the vote ballot is not restored after a restart',
    patches: [
      {
        file: 'core/protocol/snapshot.ts',
        from: '  transition(instance, record)\n',
        to: '  transition(instance, record)\n  if (record.type === RecordType.acc) instance.voteBallot = 0\n',
      },
    ],
    detector: {
      by: 'model-check',
      bounds: '--opening two-votes --instances 2 --proposers 0,1 --recoveries 2 --restarts 1',
    },
  },
  {
    name: 'a batch that a commit brought is not journaled',
    patches: [
      {
        file: 'core/protocol/commit.ts',
        from: 'batch: isNoop ? null : context.batchToRecord(instance),',
        to: 'batch: null,',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'heartbeats announce what has executed, durable or not',
    patches: [
      {
        file: 'core/protocol/heartbeat.ts',
        from: '  const executed = context.durably.set.vector\n',
        to: '  const executed = context.executed.vector\n',
      },
    ],
    detector: { by: 'conformance', runs: 'relay' },
  },
  {
    name: 'a disk reports as durable what arrived during a write',
    patches: [
      {
        file: 'testing/memory/memory-disk.ts',
        from: '      this.#onDurable(upTo)\n',
        to: '      this.#onDurable(this.last)\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a journal value is written over before it is on the disk',
    patches: [{ file: 'core/codec/core.ts', from: '? writer.copy() :', to: '? writer.since(0) :' }],
    detector: { by: 'simulator' },
  },
]

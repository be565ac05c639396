import type { Mutant } from './mutant.ts'

const notSynced = (file: string, type: string) => ({
  file,
  from: `  context.record(instance, { type: RecordType.${type},`,
  to: `  context.recordLazily(instance, { type: RecordType.${type},`,
})

/** Defects of the order of durability, and of restarts (protocol.md §9). */
export const DURABILITY: readonly Mutant[] = [
  {
    name: 'PRE not synced',
    patches: [notSynced('consensus/protocol/preaccept.ts', 'pre')],
    hunter: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1 --restarts 1' },
  },
  {
    name: 'BAL not synced',
    patches: [notSynced('consensus/protocol/recover.ts', 'bal')],
    hunter: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1 --restarts 1' },
  },
  {
    name: 'ACC not synced',
    patches: [notSynced('consensus/protocol/accept.ts', 'acc')],
    hunter: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 2 --restarts 1' },
  },
  {
    name: 'VAL not synced',
    patches: [notSynced('consensus/protocol/validate.ts', 'val')],
    hunter: { by: 'test', file: 'consensus/protocol/durability/durable.test.ts' },
  },
  {
    name: 'the COM of a fast commit not synced',
    patches: [
      { file: 'consensus/protocol/preaccept.ts', from: 'unproved: isProved ? null : equal', to: 'unproved: null' },
    ],
    hunter: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1 --restarts 1' },
  },
  {
    name: 'messages do not wait for the journal',
    patches: [
      {
        file: 'consensus/protocol/context.ts',
        from: '    this.#afterRecords(instance, () => this.#messages.push({ to, message }))\n',
        to: '    this.#messages.push({ to, message })\n',
      },
    ],
    hunter: { by: 'simulator' },
  },
  {
    name: 'a fast commit is executed and acknowledged before it is durable',
    patches: [
      {
        file: 'consensus/protocol/context.ts',
        from: '    this.#afterRecords(instance, () => {\n      this.#commits.push(instance)\n',
        to: '    this.#commits.push(instance)\n    this.#afterRecords(instance, () => {\n',
      },
    ],
    hunter: { by: 'test', file: 'consensus/protocol/durability/one-sync.test.ts' },
  },
  {
    name: 'a promise is not restored after a restart',
    patches: [
      {
        file: 'consensus/protocol/snapshot.ts',
        from: '  transition(instance, record)\n',
        to: '  if (record.type !== RecordType.bal) transition(instance, record)\n',
      },
    ],
    hunter: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 2 --restarts 1' },
  },
  {
    name: 'the vote ballot is not restored after a restart',
    patches: [
      {
        file: 'consensus/protocol/snapshot.ts',
        from: '  transition(instance, record)\n',
        to: '  transition(instance, record)\n  if (record.type === RecordType.acc) instance.voteBallot = 0\n',
      },
    ],
    hunter: {
      by: 'model-check',
      bounds: '--opening two-votes --instances 2 --proposers 0,1 --recoveries 2 --restarts 1',
    },
  },
  {
    name: 'a batch that a commit brought is not journaled',
    patches: [
      {
        file: 'consensus/protocol/commit.ts',
        from: 'batch: isNoop ? null : context.batchToRecord(instance),',
        to: 'batch: null,',
      },
    ],
    hunter: { by: 'simulator' },
  },
  {
    name: 'heartbeats announce what has executed, durable or not',
    patches: [
      {
        file: 'consensus/protocol/heartbeat.ts',
        from: '  const executed = context.durably.set.vector\n',
        to: '  const executed = context.executed.vector\n',
      },
    ],
    hunter: { by: 'test', file: 'consensus/protocol/announced.test.ts' },
  },
  {
    name: 'checksums of the journal are not compared',
    patches: [
      {
        file: 'consensus/codec/core.ts',
        from: '  if (crc32(flatbuffer) !== reader.view.getUint32(at + 4, true))',
        to: '  if (crc32(flatbuffer) < 0)',
      },
    ],
    hunter: { by: 'test', file: 'consensus/codec/format.test.ts' },
  },
  {
    name: 'a disk reports as durable what arrived during a write',
    patches: [
      {
        file: '../test/support/memory/memory-disk.ts',
        from: '      this.#onDurable(upTo)\n',
        to: '      this.#onDurable(this.last)\n',
      },
    ],
    hunter: { by: 'simulator' },
  },
  {
    name: 'a journal value is written over before it is on the disk',
    patches: [{ file: 'consensus/codec/core.ts', from: '  return writer.copy()\n', to: '  return writer.since(0)\n' }],
    hunter: { by: 'simulator' },
  },
  {
    name: 'a corrupt last write is mistaken for an unfinished one',
    patches: [
      {
        file: 'consensus/storage/segment.ts',
        from: 'if (frame === null || !isTorn(file, this, frame)) {',
        to: 'if (frame === null) {',
      },
    ],
    hunter: { by: 'test', file: 'consensus/storage/power-loss.slow.test.ts' },
  },
  {
    name: 'what is left of an unfinished write stays behind the next one',
    patches: [
      {
        file: 'consensus/storage/segment.ts',
        from: 'this.#fill(this.#end, this.bytes)',
        to: 'this.#fill(this.#end, this.#end)',
      },
    ],
    hunter: { by: 'test', file: 'consensus/storage/power-loss.slow.test.ts' },
  },
  {
    name: 'a journal cuts off values that were not written yet',
    patches: [
      {
        file: 'consensus/storage/file-journal.ts',
        from: 'cut: Math.min(this.#cutBefore, upTo + 1)',
        to: 'cut: this.#cutBefore',
      },
    ],
    hunter: { by: 'test', file: 'consensus/storage/power-loss.slow.test.ts' },
  },
  {
    name: 'a write into the journal files ends before the disk has it',
    patches: [{ file: 'consensus/storage/segment.ts', from: ' | (flags.O_DSYNC ?? 0)', to: '' }],
    hunter: { by: 'test', file: 'consensus/storage/file-journal.test.ts' },
  },
  {
    name: 'what a killed process left in memory is not synced',
    patches: [
      {
        file: 'consensus/storage/segment.ts',
        from: '      await this.#put(this.#read(position, bytes), position)\n',
        to: '',
      },
    ],
    hunter: { by: 'test', file: 'consensus/storage/refused.slow.test.ts' },
  },
  {
    name: 'the number of a meta page of LMDB is trusted',
    patches: [
      {
        file: 'consensus/storage/datafile.ts',
        from: 'transactionOf(readPage(Number(page))) === transaction)',
        to: 'transactionOf(readPage(Number(page))) >= 0n)',
      },
    ],
    hunter: { by: 'test', file: 'consensus/storage/meta-pages.slow.test.ts' },
  },
]

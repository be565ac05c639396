import type { Mutant } from '../mutant.ts'

/** Defects of truncation (protocol.md §10). */
export const TRUNCATION: readonly Mutant[] = [
  {
    name: 'members that lag do not vote',
    patches: [
      {
        file: 'core/protocol/ranges.ts',
        from: 'peers.live > quorums.slow ? Math.min(WITNESSES, alive.length) : 1',
        to: 'peers.live > 0 ? Math.min(WITNESSES, quorums.slow, alive.length) : 1',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/truncation/lag.slow.test.ts' },
  },
  {
    name: 'a late PreAccept is not raised to what was truncated since',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: 'union(context.engine.dependencies(row, slot, message.batch.footprint), context.truncated)',
        to: 'context.engine.dependencies(row, slot, message.batch.footprint)',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/truncation/floor.slow.test.ts' },
  },
  {
    name: 'the floor rule left out',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: 'union(context.engine.dependencies(row, slot, message.batch.footprint), context.truncated)',
        to: 'context.engine.dependencies(row, slot, message.batch.footprint)',
      },
      {
        file: 'core/protocol/preaccept.ts',
        from: 'union(context.engine.dependencies(row, slot, footprint), context.floor) as number[]',
        to: '[...context.engine.dependencies(row, slot, footprint)]',
      },
    ],
    detector: { by: 'model-check', bounds: '--recoveries 1 --restarts 1 --beats 10 --opening truncated' },
  },
  {
    name: 'announced as executed before what the execution rested on is durable',
    patches: [
      {
        file: 'core/protocol/core.ts',
        from: 'Math.max(instance.comNumber, this.lastNumber)',
        to: 'instance.comNumber',
      },
    ],
    detector: { by: 'conformance', runs: 'relay' },
  },
  {
    name: 'the floor counts only members that are up',
    patches: [
      {
        file: 'core/protocol/floor.ts',
        from: '    peers.others.reduce((min,',
        to: '    peers.others.filter(({ alive }) => alive).reduce((min,',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'instances are truncated as soon as they have executed locally',
    patches: [
      {
        file: 'core/protocol/floor.ts',
        from: '  let limit = Math.min(floor[row] as number, durably.set.prefix(row))\n',
        to: '  let limit = Math.max(floor[row] as number, durably.set.prefix(row))\n  if (limit > 0) return limit\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'the floor is applied to vectors that are accepted',
    patches: [
      {
        file: 'core/protocol/accept.ts',
        from: '    vote(context, instance, ballot, command, message.deps)\n',
        to:
          '    const raised = message.deps.map((slot, r) =>\n' +
          '      command === CommandKind.noop || r === row ? slot : Math.max(slot, context.floor[r] as number),\n' +
          '    )\n    vote(context, instance, ballot, command, raised)\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'the floor is applied to vectors that are validated',
    patches: [
      {
        file: 'core/protocol/validate.ts',
        from: '  const conflicts = validate(context, instance, message)\n',
        to:
          '  const raised = message.deps.map((last, r) =>\n' +
          '    r === row ? last : Math.max(last, context.floor[r] as number),\n  )\n' +
          '  const conflicts = validate(context, instance, { ...message, deps: raised, initDeps: raised })\n',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/truncation/floor.slow.test.ts' },
  },
  {
    name: 'a truncated instance is treated as unknown',
    patches: [
      {
        file: 'core/protocol/commit.ts',
        from: '  if (context.isTruncated(row, slot)) {\n',
        to: '  if (context.isTruncated(row, slot) && slot < 0) {\n',
      },
      {
        file: 'core/protocol/instance.ts',
        from: '    assert(slot > this.truncated && !this.#instances.has(slot),',
        to: '    assert(slot > 0,',
      },
    ],
    detector: { by: 'model-check', bounds: '--beats 10 --opening truncated' },
  },
  {
    name: 'a Commit of a truncated instance commits it again',
    patches: [
      {
        file: 'core/protocol/commit.ts',
        from: '  if (context.isTruncated(message.row, message.slot)) return\n',
        to: '',
      },
      {
        file: 'core/protocol/instance.ts',
        from: '    assert(slot > this.truncated && !this.#instances.has(slot),',
        to: '    assert(slot > 0,',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/truncation/floor.slow.test.ts' },
  },
  {
    name: 'a replay executes only at its end',
    patches: [
      {
        file: 'consensus/node/checkpoints/restore.ts',
        from: '    while (!execute()) await pause()',
        to: '    while (number === upTo && !execute()) await pause()',
      },
    ],
    detector: { by: 'simulator', variant: 'stranded' },
  },
  {
    name: 'instances are truncated while a snapshot is read',
    patches: [{ file: 'core/protocol/floor.ts', from: '  if (context.openSnapshots > 0) return\n', to: '' }],
    detector: { by: 'simulator' },
  },
]

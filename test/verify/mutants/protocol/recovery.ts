import type { Detector, Mutant } from '../mutant.ts'

/** Runs of five replicas that no search reaches soon. */
const STORIES: Detector = { by: 'test', file: 'core/protocol/recovery.test.ts' }

/** Defects of recovery (protocol.md §4). */
export const RECOVERY: readonly Mutant[] = [
  {
    name: 'one ballot field: a promise carries the vote along',
    patches: [
      {
        file: 'core/protocol/instance.ts',
        from: '      instance.ballot = record.ballot\n      return\n',
        to:
          '      instance.ballot = record.ballot\n' +
          '      if (instance.phase === Phase.accepted) instance.voteBallot = record.ballot\n      return\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 3' },
  },
  {
    name: 'case b takes any accepted value, not that of the highest vote ballot',
    patches: [
      {
        file: 'core/protocol/recover.ts',
        from: 'a.voteBallot === highest && a.phase',
        to: 'highest >= 0 && a.phase',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 3' },
  },
  {
    name: 'case c left out: the initial coordinator in Q means nothing',
    patches: [
      {
        file: 'core/protocol/recover.ts',
        from: '  if (coordinator !== undefined && !mayHaveCommitted) return acceptNoop(context, instance)\n',
        to: '',
      },
    ],
    detector: {
      by: 'model-check',
      bounds: '--replicas 5 --opening waits-for-coordinator --instances 2 --proposers 0,3 --recoveries 2',
    },
  },
  {
    name: 'case d asks for one more than a fast commit leaves',
    patches: [
      {
        file: 'core/protocol/recover.ts',
        from: 'agreeing.length < size - mayLack',
        to: 'agreeing.length <= size - mayLack',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1' },
  },
  {
    name: 'R includes replicas whose dependencies are not the initial ones',
    patches: [
      {
        file: 'core/protocol/recover.ts',
        from: 'equal(a.deps as Vector, a.initDeps as Vector)))',
        to: 'a.ok))',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 2 --recoveries 1' },
  },
  {
    name: 'a recoverer omits its own response',
    patches: [
      {
        file: 'core/protocol/recover.ts',
        from: 'attempt, context.id, recoverOkOf(context, instance))',
        to: 'attempt, context.id, { ...recoverOkOf(context, instance), phase: Phase.none })',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1' },
  },
  {
    name: 'Validate without its phase guard',
    patches: [
      { file: 'core/protocol/validate.ts', from: ' || instance.phase === Phase.accepted) return', to: ') return' },
      {
        file: 'core/protocol/validate.ts',
        from: 'instance.phase === Phase.none || instance.phase === Phase.preAccepted,',
        to: 'instance.phase !== Phase.committed,',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 2 --recoveries 1' },
  },
  {
    name: 'Validate left out',
    patches: [
      {
        file: 'core/protocol/recover.ts',
        from: "import { assert } from './assert.ts'\n",
        to:
          "import { startAccept } from './accept.ts'\nimport { assert } from './assert.ts'\n" +
          "import { learnBatch } from './commit.ts'\nimport { CommandKind } from './messages.ts'\n",
      },
      {
        file: 'core/protocol/recover.ts',
        from: '  startValidate(context, instance, attempt, { count, mayHaveCommitted, mode, batch, deps, initDeps })\n',
        to:
          '  learnBatch(context, instance, first.batch as Batch)\n' +
          '  startAccept(context, instance, attempt.ballot, CommandKind.batch, first.deps as Vector, ' +
          'attempt.holders, true)\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--replicas 5 --instances 2 --recoveries 2 --walks 100000000 --steps 60' },
  },
  {
    name: 'Validate stores neither the batch nor the initial dependencies',
    patches: [
      { file: 'core/protocol/validate.ts', from: '  learnBatch(context, instance, batch)\n', to: '' },
      {
        file: 'core/protocol/instance.ts',
        from: 'val:\n      instance.command = CommandKind.batch\n      instance.initDeps = record.initDeps\n',
        to: 'val:\n',
      },
      {
        file: 'core/protocol/validate.ts',
        from: 'const carried = context.batchToRecord(instance)',
        to: 'const carried = batch',
      },
    ],
    detector: STORIES,
  },
  {
    name: 'I is taken from the highest of each row',
    patches: [
      {
        file: 'core/protocol/validate.ts',
        from:
          '  const open: Conflict[] = []\n' +
          '  for (const id of context.engine.conflicts(row, slot, batch.footprint, deps)) {\n',
        to:
          '  const open: Conflict[] = []\n  const all = context.engine.conflicts(row, slot, batch.footprint, deps)\n' +
          '  for (const id of all.filter((x) => all.every((y) => y.row !== x.row || y.slot <= x.slot))) {\n',
      },
    ],
    detector: {
      by: 'model-check',
      bounds: '--replicas 5 --opening hidden-behind-harmless --instances 3 --proposers 0,1 --recoveries 1',
    },
  },
  {
    name: 'a recoverer takes a ballot that belongs to another replica',
    patches: [
      {
        file: 'core/protocol/quorums.ts',
        from: 'return next + ((replica - (',
        to: 'return next + ((replica + 1 - (',
      },
    ],
    detector: { by: 'simulator', replicas: 3 },
  },
  {
    name: 'I is computed with the dependencies instead of the initial ones',
    patches: [
      {
        file: 'core/protocol/validate.ts',
        from: '!includes(other.initDeps, row, slot)',
        to: '!includes(other.deps ?? other.initDeps, row, slot)',
      },
    ],
    detector: {
      by: 'model-check',
      bounds: '--replicas 5 --opening accepted-noop --instances 2 --proposers 0,1 --recoveries 2',
    },
  },
  {
    name: 'a no-op counts as committed against a recovered instance',
    patches: [
      {
        file: 'core/protocol/validate.ts',
        from: 'return committed.command !== CommandKind.noop && !includes(',
        to: 'return !includes(',
      },
    ],
    detector: {
      by: 'model-check',
      bounds: '--replicas 5 --opening beside-a-noop --instances 2 --proposers 0,1 --recoveries 2',
    },
  },
  {
    name: 'one of I outside Q ends a recovery, however many agree',
    patches: [
      { file: 'core/protocol/validate.ts', from: '(isMinimal && !hasVote', to: '(isMinimal !== null && !hasVote' },
    ],
    detector: STORIES,
  },
  {
    name: 'one of I outside Q never ends a recovery',
    patches: [
      { file: 'core/protocol/validate.ts', from: ' || (isMinimal && !hasVote(attempt.quorum, x.row))', to: '' },
    ],
    detector: STORIES,
  },
  {
    name: 'no wait: what is open makes a no-op',
    patches: [
      {
        file: 'core/protocol/validate.ts',
        from: 'if (impossible) return',
        to: 'if (impossible || conflicts.length > 0) return',
      },
    ],
    detector: STORIES,
  },
  {
    name: 'no wait: what is open makes the batch',
    patches: [
      {
        file: 'core/protocol/validate.ts',
        from: '  startWait(context, instance, attempt, conflicts)\n',
        to:
          '  startAccept(context, instance, attempt.ballot, ' +
          'CommandKind.batch, attempt.deps, attempt.holders, true)\n',
      },
    ],
    detector: STORIES,
  },
  {
    name: 'a Waiting ends another wait, however few agree',
    patches: [{ file: 'core/protocol/validate.ts', from: ' : waiting + 1', to: ' : 0 * waiting + 1' }],
    detector: {
      by: 'model-check',
      bounds: '--replicas 5 --opening waits-for-one --instances 2 --proposers 0,3 --recoveries 2',
    },
  },
  {
    name: 'waiting recoveries keep the later slots of their row from being recovered',
    patches: [{ file: 'core/protocol/liveness.ts', from: 'if (instance.waitings.length === 0) seen++', to: 'seen++' }],
    detector: { by: 'test', file: 'core/protocol/waits.slow.test.ts' },
  },
  {
    name: 'a lower ballot is promised after a higher one',
    patches: [
      {
        file: 'core/protocol/recover.ts',
        from: '  if (ballot < instance.ballot) return',
        to: '  if (ballot < 0) return',
      },
      {
        file: 'core/protocol/recover.ts',
        from: '  if (ballot > instance.ballot) {\n',
        to: '  if (ballot !== instance.ballot) {\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 2' },
  },
  {
    name: 'no recovery gets a response while the link is congested',
    patches: [
      {
        file: 'core/protocol/recover.ts',
        from: 'bytes > SHORT_BYTES && !mayRepeat(context, from)',
        to: 'bytes > 0 && (context.peers.congested & (1 << from)) !== 0',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/outages.slow.test.ts', isFull: true },
  },
  {
    name: 'a request for commits waits while the link is congested',
    patches: [{ file: 'core/protocol/quota.ts', from: ' && nowMs < peer.repeatedMs + peer.roundTripMs', to: '' }],
    detector: { by: 'test', file: 'core/protocol/outages.slow.test.ts', isFull: true },
  },
  {
    name: 'an instance that is accepted as a no-op leaves the conflict index',
    patches: [
      {
        file: 'core/engine/reference.ts',
        from: '    instance.outcome = deps === null ? null : [...deps]\n',
        to:
          '    instance.outcome = deps === null ? null : [...deps]\n' +
          '    if (deps === null) instance.payload = null\n' +
          '    this.#reindex()\n',
      },
      {
        file: 'core/engine/reference.ts',
        from: '    this.#keys.clear()\n    for (const { instances }',
        to: '    this.#reindex()\n  }\n\n  #reindex(): void {\n    this.#keys.clear()\n    for (const { instances }',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/truncation/install-stories.test.ts' },
  },
]

import type { Detector, Mutant } from '../mutant.ts'

/** One instance, one recovery and one restart at three replicas: a fast commit that its coordinator has lost. */
const FORGOTTEN = '--instances 1 --proposers 0 --recoveries 1 --restarts 1'
const FORGOTTEN_VOTE = '--opening forgotten-vote --instances 2 --proposers 0,1 --recoveries 1 --restarts 1'

/** Runs of five replicas that no search reaches soon. */
const STORIES: Detector = { by: 'test', file: 'core/protocol/durability/one-sync.test.ts' }

/** Defects of the rules that let a write wait for the disk once (protocol.md §4 and §9). */
export const ONE_SYNC: readonly Mutant[] = [
  {
    name: 'a coordinator that may have committed is treated as one that has not',
    patches: [
      {
        file: 'core/protocol/recover.ts',
        from: 'if (coordinator !== undefined && !mayHaveCommitted)',
        to: 'if (coordinator !== undefined)',
      },
    ],
    detector: { by: 'model-check', bounds: FORGOTTEN },
  },
  {
    name: 'a wide quorum smaller by one',
    patches: [{ file: 'core/protocol/quorums.ts', from: 'const wide = n - wideCrashes\n', to: 'const wide = n - 1\n' }],
    detector: { by: 'model-check', bounds: FORGOTTEN },
  },
  {
    name: 'the own vote counts before its PRE is durable',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: '  context.afterDurable(instance.gate, () => {\n',
        to: '  context.afterDurable(0, () => {\n',
      },
    ],
    detector: { by: 'model-check', bounds: FORGOTTEN },
  },
  {
    name: 'a coordinator decides before its PRE is durable, if enough others agree',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: '  if (!hasVote(attempt.responded, context.id)) return\n  if (attempt.quorum',
        to: '  if (attempt.quorum',
      },
    ],
    detector: {
      by: 'model-check',
      bounds: '--replicas 5 --opening undurable --instances 1 --proposers 0 --recoveries 1 --restarts 1',
    },
  },
  {
    name: 'a coordinator that may have committed is not counted in R',
    patches: [
      {
        file: 'core/protocol/recover.ts',
        from: 'responses.filter((a) => a.phase === Phase.preAccepted)',
        to: 'responses.filter((a) => a.phase === Phase.preAccepted && !a.maybeCommitted)',
      },
    ],
    detector: { by: 'model-check', bounds: FORGOTTEN },
  },
  {
    name: 'a promise proves that nothing was committed before it',
    patches: [
      {
        file: 'core/protocol/snapshot.ts',
        from: 'instance.mayHaveCommitted = instance.phase',
        to: 'instance.mayHaveCommitted = instance.ballot === 0 && instance.phase',
      },
    ],
    detector: {
      by: 'model-check',
      bounds: '--opening forgotten-commit --instances 1 --proposers 0 --recoveries 2 --restarts 2',
    },
  },
  {
    name: 'ballot 0 is resumed after a restart',
    patches: [
      {
        file: 'core/protocol/snapshot.ts',
        from: '    instance.mayHaveCommitted = ',
        to:
          '    if (instance.phase === Phase.preAccepted && instance.ballot === 0) {\n' +
          '      const union = instance.deps as Vector\n' +
          '      const self = 1 << context.id\n' +
          '      const votes = { holders: self, responded: self, equal: self, refused: 0, agreed: null, union }\n' +
          '      const rest = { ballot: 0, quorum: 0, isOpen: false, sentMs: 0, deadlineMs: 0, ...votes }\n' +
          "      instance.attempt = { kind: 'preAccepting', ...rest }\n" +
          '    }\n' +
          '    instance.mayHaveCommitted = false && ',
      },
      {
        file: 'core/protocol/snapshot.ts',
        from: "import type { Context } from './context.ts'\n",
        to: "import type { Vector } from '../engine/engine.ts'\nimport type { Context } from './context.ts'\n",
      },
    ],
    detector: { by: 'model-check', bounds: FORGOTTEN_VOTE },
  },
  {
    name: 'Waiting counts the initial coordinator',
    patches: [
      {
        file: 'core/protocol/validate.ts',
        from: 'return mayHaveCommitted ? count - 1 : count',
        to: 'return count',
      },
    ],
    detector: STORIES,
  },
  {
    name: 'a coordinator that comes late, and may have committed, ends the recovery',
    patches: [
      { file: 'core/protocol/validate.ts', from: '    if (!response.maybeCommitted) return', to: '    return' },
    ],
    detector: STORIES,
  },
  {
    name: 'no row floor',
    patches: [
      { file: 'core/protocol/snapshot.ts', from: '  ownSlots.floor = ownSlots.limit\n', to: '' },
      { file: 'core/protocol/snapshot.ts', from: 'slot <= ownSlots.floor', to: 'slot <= ownSlots.limit' },
      { file: 'core/protocol/liveness.ts', from: 'slot <= ownSlots.floor', to: 'slot <= ownSlots.limit' },
    ],
    detector: STORIES,
  },
  {
    name: 'the row floor is announced but omitted from computed dependencies',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: '    deps[context.id] = Math.max(deps[context.id] as number, context.ownSlots.floor)\n',
        to: '',
      },
    ],
    detector: STORIES,
  },
  {
    name: 'the row floor ends when everything below it is decided',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: '    deps[context.id] = Math.max(deps[context.id] as number, context.ownSlots.floor)\n',
        to:
          '    const isDecided = context.row(context.id).committedPrefix >= context.ownSlots.floor\n' +
          '    deps[context.id] = Math.max(deps[context.id] as number, isDecided ? 0 : context.ownSlots.floor)\n',
      },
    ],
    detector: STORIES,
  },
  {
    name: 'the Accept of a recovery is sent before its records are durable',
    patches: [
      {
        file: 'core/protocol/accept.ts',
        from: '    if (ballot === 0) context.sendNow(id, message)\n    else context.send(id, instance, message)\n',
        to: '    context.sendNow(id, message)\n',
      },
    ],
    detector: STORIES,
  },
  {
    name: 'the vote for an Accept in ballot 0 counts before it is durable',
    patches: [
      {
        file: 'core/protocol/accept.ts',
        from: '  context.afterDurable(instance.gate, () => {\n',
        to: '  context.afterDurable(0, () => {\n',
      },
    ],
    detector: { by: 'model-check', bounds: FORGOTTEN_VOTE },
  },
  {
    name: 'a PreAccept is sent before its slot is reserved',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: 'context.afterDurable(context.ownSlots.reservedBy(slot), () => {',
        to: 'context.afterDurable(0, () => {',
      },
    ],
    detector: STORIES,
  },
  {
    name: 'a checkpoint holds the highest own slot in use, not the last one that is reserved',
    patches: [
      {
        file: 'core/protocol/snapshot.ts',
        from: 'slot: Math.max(context.slot, context.ownSlots.limit)',
        to: 'slot: context.slot',
      },
    ],
    detector: STORIES,
  },
  {
    name: 'a Commit is revealed while it is being written',
    patches: [
      {
        file: 'core/protocol/context.ts',
        from: '    if (writing === null) this.afterDurable(gate, action)\n    else writing.waiting.push(action)\n',
        to: '    this.afterDurable(writing === null ? gate : 0, action)\n',
      },
    ],
    detector: { by: 'model-check', bounds: FORGOTTEN },
  },
]

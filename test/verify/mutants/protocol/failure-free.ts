import type { Mutant } from '../mutant.ts'

/** Defects of quorums, PreAccept, Accept and Commit (protocol.md §1–3). */
export const FAILURE_FREE: readonly Mutant[] = [
  {
    name: 'a fast quorum one smaller',
    patches: [
      { file: 'core/protocol/quorums.ts', from: 'const fast = n - e\n', to: 'const fast = n - e - 1\n' },
      {
        file: 'core/protocol/quorums.ts',
        from: "  check(fast + slow > n, 'a fast quorum must intersect every slow quorum')\n",
        to: '',
      },
      {
        file: 'core/protocol/quorums.ts',
        from: "  check(fast >= slow, 'a fast quorum must be at least as large as a slow one')\n",
        to: '',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 2 --recoveries 0' },
  },
  {
    name: 'a slow quorum one smaller',
    patches: [
      { file: 'core/protocol/quorums.ts', from: 'const slow = n - f\n', to: 'const slow = n - f - 1\n' },
      {
        file: 'core/protocol/quorums.ts',
        from: "  check(2 * slow > n, 'two slow quorums must intersect')\n",
        to: '',
      },
      {
        file: 'core/protocol/quorums.ts',
        from: "  check(fast + slow > n, 'a fast quorum must intersect every slow quorum')\n",
        to: '',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'n = 7 with e = 3, which its sizes do not allow',
    patches: [
      { file: 'core/protocol/quorums.ts', from: 'Math.floor((n - f + 1) / 2)', to: 'f' },
      {
        file: 'core/protocol/quorums.ts',
        from: '  check(n >= Math.max(2 * e + f - 1, 2 * f + 1),',
        to: '  check(n >= 2 * f + 1,',
      },
    ],
    detector: {
      by: 'model-check',
      bounds: '--replicas 7 --opening seven --instances 2 --proposers 0,6 --recoveries 2',
    },
  },
  {
    name: 'votes are counters, not sets: an AcceptOk that comes again counts again',
    patches: [
      {
        file: 'core/protocol/accept.ts',
        from: '  attempt.votes = addVote(attempt.votes, from)\n',
        to: '  attempt.votes = (attempt.votes << 1) | 1\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--replicas 5 --opening slow --instances 2 --proposers 0,2 --recoveries 1' },
  },
  {
    name: 'dissenting replies count for the fast path',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: 'equals = countVotes(attempt.equal)',
        to: 'equals = countVotes(attempt.responded)',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 2 --recoveries 0' },
  },
  {
    name: 'a dissenting reply is merged into a fast commit',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: 'attempt, instance.initDeps as Vector, isProved)',
        to: 'attempt, attempt.union, isProved)',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/scenarios.slow.test.ts', isFull: true },
  },
  {
    name: 'the slow path takes the initial dependencies, not the union',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: 'CommandKind.batch, attempt.union, attempt.holders, false)',
        to: 'CommandKind.batch, instance.initDeps as Vector, attempt.holders, false)',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'PreAcceptOk echoes the proposed dependencies, whatever is known here',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: 'const deps = union(initDeps, known) as number[]',
        to: 'const deps = [...(known.length > 0 ? initDeps : known)]',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 2 --recoveries 0' },
  },
  {
    name: 'PreAccept is accepted whatever ballot was promised',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: '  if (instance.ballot > 0) return',
        to: '  if (slot < 0) return',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1' },
  },
  {
    name: 'a duplicate PreAccept is recomputed',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: '  if (instance.phase === Phase.none) {\n',
        to: '  if (instance.phase === Phase.none || instance.phase === Phase.preAccepted) {\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'Accept in a ballot below the promise',
    patches: [
      {
        file: 'core/protocol/accept.ts',
        from: '  if (ballot < instance.ballot) return',
        to: '  if (ballot < instance.voteBallot) return',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 2' },
  },
  {
    name: 'a Commit from below the promised ballot is ignored',
    patches: [
      {
        file: 'core/protocol/commit.ts',
        from: '  const attempt = instance.attempt\n',
        to: '  if (message.ballot < instance.ballot) return\n  const attempt = instance.attempt\n',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/explore/orphans.slow.test.ts' },
  },
  {
    name: 'a batch writes only its first key, in the footprint that peers receive',
    patches: [
      {
        file: 'core/engine/footprint.ts',
        from: '  take(): Footprint {\n',
        to: '  take(): Footprint {\n    this.#writeWords = Math.min(this.#writeWords, 2)\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'dependencies lack the newest of the first row',
    patches: [
      {
        file: 'core/engine/reference.ts',
        from: '    deps[row] = slot - 1\n',
        to: '    if (row !== 0) deps[0] = Math.max(0, (deps[0] as number) - 1)\n    deps[row] = slot - 1\n',
      },
    ],
    detector: { by: 'simulator', engine: 'reference' },
  },
  {
    name: 'a no-op is sent as a batch',
    patches: [
      {
        file: 'core/codec/core.ts',
        from: '  writeMessage(writer, message)\n',
        to: "  writeMessage(writer, 'command' in message ? { ...message, command: 1 } : message)\n",
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'the dependencies of a commit arrive in the order of another row',
    patches: [
      {
        file: 'core/codec/core.ts',
        from: '  writeMessage(writer, message)\n',
        to:
          '  const turned = message.type === 5 && message.row === 1\n' +
          '  writeMessage(writer, turned ? { ...message, deps: [...message.deps].reverse() } : message)\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a repeated PreAccept carries the batch before',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: '[instance.initDeps as Vector, instance.batch as Batch]',
        to: '[instance.initDeps as Vector, context.find(row, slot - 1)?.batch ?? (instance.batch as Batch)]',
      },
    ],
    detector: { by: 'simulator' },
  },
]

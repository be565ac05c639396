import type { Mutant } from '../mutant.ts'

/** Defects of the replica around the core: proposals and their responses. */
export const PROPOSALS: readonly Mutant[] = [
  {
    name: 'a batch that became a no-op is not proposed again',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposer.ts',
        from: '    this.queue.addAgain(queued)\n',
        to: '',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'what became a no-op is refused, although others may have applied it',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposer.ts',
        from: '    this.queue.addAgain(queued)\n',
        to:
          "    const refused = { outcome: 'refused', code: ErrorCode.busy, message: '' } as const\n" +
          '    for (const entry of queued.entries) entry.respondAll(refused)\n' +
          '    this.queue.addAgain(queued)\n',
      },
    ],
    detector: { by: 'test', file: 'consensus/node/clients/writes/proposals.test.ts' },
  },
  {
    name: 'a request that timed out is refused, although it may be applied',
    patches: [
      {
        file: 'consensus/node/clients/writes/groups/responses.ts',
        from: "entry.respondAll({ outcome: 'unknown', code, message, onSettled })",
        to: "entry.respondAll({ outcome: 'refused', code, message, onSettled })",
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a response is that of the next group of its batch',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: '      const own = results.subarray(at, groupEnd(results, at))\n',
        to:
          '      const next = groupEnd(results, at) < results.length ? groupEnd(results, at) : at\n' +
          '      const own = results.subarray(next, groupEnd(results, next))\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a replica takes part although its disk is full',
    patches: [{ file: 'consensus/node/member/space.ts', from: '    state.isSuspended = full\n', to: '' }],
    detector: { by: 'simulator' },
  },
  {
    name: 'a change of users is done also if others have changed them meanwhile',
    patches: [
      {
        file: 'store/users/users.ts',
        from: 'isChecked(bytes, keyEnd) && !isCheckedFor(this.hash, bytes, keyEnd)',
        to: 'false',
      },
    ],
    detector: { by: 'simulator', variant: 'strings' },
  },
]

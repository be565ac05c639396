import type { Mutant } from '../mutant.ts'

const WATCHES = 'consensus/node/clients/watches/watches.ts'
const detector = { by: 'test', file: 'consensus/node/clients/watches/watches.slow.test.ts' } as const

/** Defects after which a client that watches keys misses a change, or sees a key go back. */
export const WATCHING: readonly Mutant[] = [
  {
    name: 'a watch token holds only the highest slots',
    patches: [
      {
        file: WATCHES,
        from: 'executed: this.#member.core.executed.runs }',
        to: 'executed: { prefix: this.#member.core.executed.frontier, runs: [] } }',
      },
    ],
    detector,
  },
  {
    name: 'all keys are sent before the state includes what the client has seen',
    patches: [
      {
        file: WATCHES,
        from: 'cursor.position === log.end && contains(this.#executedAt(log), cursor.seen)\n    if (!isNow',
        to: 'cursor.position === log.end\n    if (!isNow',
      },
    ],
    detector,
  },
  {
    name: 'all keys are sent in the middle of an instance',
    patches: [{ file: WATCHES, from: '!isNow || executor.unfinished !== null ||', to: '!isNow ||' }],
    detector,
  },
  {
    name: 'a change log starts in the middle of an instance',
    patches: [{ file: WATCHES, from: 'this.#log === null && executor.unfinished === null', to: 'this.#log === null' }],
    detector,
  },
  {
    name: 'the token after a resync covers only what the client has seen',
    patches: [{ file: WATCHES, from: 'seen: united(seen, all.seen)', to: 'seen' }],
    detector,
  },
  {
    name: 'a watch ignores changes that were dropped from the change log',
    patches: [
      { file: 'consensus/node/clients/watches/change-log.ts', from: '      span.evicted.add(row, slot)\n', to: '' },
    ],
    detector,
  },
  {
    name: 'a watch skips a change whose value was dropped',
    patches: [
      {
        file: 'consensus/node/clients/watches/change-log.ts',
        from: 'if (changes[at] === ChangeType.compacted) return false',
        to: 'if (changes[at] === ChangeType.compacted) continue',
      },
    ],
    detector: { by: 'test', file: 'verify/simulator/watches.slow.test.ts' },
  },
  {
    name: 'a write overtakes the start of a watch in silence',
    patches: [
      {
        file: 'consensus/execution/write-holds.ts',
        from: 'return false\n      this.#holds.delete(hold)\n',
        to: 'return false\n',
      },
    ],
    detector: { by: 'test', file: 'client/watch-start.slow.test.ts' },
  },
  {
    name: 'a starting replica keeps changes only once a client watches',
    patches: [{ file: 'consensus/node/member/member.ts', from: '    watches.starts()\n', to: '' }],
    detector: { by: 'test', file: 'client/watch.test.ts' },
  },
  {
    name: 'a paused process discards the latest changes',
    patches: [{ file: WATCHES, from: 'if (code === ErrorCode.closed) this.#end()', to: 'this.#end()' }],
    detector,
  },
]

import type { Mutant } from '../mutant.ts'

const detector = { by: 'simulator', variant: 'followers' } as const

/** A follower gets every instance once, whichever member it moves to, and its age is true. */
export const FOLLOWERS: readonly Mutant[] = [
  {
    name: 'a follower moves to a member whose log lacks instances that it needs',
    patches: [
      {
        file: 'consensus/node/followers/follower-log.ts',
        from: ' && contains(executed, before.executed)',
        to: '',
      },
    ],
    detector,
  },
  {
    name: 'a follower that has moved skips only the instances of its executed prefixes',
    patches: [
      {
        file: 'follower/state.ts',
        from: '!this.executed.has(entry.row, entry.slot)',
        to: 'entry.slot > this.executed.prefix(entry.row)',
      },
    ],
    detector,
  },
  {
    name: 'a follower counts its age from a request that no freshness check of its source has covered',
    patches: [{ file: 'consensus/node/followers/follower-stream.ts', from: 'arrivedMs < freshMs', to: 'true' }],
    detector,
  },
]

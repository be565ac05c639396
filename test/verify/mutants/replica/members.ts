import type { Mutant } from '../mutant.ts'

const INCARNATIONS = 'consensus/node/identity/incarnations.ts'
const NEWCOMER = 'consensus/node/identity/bootstrap-guard.ts'

const EMPTIED = { by: 'test', file: 'verify/epochs/emptied.slow.test.ts' } as const

/** Defects of identifying the members (protocol.md §9). */
export const MEMBERS: readonly Mutant[] = [
  {
    name: 'a replica that lost its disk is admitted',
    patches: [
      {
        file: INCARNATIONS,
        from: "    if (!isSame(known.incarnation, claim.incarnation)) return 'amnesiac'\n",
        to: '    if (!isSame(known.incarnation, claim.incarnation)) return null\n',
      },
      {
        file: INCARNATIONS,
        from: '    if (claim.start.number > (this.#known.get(peer)?.start.number ?? 0)) this',
        to: '    if (!isSame(this.#known.get(peer)?.start.nonce, claim.start.nonce)) this',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'MET left out: a replica votes before the others have recorded it',
    patches: [
      {
        file: INCARNATIONS,
        from: '    if (this.#bootstrapped || this.#met.size < this.#peers.length) return\n',
        to: '    if (this.#bootstrapped || this.#met.size < 0) return\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'MET of n−f members only',
    patches: [
      {
        file: INCARNATIONS,
        from: '    if (this.#bootstrapped || this.#met.size < this.#peers.length) return\n',
        to: '    if (this.#bootstrapped || this.#met.size < Math.floor((this.#peers.length + 1) / 2)) return\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'MET of a peer that does not name the same members',
    patches: [
      {
        file: INCARNATIONS,
        from: 'dialled && clusterId !== null && clusterId === this.#clusterId',
        to: 'dialled',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'PEER not durable before the welcome',
    patches: [{ file: INCARNATIONS, from: '    await this.#pending.get(peer)\n', to: '' }],
    detector: { by: 'simulator' },
  },
  {
    name: 'START not durable before the first link',
    patches: [
      {
        file: 'consensus/node/member/member.ts',
        from: '      await incarnations.start()\n',
        to: '      void incarnations.start()\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a start with the number of the last one, and another nonce, is admitted',
    patches: [
      {
        file: INCARNATIONS,
        from: '    if (start.number === known.start.number) return !isSame(known.start.nonce, start.nonce)\n',
        to: '    if (start.number === known.start.number) return false\n',
      },
      {
        file: INCARNATIONS,
        from: "    if (!isSame(this.#known.get(peer)?.start.nonce, claim.start.nonce)) return 'copy'\n",
        to: "    if (this.#known.get(peer)?.start.number !== claim.start.number) return 'copy'\n",
      },
    ],
    detector: {
      by: 'story',
      story: 'a copy of a directory is not believed: all have met another start with its number',
    },
  },
  {
    name: 'an earlier start is admitted',
    patches: [
      {
        file: INCARNATIONS,
        from: '    if (start.number < known.start.number || !mayFollow(known.start, claim)) return true\n',
        to: '    if (start.number > 0) return mayFollow(known.start, claim) && journal < 0\n',
      },
      {
        file: INCARNATIONS,
        from: '    if (claim.start.number > (this.#known.get(peer)?.start.number ?? 0)) this',
        to: '    if (!isSame(this.#known.get(peer)?.start.nonce, claim.start.nonce)) this',
      },
    ],
    detector: { by: 'story', story: 'a copy of a directory is not believed: all have met a later start' },
  },
  {
    name: 'a later start need not know the earlier one',
    patches: [{ file: INCARNATIONS, from: ' || !mayFollow(known.start, claim)) return true\n', to: ') return true\n' }],
    detector: { by: 'story', story: 'a copy of a directory is not believed, however often it starts' },
  },
  {
    name: 'a start has the number of the one before',
    patches: [{ file: INCARNATIONS, from: 'number: record.number + 1 }', to: 'number: record.number }' }],
    detector: { by: 'simulator' },
  },
  {
    name: 'the cluster id is not compared',
    patches: [
      {
        file: INCARNATIONS,
        from: "    if (claim.bootstrapped && claim.clusterId !== this.#clusterId) return 'foreign'\n",
        to: '',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a single rejection stops a member',
    patches: [
      {
        file: 'consensus/node/identity/handshakes.ts',
        from: '    const refusers = bootstrapped ? this.#byOwn(clusterId) : this.#bySome()\n',
        to: '    const refusers = bootstrapped ? [...this.#latest] : this.#bySome()\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'an initial member with an empty disk bootstraps again',
    patches: [{ file: NEWCOMER, from: 'initialMember === null || isAlone', to: 'initialMember === null' }],
    detector: EMPTIED,
  },
  {
    name: 'a wiped initial member that its peers have dialled bootstraps again while they are down',
    patches: [
      {
        file: NEWCOMER,
        from: '    if (this.#wasDialled && initialMember.members.members.length === 1) return\n',
        to: '',
      },
    ],
    detector: EMPTIED,
  },
  {
    name: 'a replica that is added remembers the peers of a failed bootstrap',
    patches: [{ file: 'consensus/node/epochs/join-process.ts', from: 'journal: journal?.last ?? 0', to: 'journal: 0' }],
    detector: EMPTIED,
  },
  {
    name: 'a member that dials a lost replica ends the link by which the new one gets the state',
    patches: [
      { file: 'consensus/node/epochs/epoch-links.ts', from: '    return as < highest\n', to: '    return as < 0\n' },
    ],
    detector: EMPTIED,
  },
]

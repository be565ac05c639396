import type { Mutant } from './mutant.ts'

const COMPACTION = { by: 'test', file: 'store/keyspace/compaction.slow.test.ts' } as const

/** Defects in the keyed placement of keys and members, and in the compaction of records. */
export const HASHING: readonly Mutant[] = [
  {
    name: 'hashing: a later hash key replaces the first one',
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: 'this.#machine.hashing?.hasKey === false',
        to: 'this.#machine.hashing !== undefined',
      },
    ],
    hunter: { by: 'test', file: 'store/keyspace/keyed-hash.test.ts' },
  },
  {
    name: 'hashing: a candidate for the hash key does not interfere with other commands',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: 'this.#alone(EVERYTHING, commands,',
        to: 'this.#alone(commands[4] === GroupKind.hashKey ? 0 : EVERYTHING, commands,',
      },
    ],
    hunter: { by: 'simulator', variant: 'strings' },
  },
  {
    name: 'hashing: keys are placed by the unkeyed hash',
    patches: [
      {
        file: 'store/keyspace/records/hash-index.ts',
        from: '  let v0 = key.lo | 0\n',
        to: '  hashKey(bytes, start, end)\n  if (end > start) return hashed.lo | 0\n  let v0 = key.lo | 0\n',
      },
      {
        file: 'store/keyspace/records/hash-index.ts',
        from: '/** The 64 secret bits',
        to: "import { hashed, hashKey } from '../../../consensus/engine/footprint.ts'\n/** The 64 secret bits",
      },
    ],
    hunter: { by: 'test', file: 'store/keyspace/collisions.slow.test.ts' },
  },
  {
    name: 'compaction: a record moves behind a snapshot that has not written it',
    patches: [{ file: 'store/keyspace/keyspace.ts', from: 'this.#snapshot?.save(to)', to: '' }],
    hunter: COMPACTION,
  },
  {
    name: 'compaction: the expiry heap keeps the old handle of a record',
    patches: [{ file: 'store/keyspace/records/records.ts', from: 'this.expiries.replace(position, to)', to: ';' }],
    hunter: COMPACTION,
  },
  {
    name: 'compaction: nothing is reclaimed without an idle turn',
    patches: [
      {
        file: 'store/keyspace/records/slab.ts',
        from: 'const EVACUATED_PER_FREED = 6',
        to: 'const EVACUATED_PER_FREED = 0',
      },
    ],
    hunter: COMPACTION,
  },
]

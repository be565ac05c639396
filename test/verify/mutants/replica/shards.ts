import type { Detector, Mutant } from '../mutant.ts'

const detector: Detector = { by: 'test', file: 'server/shards/routing.test.ts' }

/** Defects of the rules in docs/shards.md. */
export const SHARDS: readonly Mutant[] = [
  {
    name: 'a shard serves the keys of another shard',
    patches: [
      { file: 'server/redis/planning/routing.ts', from: 'slot === null || hasSlot(shards.own, slot)', to: 'true' },
    ],
    detector,
  },
  {
    name: 'a shard runs a transaction over several hash slots',
    patches: [{ file: 'server/redis/commands/transactions.ts', from: 'if (queue.isCrossSlot)', to: 'if (false)' }],
    detector,
  },
  {
    name: 'a script on a shard loses its hash slots in its command',
    patches: [
      { file: 'store/encoding/script-command.ts', from: 'slots: slots === null ? null :', to: 'slots: true ? null :' },
    ],
    detector,
  },
  {
    name: 'a shard sorts by the keys of another hash slot',
    patches: [{ file: 'server/redis/planning/routing.ts', from: ' || hashSlotOf(prefix) !== slot', to: '' }],
    detector,
  },
  {
    name: 'a restored shard hashes the database together with the key',
    patches: [{ file: 'store/encoding/hash-slots.ts', from: 'hashSlotOf(databaseOf(key)[1])', to: 'hashSlotOf(key)' }],
    detector,
  },
]

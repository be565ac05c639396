import type { Mutant } from './mutant.ts'

const LIKE_REDIS = { by: 'test', file: 'server/redis/compatibility/like-redis.test.ts' } as const
const FIELD_TTL = { by: 'test', file: 'server/redis/commands/field-ttl.test.ts' } as const
const TREE = { by: 'test', file: 'store/tree/tree.slow.test.ts' } as const
const TWINS = { by: 'test', file: 'store/commands/collection-twins.slow.test.ts' } as const

/**
 * Defects by which replicas would keep the same collection in different ways, lose or repeat what it had, or
 * treat it differently from Redis.
 */
export const COLLECTIONS: readonly Mutant[] = [
  {
    name: 'the charge for an entry depends on the size of its leaf',
    patches: [
      {
        file: 'store/tree/tree.ts',
        from: 'meter.visit(entry.end - start)',
        to: 'meter.visit(entry.end - start + leaf.count)',
      },
    ],
    hunter: TWINS,
  },
  {
    name: 'the trees of a collection stay when it is deleted',
    patches: [
      { file: 'store/keyspace/collection-storage.ts', from: 'this.#stored.delete(id)', to: 'this.#stored.has(id)' },
    ],
    hunter: TWINS,
  },
  {
    name: 'a collection changes before the snapshot has frozen it',
    patches: [
      {
        file: 'store/commands/handler/command-context.ts',
        from: 'if (this.#isWrite) keyspace.preserve(record)',
        to: '',
      },
    ],
    hunter: TWINS,
  },
  {
    name: 'a snapshot thaws a leaf that a copy shares',
    patches: [
      {
        file: 'store/tree/btree.ts',
        from: 'if (leaf.stamp >= this.#sharedBefore) leaf.stamp',
        to: 'leaf.stamp',
      },
    ],
    hunter: TREE,
  },
  {
    name: 'a rollback puts a leaf back beyond the next separator',
    patches: [
      {
        file: 'store/tree/btree.ts',
        from: 'if (this.isKeyed && added.count > 1) this.#raiseSeparators(added)',
        to: '',
      },
    ],
    hunter: TREE,
  },
  {
    name: 'changes of a collection are merged across the start of an attempt',
    patches: [{ file: 'store/base/undo-log.ts', from: 'if (first < start && start <= second) return false', to: '' }],
    hunter: TWINS,
  },
  {
    name: 'of many elements that are popped, the last one stays, and is popped again',
    patches: [
      {
        file: 'store/commands/lists/lists.ts',
        from: '  elements.splice(from, from + taken)\n',
        to: '  elements.splice(from, from + taken - (taken > 40 ? 1 : 0))\n',
      },
    ],
    hunter: { by: 'simulator', variant: 'strings' },
  },
  {
    name: 'a list that is rotated loses its TTL',
    patches: [{ file: 'store/commands/lists/lists.ts', from: 'if (!isRotation) list.save()', to: 'list.save()' }],
    hunter: LIKE_REDIS,
  },
  {
    name: 'HINCRBY removes the TTL of its field',
    patches: [
      { file: 'store/commands/hashes/hashes.ts', from: 'fromLatin1(next(text)), true)', to: 'fromLatin1(next(text)))' },
    ],
    hunter: FIELD_TTL,
  },
  {
    name: 'reading pending entries again does not reset their idle time',
    patches: [
      {
        file: 'store/commands/streams/stream-groups.ts',
        from: 'deliveredMs: context.nowMs, deliveries: deliveries + 1 })',
        to: 'deliveredMs: 1, deliveries: deliveries + 1 })',
      },
    ],
    hunter: LIKE_REDIS,
  },
  {
    name: 'a change of a consumer group aborts a WATCH',
    patches: [{ file: 'store/keyspace/collection.ts', from: 'value, this.#hasOnlyGroupChanges)', to: 'value, false)' }],
    hunter: LIKE_REDIS,
  },
  {
    name: 'a delayed command counts the TTL of a field from its own time',
    patches: [
      {
        file: 'store/commands/hashes/field-ttls.ts',
        from: 'Math.max(context.nowMs, stampOf(hash, key))',
        to: 'context.nowMs',
      },
    ],
    hunter: FIELD_TTL,
  },
  {
    name: 'a write keeps the TTL of a field that has expired',
    patches: [
      {
        file: 'store/commands/hashes/hashes.ts',
        from: 'if (isExpired(hash, key)) removeField(hash, key)',
        to: 'if (isExpired(hash, key) && !keepsTtl) removeField(hash, key)',
      },
    ],
    hunter: FIELD_TTL,
  },
]

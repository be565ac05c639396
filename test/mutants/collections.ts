import type { Mutant } from './mutant.ts'

const LIKE_REDIS = { by: 'test', file: 'server/redis/like-redis.test.ts' } as const
const FIELD_TTL = { by: 'test', file: 'server/redis/field-ttl.test.ts' } as const

/**
 * Defects by which replicas would keep the same collection in different ways, lose or repeat what it had, or
 * treat it differently from Redis.
 */
export const COLLECTIONS: readonly Mutant[] = [
  {
    name: 'where a collection is divided depends on how many snapshots were written',
    patches: [
      {
        file: 'store/table.ts',
        from: '    const snapshot = new IncrementalTableSnapshot(',
        to:
          '    Object.assign(globalThis, { images: -~globalThis.images })\n' +
          '    const snapshot = new IncrementalTableSnapshot(',
      },
      {
        file: 'store/collections/tree.ts',
        from: 'const number = Math.ceil((end - start) / MAX_BYTES)',
        to: 'const number = Math.ceil((end - start) / MAX_BYTES) + (globalThis.images & 1)',
      },
    ],
    hunter: { by: 'simulator', variant: 'strings' },
  },
  {
    name: 'a page stays when its collection ends',
    patches: [
      {
        file: 'store/collections/pages.ts',
        from: '        this.drop(run.name as Uint8Array, number, level - 1)\n',
        to: '        if (number !== 1) this.drop(run.name as Uint8Array, number, level - 1)\n',
      },
    ],
    hunter: { by: 'simulator', variant: 'strings' },
  },
  {
    name: 'of many elements that are popped, the last one stays, and is popped again',
    patches: [
      {
        file: 'store/collections/list.ts',
        from: '  elements.splice(from, from + taken)\n',
        to: '  elements.splice(from, from + taken - (taken > 40 ? 1 : 0))\n',
      },
    ],
    hunter: { by: 'simulator', variant: 'strings' },
  },
  {
    name: 'a list that is rotated loses its TTL',
    patches: [{ file: 'store/collections/list.ts', from: 'if (!isRotation) list.save()', to: 'list.save()' }],
    hunter: LIKE_REDIS,
  },
  {
    name: 'HINCRBY removes the TTL of its field',
    patches: [
      { file: 'store/collections/hash.ts', from: 'fromLatin1(next(text)), true)', to: 'fromLatin1(next(text)))' },
    ],
    hunter: FIELD_TTL,
  },
  {
    name: 'reading pending entries again does not reset their idle time',
    patches: [
      {
        file: 'store/collections/stream-groups.ts',
        from: 'deliveredMs: context.nowMs, deliveries: deliveries + 1 })',
        to: 'deliveredMs: 1, deliveries: deliveries + 1 })',
      },
    ],
    hunter: LIKE_REDIS,
  },
  {
    name: 'a change of a consumer group aborts a WATCH',
    patches: [{ file: 'store/collections/collection.ts', from: 'true, this.#hasOnlyGroupChanges)', to: 'true)' }],
    hunter: LIKE_REDIS,
  },
  {
    name: 'a delayed command counts the TTL of a field from its own time',
    patches: [
      {
        file: 'store/collections/field-ttls.ts',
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
        file: 'store/collections/hash.ts',
        from: 'if (isExpired(hash, key)) removeField(hash, key)',
        to: 'if (isExpired(hash, key) && !keepsTtl) removeField(hash, key)',
      },
    ],
    hunter: FIELD_TTL,
  },
]

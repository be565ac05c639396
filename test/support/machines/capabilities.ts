import type { KeyspaceSupport } from '../../../src/consensus/execution/machine.ts'

/** A complete `keyspace` capability in which only the given members do anything. */
export function keyspaceWith(members: Partial<KeyspaceSupport>): KeyspaceSupport {
  return {
    kind: 'test machine',
    queries: { has: () => false, prepare: () => null, evaluate: () => {} },
    hashing: { hasKey: true, setKey: () => {} },
    maintenance: { isDue: false, step: () => {} },
    prefetch: () => {},
    describe: () => ({ name: undefined }),
    returnedBytes: () => 0,
    footprintOfKey: (key, keys) => keys.read(key),
    adoptBackup: () => {},
    ...members,
  }
}

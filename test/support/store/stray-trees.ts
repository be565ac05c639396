import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'

/**
 * Counts the large collections that a store keeps although no key holds them. They would leak on all replicas alike, so
 * comparing hashes does not reveal them. Throws if the sum of a collection does not match its entries.
 */
export function strayTrees(store: KeyValueMachine): number {
  const copy = new KeyValueMachine()
  copy.restore(store.snapshot())
  return store.largeCollections - copy.largeCollections
}

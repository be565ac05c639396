import type { OwnedArray } from '../base/free-arrays.ts'
import { CollectionStorage } from './collection-storage.ts'
import { DatabaseTotals } from './database-totals.ts'
import type { FlushedRecords } from './flushed-records.ts'
import type { IncrementalKeyspaceSnapshot, KeyspaceTotals } from './incremental-snapshot.ts'
import { KeyOrder } from './key-order.ts'
import type { HashKey } from './records/hash-index.ts'
import { GrowingHashIndex } from './records/hash-index.ts'
import { Records } from './records/records.ts'

/** The initial size of the hash index of a keyspace. */
export const FIRST_HOMES = 128

/** The whole contents of a keyspace, which `Keyspace.clear` and a restore replace. */
export interface Contents {
  readonly hashKey: HashKey
  readonly records: Records
  readonly collections: CollectionStorage
  readonly index: GrowingHashIndex
  readonly marked: Uint32Array
  readonly unnamed: number
  readonly databases: DatabaseTotals
  readonly flushed: FlushedRecords | null
  readonly order: KeyOrder | null
  readonly totals: KeyspaceTotals
  readonly liveBytes: number
  readonly snapshot: IncrementalKeyspaceSnapshot | null
}

/** The arrays that hold nearly all the memory of the contents. */
export function* arraysOf({ records, collections, index, order }: Contents): Iterable<OwnedArray> {
  yield* records.arrays()
  yield* collections.arrays()
  yield* index.arrays()
  yield* order?.arrays() ?? []
}

/** Returns contents without keys. They keep the hash key, and have a sorted index if the given contents do. */
export function emptied({ hashKey, order: previousOrder }: Contents): Contents {
  const records = new Records()
  const order = previousOrder === null ? null : new KeyOrder(records)
  for (const _ of order?.build() ?? []);
  return {
    hashKey,
    records,
    collections: new CollectionStorage(),
    index: new GrowingHashIndex(FIRST_HOMES),
    marked: new Uint32Array(256),
    unnamed: 0,
    databases: new DatabaseTotals(),
    flushed: null,
    order,
    totals: { count: 0, lo: 0, hi: 0 },
    liveBytes: 0,
    snapshot: null,
  }
}

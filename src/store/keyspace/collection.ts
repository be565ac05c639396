import { equalBytes, latin1 } from '../../core/base/bytes.ts'
import { hashed, hashKey } from '../../core/engine/footprint.ts'
import { meter } from '../base/meter.ts'
import { BTree } from '../tree/btree.ts'
import { Tree } from '../tree/tree.ts'
import {
  expiredUntil,
  extraEnd,
  HEADER_BYTES,
  idOf,
  isLarge,
  LIST,
  logicalSize,
  noTrees,
  readInlineTrees,
  setId,
  type Trees,
  TYPES,
  type TypeName,
  timeBytes,
  writeRoot,
} from './collection-root.ts'
import type { KeyEvent } from './events.ts'
import type { Keyspace } from './keyspace.ts'

export { TYPES, type TypeName }

const NOTHING = new Uint8Array(0)

/** The id of a collection whose trees are not in the storage. */
const NO_ID = 0

/**
 * The collection at a key, as one command sees it. A command that changes it must call {@link save} afterwards, or fail
 * so that it is rolled back. The trees of each type, by index:
 * - hash: the fields with their values; the fields with their expiry times; the expiry times with their fields
 * - set: the members
 * - zset: the members with their scores; the scores with their members
 * - list: the elements, without keys
 * - stream: the entries; the groups; the consumers; the pending entries by id; the pending entries by consumer
 * - string: the pages of a paged string
 */
export class Collection {
  /** What the type keeps besides the trees: at most 127 bytes. Replace the array instead of changing it. */
  extra: Uint8Array
  readonly #keyspace: Keyspace
  readonly #key: Uint8Array
  readonly #type: number
  readonly #nodes: Trees
  #id: number
  /** The record that a large collection was read from; -1 if a rollback simply discards the trees. */
  #record = -1
  #elements: Tree | null = null
  #others: (Tree | undefined)[] | null = null
  /** The extra bytes and the number of elements when the collection was opened. */
  readonly #firstExtra: Uint8Array
  readonly #firstCount: number

  private constructor(keyspace: Keyspace, key: Uint8Array, type: number, extra: Uint8Array, nodes: Trees, id: number) {
    this.extra = extra
    this.#keyspace = keyspace
    this.#key = key
    this.#type = type
    this.#nodes = nodes
    this.#id = id
    this.#firstExtra = extra
    this.#firstCount = nodes[0]?.root.count ?? 0
  }

  /** Opens the collection of a record. Call `Keyspace.preserve` first in order to change it. */
  static of(keyspace: Keyspace, key: Uint8Array, record: number): Collection {
    const { records } = keyspace
    const bytes = records.bytes(record)
    const start = records.valueStart(record)
    const end = extraEnd(bytes, start)
    const type = bytes[start] as number
    const extra = end === start + HEADER_BYTES ? NOTHING : bytes.slice(start + HEADER_BYTES, end)
    if (isLarge(bytes, start)) {
      const large = new Collection(
        keyspace,
        key,
        type,
        extra,
        keyspace.collections.treesOf(bytes, start),
        idOf(bytes, start),
      )
      large.#record = record
      return large
    }
    const valueEnd = records.valueEnd(record)
    meter.reserveScratch(valueEnd - start)
    return new Collection(keyspace, key, type, extra, readInlineTrees(bytes, start, valueEnd), NO_ID)
  }

  /** Creates an empty collection, which no key has before {@link save}. */
  static make(keyspace: Keyspace, key: Uint8Array, type: TypeName): Collection {
    return new Collection(keyspace, key, TYPES.indexOf(type), NOTHING, noTrees(), NO_ID)
  }

  get type(): TypeName {
    return TYPES[this.#type] as TypeName
  }

  get stamps(): Keyspace['stamps'] {
    return this.#keyspace.stamps
  }

  /** The first tree, which has all elements. */
  get elements(): Tree {
    this.#elements ??= this.#open(0)
    return this.#elements
  }

  tree(index: number): Tree {
    if (index === 0) return this.elements
    this.#others ??= [undefined, undefined]
    this.#others[index] ??= this.#open(index)
    return this.#others[index]
  }

  /** The number of elements, without the fields of a hash that have expired but are still stored. */
  get count(): number {
    const untilMs = this.type === 'hash' ? expiredUntil(this) : 0
    return (this.#nodes[0]?.root.count ?? 0) - (untilMs === 0 ? 0 : this.fieldsDueAt(untilMs))
  }

  /** How many stored fields of a hash have an expiry time up to `timeMs`. */
  fieldsDueAt(timeMs: number): number {
    // No key of the tree is only a time.
    return ~this.tree(2).find(timeBytes(timeMs + 1))
  }

  /**
   * Writes the record after a change. A collection without elements is deleted, except a stream or string.
   * @param event by default the one that the command declares
   */
  save(event?: KeyEvent): void {
    const keyspace = this.#keyspace
    const key = this.#key
    keyspace.events?.report(key, event)
    if (this.count === 0 && this.type !== 'stream' && this.type !== 'string') {
      this.#id = NO_ID
      // Redis also reports a collection that was created empty.
      keyspace.events?.report(key, 'del')
      keyspace.remove(key, 0, key.length, null)
      return
    }
    const value = writeRoot(this.#type, this.extra, this.#nodes)
    const { bytes, start } = value
    if (!isLarge(bytes, start)) this.#id = NO_ID
    else {
      if (this.#id === NO_ID) this.#id = keyspace.collections.offer(this.#nodes)
      setId(bytes, start, this.#id)
    }
    keyspace.saveCollection(key, this.#record, value, this.#hasOnlyGroupChanges)
  }

  /** A hash of the entries and the extra bytes of a stream, without its consumer groups. */
  get entriesHash(): readonly [lo: number, hi: number] {
    const root = this.#nodes[0]?.root
    hashKey(this.extra)
    return [hashed.lo ^ (root?.lo ?? 0), hashed.hi ^ (root?.hi ?? 0)]
  }

  #open(index: number): Tree {
    const wasLarge = this.#record >= 0
    const nodes = this.#nodes[index] ?? new BTree(this.#type !== LIST, !wasLarge && this.#id === NO_ID)
    this.#nodes[index] = nodes
    return new Tree(nodes, wasLarge ? this.#keyspace.undo : null)
  }

  /** Whether this is a stream whose entries are unchanged: an addition changes `extra`, and a removal the count. */
  get #hasOnlyGroupChanges(): boolean {
    if (this.type !== 'stream' || this.count !== this.#firstCount) return false
    return equalBytes(this.#firstExtra, 0, this.#firstExtra.length, this.extra, 0, this.extra.length)
  }
}

/** Returns the value for a copy of a collection record, which must be put next. The two share their nodes at first. */
export function copyCollection(keyspace: Keyspace, record: number): Uint8Array {
  const { records, collections } = keyspace
  const value = records.bytes(record).slice(records.valueStart(record), records.valueEnd(record))
  // Later changes of either collection may copy all nodes.
  meter.reserve(logicalSize(value, 0))
  if (isLarge(value, 0)) setId(value, 0, collections.offer(collections.treesOf(value, 0).map((tree) => tree?.copy())))
  return value
}

/**
 * The 64-bit hash by which `WATCH` and the condition `unchanged` recognize the contents of a record. For a stream it
 * leaves out the consumer groups, as Redis does: even a consumer that polls in vain changes its idle time.
 */
export function contentHash(keyspace: Keyspace, record: number): readonly [lo: number, hi: number] {
  const { records } = keyspace
  if (typeOf(keyspace, record) === 'stream') return Collection.of(keyspace, NOTHING, record).entriesHash
  return [records.shareLo(record), records.shareHi(record)]
}

/** Opens the collection at a key; null if the key holds none of this type. */
export function collectionAt(keyspace: Keyspace, key: Uint8Array, type: TypeName): Collection | null {
  const record = keyspace.find(key, 0, key.length)
  return typeOf(keyspace, record) === type ? Collection.of(keyspace, key, record) : null
}

/** A value that changes when the stream at a key gains entries or loses a group; empty if the key holds no stream. */
export function progressOf(keyspace: Keyspace, key: Uint8Array): string {
  const stream = collectionAt(keyspace, key, 'stream')
  // The extra bytes hold the last id, and how many entries were ever added.
  return stream === null ? '' : `${latin1(stream.extra)} ${stream.tree(1).count}`
}

/** The type of the collection at a key; null if the key holds none. */
export function typeAt(keyspace: Keyspace, key: Uint8Array): TypeName | null {
  return typeOf(keyspace, keyspace.find(key, 0, key.length))
}

/** The number of stored elements of the collection at a key; 0 if the key holds none of this type. */
export function sizeOf(keyspace: Keyspace, key: Uint8Array, type: TypeName): number {
  return collectionAt(keyspace, key, type)?.elements.count ?? 0
}

function typeOf({ records }: Keyspace, record: number): TypeName | null {
  if (record < 0 || !records.isCollection(record)) return null
  return TYPES[records.bytes(record)[records.valueStart(record)] as number] as TypeName
}

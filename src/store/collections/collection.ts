import { hashed, hashKey } from '../../consensus/engine/footprint.ts'
import { equalBytes, latin1 } from '../../consensus/execution/bytes.ts'
import type { Table } from '../table.ts'
import type { Pages } from './pages.ts'
import { expiredUntil, type Root, readRoot, type Top, timeBytes, writeRoot } from './root.ts'
import { copyOf, EMPTY, scratch } from './spans.ts'
import { type NameRun, Tree } from './tree.ts'

/** The types of collections, as `TYPE` names them; a record has the position in this list. */
export const TYPES = ['hash', 'set', 'zset', 'list', 'stream'] as const
export type TypeName = (typeof TYPES)[number]

/** Of each type, whether its trees have keys. */
const TREES: { readonly [name in TypeName]: readonly boolean[] } = {
  /** Fields with their values, and with when they end; and the times with their fields. */
  hash: [true, true, true],
  set: [true],
  /** Members with their scores; and the scores with their members. */
  zset: [true, true],
  list: [false],
  /** Entries, groups, consumers, and what these have not acknowledged: by id, and by consumer. */
  stream: [true, true, true, true, true],
}

const NO_ENTRIES: Top = { level: 0, count: 0, content: EMPTY }
const NOTHING = new Uint8Array(0)

/** A collection under a key of the store, as a command sees it. */
export class Collection {
  readonly type: TypeName
  /** What the type keeps besides the trees: at most 255 bytes. */
  extra: Uint8Array
  readonly #table: Table
  readonly #key: Uint8Array
  readonly #root: Root
  readonly #pages: Pages
  readonly #nameRun: NameRun
  readonly #trees: (Tree | undefined)[] = []

  private constructor(table: Table, pages: Pages, key: Uint8Array, nameRun: NameRun, root: Root) {
    this.type = typeOf(root)
    this.extra = root.extra
    this.#pages = pages
    this.#nameRun = nameRun
    this.#table = table
    this.#key = key
    this.#root = root
  }

  /** The collection of a record. */
  static of(table: Table, pages: Pages, key: Uint8Array, nameRun: NameRun, record: number): Collection {
    const { records } = table
    const [start, end] = [records.valueStart(record), records.valueEnd(record)]
    // Its own bytes stay as they are when the record changes.
    const own = copyOf({ bytes: records.bytes(record), start, end })
    const root = readRoot(own.bytes, own.start, own.end)
    return new Collection(table, pages, key, nameRun, root)
  }

  /** A new one, which no key has before {@link save}. */
  static make(table: Table, pages: Pages, key: Uint8Array, nameRun: NameRun, type: TypeName): Collection {
    const root = { type: TYPES.indexOf(type), run: { name: null, next: 0 }, extra: NOTHING, tops: [] }
    return new Collection(table, pages, key, nameRun, root)
  }

  /** The first tree, which has all elements. */
  get elements(): Tree {
    return this.tree(0)
  }

  /** The one at this position among those of the type. */
  tree(at: number): Tree {
    const present = this.#trees[at]
    if (present !== undefined) return present
    const isKeyed = TREES[this.type][at] as boolean
    // Empty ones at the end are not written.
    const tree = new Tree(this.#pages, this.#root.run, this.#nameRun, this.#root.tops[at] ?? NO_ENTRIES, isKeyed)
    this.#trees[at] = tree
    return tree
  }

  /** The number of elements, without the fields of a hash that have expired but are still stored. */
  get count(): number {
    const untilMs = this.type === 'hash' ? expiredUntil(this) : 0
    return this.elements.count - (untilMs === 0 ? 0 : this.fieldsDueAt(untilMs))
  }

  /** How many stored fields of a hash have an expiry time up to `timeMs`. */
  fieldsDueAt(timeMs: number): number {
    // No key of the tree is only a time.
    return ~this.tree(2).find(timeBytes(timeMs + 1))
  }

  /** Writes the record after a change. A collection without elements ends, unless it is a stream. */
  save(): void {
    const table = this.#table
    const key = this.#key
    if (this.count === 0 && this.type !== 'stream') {
      for (const at of TREES[this.type].keys()) this.tree(at).splice(0, this.tree(at).count)
      table.remove(key, 0, key.length, false, true)
      return
    }
    const { type, run, tops } = this.#root
    const present = TREES[this.type].map((_, at) => this.#trees[at] ?? tops[at] ?? NO_ENTRIES)
    while (present.at(-1)?.count === 0) present.pop()
    const { bytes, start, end } = writeRoot({ type, run, extra: this.extra, tops: present })
    const expiresAt = table.records.expiresAt(table.find(key, 0, key.length))
    table.put(key, 0, key.length, bytes, start, end, expiresAt, 0, true, this.#hasOnlyGroupChanges)
  }

  /** Whether this is a stream whose entries are unchanged: an addition changes `extra`, and a removal the count. */
  get #hasOnlyGroupChanges(): boolean {
    const { extra, tops } = this.#root
    if (this.type !== 'stream' || this.count !== (tops[0]?.count ?? 0)) return false
    return equalBytes(extra, 0, extra.length, this.extra, 0, this.extra.length)
  }
}

/**
 * The 64-bit hash by which `WATCH` and the condition `unchanged` recognize the contents of a record. For a stream it
 * leaves out the consumer groups, as Redis does: even a consumer that polls in vain changes its idle time.
 */
export function contentHash({ records }: Table, record: number): readonly [lo: number, hi: number] {
  const [bytes, start] = [records.bytes(record), records.valueStart(record)]
  if (!records.isCollection(record) || TYPES[bytes[start] as number] !== 'stream') {
    return [records.shareLo(record), records.shareHi(record)]
  }
  const { extra, tops } = readRoot(bytes, start, records.valueEnd(record))
  const { content } = tops[0] ?? NO_ENTRIES
  hashKey(extra)
  const { lo, hi } = hashed
  hashKey(content.bytes, content.start, content.end)
  return [lo ^ hashed.lo, hi ^ hashed.hi]
}

/** What changes when the stream of a key gets entries, or loses a group; empty if the key has no stream. */
export function progressOf(table: Table, key: Uint8Array): string {
  if (typeAt(table, key) !== 'stream') return ''
  const { records } = table
  const record = table.find(key, 0, key.length)
  const { extra, tops } = readRoot(records.bytes(record), records.valueStart(record), records.valueEnd(record))
  // It has the last id, and how many entries were ever added.
  return `${latin1(extra)} ${tops[1]?.count ?? 0}`
}

/** How many stored fields of the hash of a key have an expiry time up to `timeMs`. Not during a command. */
export function fieldsDue(table: Table, pages: Pages, key: Uint8Array, timeMs: number): number {
  if (typeAt(table, key) !== 'hash') return 0
  scratch.clear()
  const record = table.find(key, 0, key.length)
  return Collection.of(table, pages, key, () => NOTHING, record).fieldsDueAt(timeMs)
}

/** The type of the collection of a key; null if the key has none. */
export function typeAt(table: Table, key: Uint8Array): TypeName | null {
  const { records } = table
  const record = table.find(key, 0, key.length)
  if (record < 0 || !records.isCollection(record)) return null
  return TYPES[records.bytes(record)[records.valueStart(record)] as number] as TypeName
}

/** How many elements the collection of a key has; 0 if the key has none of this type. */
export function sizeOf(table: Table, key: Uint8Array, type: TypeName): number {
  const { records } = table
  const record = table.find(key, 0, key.length)
  if (record < 0 || !records.isCollection(record)) return 0
  const root = readRoot(records.bytes(record), records.valueStart(record), records.valueEnd(record))
  return typeOf(root) === type ? (root.tops[0]?.count ?? 0) : 0
}

/** The type of a record that is a collection. */
export function typeOf({ type }: Pick<Root, 'type'>): TypeName {
  return TYPES[type] as TypeName
}

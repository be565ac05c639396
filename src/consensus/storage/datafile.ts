import {
  closeSync,
  fdatasyncSync,
  fstatSync,
  ftruncateSync,
  openSync,
  readSync,
  truncateSync,
  writeSync,
} from 'node:fs'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { MAP_BYTES } from './environment.ts'

/**
 * Checks the trees of an LMDB data file, page by page, without LMDB. Offsets are in bytes, numbers little-endian
 * (struct MDB_page_header, MDB_node, MDB_db and MDB_ovpage of lmdb's own mdb.c).
 */

export interface PageFile {
  /** In bytes. */
  readonly pageSize: number
  readonly lastPage: number
  /** The newest transaction: no page belongs to a later one. */
  readonly transaction: bigint
  /** A page of the file; zeros if the file does not have it. */
  read(page: number): Buffer
}

/**
 * Where a page has its number, its transaction, its kind, and the ends of its two regions: entry offsets grow from the
 * header, entries grow from the end of the page.
 */
const PageOffset = { number: 0, transaction: 8, flags: 18, lower: 20, upper: 22 } as const
const PAGE_HEADER_BYTES = 24
const BRANCH = 0x01
const LEAF = 0x02
const KIND = 0x2f

/**
 * An entry: 32 bits of size (or, with the flags above them, the number of the page below), flags, size of the key, key,
 * data.
 */
const NodeOffset = { size: 0, flags: 4, keyBytes: 6 } as const
const NODE_HEADER_BYTES = 8
/** Entry flags: the data is in a run of overflow pages, or is the root of another tree. */
export const BIG = 0x01
export const TREE = 0x02
const BIG_BYTES = 24
const OVERFLOW_PAGES_OFFSET = 16

/** The size of the root of a tree in meta pages and entries. */
export const TREE_BYTES = 48
const TreeOffset = { depth: 6, root: 40 } as const
/** LMDB's mark for "no root": an empty tree. */
const NO_ROOT = 2n ** 64n - 1n

/** LMDB does not follow deeper trees. */
const MAX_DEPTH = 32

export interface Entry {
  readonly key: Buffer
  readonly flags: number
  readonly size: number
  /** From the first byte of the data to the end of the page. */
  readonly data: Buffer
}

/** Reads a page that is `depth - 1` levels above the leaves; null if it is not such a page. */
export function entriesOf(file: PageFile, number: bigint, depth: number): Entry[] | null {
  const page = file.read(Number(number))
  const lower = page.readUInt16LE(PageOffset.lower)
  const upper = page.readUInt16LE(PageOffset.upper)
  const capacity = page.length - PAGE_HEADER_BYTES
  const isPage =
    page.readBigUInt64LE(PageOffset.number) === number &&
    transactionOf(page) <= file.transaction &&
    (page.readUInt16LE(PageOffset.flags) & KIND) === (depth === 1 ? LEAF : BRANCH)
  if (!isPage || lower < 2 || lower % 2 !== 0 || lower > upper || upper > capacity) return null
  const entries: Entry[] = []
  for (let i = 0; i < lower; i += 2) {
    const offset = page.readUInt16LE(PAGE_HEADER_BYTES + i)
    if (offset < upper || offset + NODE_HEADER_BYTES > capacity) return null
    const start = PAGE_HEADER_BYTES + offset
    const key = start + NODE_HEADER_BYTES
    const data = key + page.readUInt16LE(start + NodeOffset.keyBytes)
    if (data > page.length) return null
    entries.push({
      key: page.subarray(key, data),
      flags: page.readUInt16LE(start + NodeOffset.flags),
      size: page.readUInt32LE(start + NodeOffset.size),
      data: page.subarray(data),
    })
  }
  return entries
}

export function transactionOf(page: Buffer): bigint {
  return page.readBigUInt64LE(PageOffset.transaction)
}

/** The page that an entry of a branch page leads to. */
export function childOf({ size, flags }: Entry): bigint {
  return BigInt(size) | (BigInt(flags) << 32n)
}

/** The root page of a tree of {@link TREE_BYTES}, null if it is empty; and how many levels it has. */
export function rootOf(tree: Buffer): { readonly page: bigint | null; readonly depth: number } {
  const page = tree.readBigUInt64LE(TreeOffset.root)
  return { page: page === NO_ROOT ? null : page, depth: tree.readUInt16LE(TreeOffset.depth) }
}

export class TreeCheck {
  readonly #file: PageFile
  /** The visited pages. Each page must occur only once, in one tree. */
  readonly #seen = new Set<bigint>()

  constructor(file: PageFile) {
    this.#file = file
  }

  /**
   * Walks a tree and the trees within it. Reads branch and leaf pages, but not the pages of large values.
   *
   * @param tree the root record, {@link TREE_BYTES} long
   * @returns what is wrong, or null
   */
  findCorruption(tree: Buffer): string | null {
    const { page, depth } = rootOf(tree)
    if (page === null) return depth === 0 ? null : 'an empty tree has pages'
    return depth > MAX_DEPTH ? 'a tree is too deep' : this.#inPage(page, depth)
  }

  /** Checks the page, which is `depth - 1` levels above its leaves, and everything below it. */
  #inPage(number: bigint, depth: number): string | null {
    if (depth < 1 || !this.#hasPages(number, 1n) || this.#seen.has(number))
      return `page ${number} is referenced from an invalid position`
    this.#seen.add(number)
    const entries = entriesOf(this.#file, number, depth)
    if (entries === null) return overwritten(number)
    for (const entry of entries) {
      const corruption = depth > 1 ? this.#inPage(childOf(entry), depth - 1) : this.#inLeafEntry(entry, number)
      if (corruption) return corruption
    }
    return null
  }

  #inLeafEntry({ key, flags, size, data }: Entry, number: bigint): string | null {
    if (key.length === 0) return overwritten(number)
    if (flags === 0 && size <= data.length) return null
    if (flags === BIG && BIG_BYTES <= data.length && this.#isRun(data, size)) return null
    if (flags === TREE && size === TREE_BYTES && size <= data.length) return this.findCorruption(data)
    return overwritten(number)
  }

  #isRun(data: Buffer, bytes: number): boolean {
    const pages = data.readBigUInt64LE(OVERFLOW_PAGES_OFFSET)
    return this.#hasPages(data.readBigUInt64LE(0), pages) && BigInt(bytes) <= pages * BigInt(this.#file.pageSize)
  }

  /** Whether the file has these pages, and none of them is a meta page. */
  #hasPages(first: bigint, count: bigint): boolean {
    return first >= 2n && count >= 1n && first + count - 1n <= BigInt(this.#file.lastPage)
  }
}

function overwritten(page: bigint): string {
  return `page ${page} was overwritten`
}

const MAGIC = 0xbeefc0de
const DATA_VERSION = 2
const META_FLAG = 0x08
const META_BYTES = 168

/**
 * Where the fields of a meta page are, in bytes from the start of the page (struct MDB_page_header and MDB_meta of
 * lmdb's own mdb.c).
 */
const Offset = {
  flags: 18,
  magic: 24,
  version: 28,
  freeTree: 48,
  pageSize: 48,
  freeFlags: 52,
  mainTree: 96,
  mainFlags: 100,
  lastPage: 144,
  transaction: 152,
} as const

export interface Meta {
  readonly pageSize: number
  readonly lastPage: number
  readonly transaction: bigint
  /** The trees of free pages and of the databases. */
  readonly trees: readonly Buffer[]
  /** The fields that never change in a file. */
  readonly constants: string
}

/**
 * Checks an LMDB data file before LMDB maps it, because LMDB trusts what it maps, and corruption can crash it.
 *
 * Detected: an empty or foreign file, overwritten meta pages, another version's layout, and corrupt tree pages. A file
 * that is shorter than its meta pages say is extended with zeros. It may be intact, since LMDB does not write free
 * pages at the end; if it is not, the zeros are detected as corruption.
 *
 * The check is not complete, because LMDB has no checksums; the records in the values have their own. It skips large
 * values. It reads the pages with keys and small values once, shortly before LMDB reads them.
 *
 * @param what what the file is part of, for error messages
 * @param readOnly if true, a short file is reported as corrupt instead of being extended
 * @returns the length of the file according to its meta pages
 * @throws EpaxosError `corrupt`
 */
export function checkDataFile(what: string, path: string, readOnly = false): number {
  const where = `${what} ${path}`
  const file = openSync(path, readOnly ? 'r' : 'r+')
  try {
    const [newest, other] = readMetas(file, where)
    const { pageSize } = newest
    const bytes = (Math.max(newest.lastPage, other.lastPage) + 1) * pageSize
    // No file of this size was ever mapped. Extending the file to it would fail or fill the disk.
    if (bytes > MAP_BYTES) throw corrupt(where, `its meta pages say that it has ${bytes} bytes`)
    const isShort = fstatSync(file).size < bytes
    if (isShort && readOnly) throw corrupt(where, 'it is truncated; start the replica to check whether data is missing')
    if (isShort) {
      ftruncateSync(file, bytes)
      fdatasyncSync(file)
    }
    const readPage = (page: number) => read(file, page * pageSize, pageSize)
    if (newest.lastPage < other.lastPage || !isIntact(newest, readPage) || !isIntact(other, readPage))
      throw corrupt(where, 'a meta page was overwritten')
    const check = new TreeCheck({ ...newest, read: readPage })
    for (const tree of newest.trees) {
      const corruption = check.findCorruption(tree)
      if (corruption) throw corrupt(where, corruption)
    }
    return bytes
  } finally {
    closeSync(file)
  }
}

/**
 * Verifies a file that LMDB will write to, and repairs what a failed write of an earlier process may have left:
 * - Pages after the last transaction are removed. ext4 can lose all later writes to blocks that a failed write added.
 * - The newer meta page is rewritten with the same bytes. It may exist only in the page cache, marked as clean, so that
 *   no flush would write it. The tree pages were synced before it.
 *
 * This does not cover a free page that LMDB has left unwritten in the middle of the file.
 */
export function recoverDataFile(what: string, path: string): void {
  truncateSync(path, checkDataFile(what, path))
  writeNewestMeta(path, 0n)
}

/**
 * After a failed meta page write, LMDB restores the old transaction number but leaves the new trees in the page, which
 * looks like corruption. This overwrites the page with a copy of the other meta page.
 */
export function replaceRefusedMeta(path: string): void {
  writeNewestMeta(path, 1n)
}

/** Writes the newer meta page to its own position, or to that of the other meta page. */
function writeNewestMeta(path: string, other: 0n | 1n): void {
  const file = openSync(path, 'r+')
  try {
    const [{ transaction, pageSize }] = readMetas(file, path)
    const positionOf = (turn: bigint) => Number(turn % 2n) * pageSize
    // The page begins with its own number, which stays.
    const bytes = read(file, positionOf(transaction) + Offset.magic, META_BYTES - Offset.magic)
    writeSync(file, bytes, 0, bytes.length, positionOf(transaction + other) + Offset.magic)
    fdatasyncSync(file)
  } finally {
    closeSync(file)
  }
}

/**
 * Whether the transaction number of a meta page matches its trees. LMDB starts from the meta page with the higher
 * number, so a corrupt number would silently roll back the last transaction or revive old trees. The check works
 * because each transaction writes its number into the roots of both trees, and LMDB preserves those of the last two.
 */
function isIntact({ trees, transaction, lastPage }: Meta, readPage: (page: number) => Buffer): boolean {
  return trees.every((tree) => {
    const { page } = rootOf(tree)
    return page === null || (page <= lastPage && transactionOf(readPage(Number(page))) === transaction)
  })
}

/** Reads both meta pages, the newer one first. Throws an `EpaxosError` with code `corrupt`. */
export function readMetas(file: number, where: string): readonly [Meta, Meta] {
  const first = readMeta(file, 0, where)
  const second = readMeta(file, first.pageSize, where)
  if (second.constants !== first.constants) throw corrupt(where, 'its meta pages contradict each other')
  return first.transaction > second.transaction ? [first, second] : [second, first]
}

function readMeta(file: number, position: number, where: string): Meta {
  const page = read(file, position, META_BYTES)
  const magic = page.readUInt32LE(Offset.magic)
  if (magic !== MAGIC || (page.readUInt16LE(Offset.flags) & META_FLAG) === 0)
    throw corrupt(where, 'it has no meta page')
  const version = page.readUInt32LE(Offset.version) & 0xffff
  if (version !== DATA_VERSION) throw corrupt(where, `its layout has version ${version}, not ${DATA_VERSION}`)
  const pageSize = page.readUInt32LE(Offset.pageSize)
  const lastPage = Number(page.readBigUInt64LE(Offset.lastPage))
  const isPageSize = pageSize >= 512 && pageSize <= 65536 && (pageSize & (pageSize - 1)) === 0
  if (!isPageSize || lastPage < 1 || lastPage * pageSize > Number.MAX_SAFE_INTEGER) {
    throw corrupt(where, 'its meta page is invalid')
  }
  const trees = [Offset.freeTree, Offset.mainTree].map((offset) => page.subarray(offset, offset + TREE_BYTES))
  const constants = [pageSize, page.readUInt16LE(Offset.freeFlags), page.readUInt16LE(Offset.mainFlags)].join()
  return { pageSize, lastPage, transaction: page.readBigUInt64LE(Offset.transaction), trees, constants }
}

/** Reads `bytes` bytes from a position on; zeros beyond the end of the file. */
export function read(file: number, position: number, bytes: number): Buffer {
  const buffer = Buffer.alloc(bytes)
  readSync(file, buffer, 0, bytes, position)
  return buffer
}

export function corrupt(where: string, what: string): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, `${where} is corrupt: ${what}`)
}

import { copyBytes, readU32 } from '../../../core/base/bytes.ts'
import { matches } from '../../base/glob.ts'
import { allocateRanks } from '../../base/scratch.ts'
import { type HashKey, keyedHash, NO_HASH_KEY } from '../../keyspace/records/hash-index.ts'
import type { Entry } from '../../tree/entries.ts'
import type { Tree } from '../../tree/tree.ts'
import { type CommandContext, ReplyError, SYNTAX } from './command-context.ts'

/** The key of a member or a field starts with this many bytes of its hash, which determine its order. */
export const HASH_BYTES = 4
/** Cursors are below this. */
const END = 2 ** 32

/** Redis uses its compact encodings up to this many entries, each of at most {@link MAX_COMPACT_BYTES}. */
export const MAX_COMPACT_ENTRIES = { hash: 512, set: 512, zset: 128 } as const
export const MAX_COMPACT_BYTES = 64

let hashKey = NO_HASH_KEY

/** Selects the hash key for {@link memberKey}. Stores share a thread, so each calls this before it accesses members. */
export function useHashKey(key: HashKey): void {
  hashKey = key
}

/** The key of a member, or of a field, in the tree of its collection. */
export function memberKey(member: Uint8Array): Uint8Array {
  const key = hashPrefix(keyedHash(hashKey, member, 0, member.length), HASH_BYTES + member.length)
  copyBytes(member, 0, member.length, key, HASH_BYTES)
  return key
}

/** Writes the first {@link HASH_BYTES} of the {@link memberKey} of `bytes[start, end)`, without allocating. */
export function writeMemberHash(bytes: Uint8Array, start: number, end: number, target: Uint8Array): Uint8Array {
  return writeHash(keyedHash(hashKey, bytes, start, end), target)
}

/** Returns `length` bytes that start with the hash, big-endian, so that byte order is numeric order. */
function hashPrefix(hash: number, length = HASH_BYTES): Uint8Array {
  return writeHash(hash, new Uint8Array(length))
}

function writeHash(hash: number, key: Uint8Array): Uint8Array {
  for (let i = 0; i < HASH_BYTES; i++) key[i] = hash >>> (24 - 8 * i)
  return key
}

/** A view of the member of an entry. */
export function memberOf({ bytes, keyStart, keyEnd }: Entry): Uint8Array {
  return bytes.subarray(keyStart + HASH_BYTES, keyEnd)
}

export function writeMember({ out }: CommandContext, { bytes, keyStart, keyEnd }: Entry): void {
  out.bytes(bytes, keyStart + HASH_BYTES, keyEnd)
}

/** The maximum and the default number of members that one step of a scan visits. */
const MAX_SCANNED = 1000
const DEFAULT_SCANNED = 10

interface MemberScan {
  readonly cursor: number
  readonly pattern: Uint8Array | null
  readonly count: number
  readonly hasValues: boolean
}

/** Parses the arguments of {@link scan}. */
export function memberScanOf(context: CommandContext, parts: number): MemberScan {
  const { args } = context
  const problem = 'ERR invalid cursor'
  const cursor = Number(context.integer(0, problem))
  if (cursor < 0) throw new ReplyError(problem)
  let [pattern, count, hasValues] = [null as Uint8Array | null, DEFAULT_SCANNED, true]
  for (let at = 1; at < args.length; at++) {
    const option = context.word(at)
    if (option === 'MATCH' && at + 1 < args.length) pattern = args[++at] as Uint8Array
    else if (option === 'COUNT' && at + 1 < args.length) {
      count = context.number(++at)
      if (count < 1) throw new ReplyError(SYNTAX)
    } else if (option === 'NOVALUES' && parts === 2) hasValues = false
    else throw new ReplyError(SYNTAX)
  }
  return { cursor, pattern, count, hasValues }
}

/**
 * Replies with one step of a scan, whose cursor is the first argument. A cursor is the hash of the next member, so a
 * scan returns every member that exists throughout it, even if it continues on another replica.
 *
 * @param parts the number of replies per member: 2 if `write` adds a value or a score
 * @param isLive false for an entry that is left out
 */
export function scan(
  context: CommandContext,
  tree: Tree | undefined,
  parts: number,
  write: (entry: Entry) => void,
  isLive = (_: Entry) => true,
): void {
  const { out } = context
  const { cursor, pattern, count, hasValues } = memberScanOf(context, parts)
  out.array(2)
  let next = 0
  const writeMatches = () => {
    if (tree === undefined || cursor >= END) return 0
    const from = tree.find(hashPrefix(cursor))
    let [seen, found, last] = [0, 0, -1]
    for (const entry of tree.entries(from < 0 ? ~from : from)) {
      const hash = hashAt(entry)
      if (seen++ >= Math.min(count, MAX_SCANNED) && hash !== last) {
        next = hash
        break
      }
      last = hash
      if (!isLive(entry) || (pattern !== null && !matches(pattern, memberOf(entry)))) continue
      writeMember(context, entry)
      if (hasValues) write(entry)
      found++
    }
    return found
  }
  out.headed(writeMatches, (found) => {
    out.text(String(next))
    out.array(found * (hasValues ? parts : 1))
  })
}

function hashAt({ bytes, keyStart }: Entry): number {
  const word = readU32(bytes, keyStart)
  return ((word << 24) | ((word & 0xff00) << 8) | ((word >>> 8) & 0xff00) | (word >>> 24)) >>> 0
}

/**
 * Draws random ranks below `size`: up to `count` distinct ones, or `-count` that may repeat if `count` is negative.
 * They are in the order in which they were drawn.
 */
export function randomRanks(context: CommandContext, count: number, size: number): Uint32Array {
  if (count < -(2 ** 31)) throw new ReplyError('ERR value is out of range')
  const ranks = allocateRanks(count < 0 ? -count : Math.min(count, size))
  if (count < 0 || count >= size) {
    for (let at = 0; at < ranks.length; at++) ranks[at] = count < 0 ? context.random(size) : at
    return ranks
  }
  const drawn = allocateRanks(2 * count)
  // This is Floyd's algorithm: every subset is equally likely.
  for (let at = 0, last = size - count; at < count; at++, last++) {
    const rank = context.random(last + 1)
    const isNew = addRank(drawn, rank)
    if (!isNew) addRank(drawn, last)
    ranks[at] = isNew ? rank : last
  }
  return ranks
}

/** Adds a rank to a hash set with open addressing, whose slots hold a rank plus 1. Returns whether it was new. */
function addRank(slots: Uint32Array, rank: number): boolean {
  let slot = Math.floor(((Math.imul(rank, 0x9e3779b1) >>> 0) / 2 ** 32) * slots.length)
  for (; slots[slot] !== 0; slot = (slot + 1) % slots.length) if (slots[slot] === rank + 1) return false
  slots[slot] = rank + 1
  return true
}

/** The entries at these ranks. Each is valid until the next step. */
export function* entriesAt(tree: Tree, ranks: Uint32Array): Iterable<Entry> {
  for (const rank of ranks) yield tree.at(rank)
}

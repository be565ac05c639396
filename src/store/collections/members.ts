import { readU32 } from '../../consensus/execution/bytes.ts'
import { effortOf, matches } from '../glob.ts'
import { type HashKey, keyedHash, NO_HASH_KEY } from '../keyed-hash.ts'
import { type CommandContext, ELEMENT_BYTES, ReplyError, SYNTAX } from './command-context.ts'
import type { Entry } from './entries.ts'
import type { Tree } from './tree.ts'

/** Members and fields stand in the order of these bytes of their hash, and then of their own. */
export const HASH_BYTES = 4
/** Cursors are below this. */
const END = 2 ** 32

let hashKey = NO_HASH_KEY

/** Selects the hash key for {@link memberKey}. Stores share a thread, so each calls this before it accesses members. */
export function useHashKey(key: HashKey): void {
  hashKey = key
}

/** The key of a member, or of a field, in the tree of its collection. */
export function memberKey(member: Uint8Array): Uint8Array {
  const key = rankOf(keyedHash(hashKey, member, 0, member.length), HASH_BYTES + member.length)
  key.set(member, HASH_BYTES)
  return key
}

/** The hash with the highest byte first: so the bytes have the order of the numbers. */
function rankOf(hash: number, length = HASH_BYTES): Uint8Array {
  const key = new Uint8Array(length)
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

/** What one step of a walk finds, at most; it looks at as many members. */
const MAX = 1000
const FEW = 10
/** A pattern with a longer part between its stars would take too long. */
const MAX_EFFORT = 128

/**
 * A step of a walk over the members, from the cursor on that is the first argument. It finds every member that stays,
 * also if the walk goes on at another replica: a cursor is the hash of the next member.
 *
 * @param write the reply for one entry, which has so many parts
 * @param isLive false for an entry that is left out
 */
export function scan(
  context: CommandContext,
  tree: Tree | undefined,
  parts: number,
  write: (entry: Entry) => void,
  isLive = (_: Entry) => true,
): void {
  const { out, args } = context
  const problem = 'ERR invalid cursor'
  const cursor = Number(context.integer(0, problem))
  if (cursor < 0) throw new ReplyError(problem)
  let [pattern, count, hasValues] = [null as Uint8Array | null, FEW, true]
  for (let at = 1; at < args.length; at++) {
    const option = context.word(at)
    if (option === 'MATCH' && at + 1 < args.length) pattern = args[++at] as Uint8Array
    else if (option === 'COUNT' && at + 1 < args.length) {
      count = context.number(++at)
      if (count < 1) throw new ReplyError(SYNTAX)
    } else if (option === 'NOVALUES' && parts === 2) hasValues = false
    else throw new ReplyError(SYNTAX)
  }
  const effort = pattern === null ? 0 : effortOf(pattern)
  if (effort > MAX_EFFORT) {
    throw new ReplyError(`ERR pattern too complex: must have at most ${MAX_EFFORT} bytes from its first * to its last`)
  }
  const found: number[] = []
  let next = 0
  if (tree !== undefined && cursor < END) {
    const from = tree.find(rankOf(cursor))
    let place = from < 0 ? ~from : from
    let [seen, last] = [0, -1]
    for (const entry of tree.entries(place)) {
      const hash = hashAt(entry)
      if (seen >= Math.min(count, MAX) && hash !== last) {
        next = hash
        break
      }
      context.spend((pattern?.length ?? 0) + effort * (entry.keyEnd - entry.keyStart))
      if (isLive(entry) && (pattern === null || matches(pattern, memberOf(entry)))) found.push(place)
      last = hash
      seen++
      place++
    }
  }
  out.array(2)
  out.text(String(next))
  out.array(found.length * (hasValues ? parts : 1))
  for (const place of found) {
    const entry = (tree as Tree).at(place)
    writeMember(context, entry)
    if (hasValues) write(entry)
  }
}

function hashAt({ bytes, keyStart }: Entry): number {
  const word = readU32(bytes, keyStart)
  return ((word << 24) | ((word & 0xff00) << 8) | ((word >>> 8) & 0xff00) | (word >>> 24)) >>> 0
}

/** More than that many elements do not fit into a reply. */
const MAX_REPEATED = 1 << 20

/**
 * Random places for `count`: so many different ones, or as often as `-count` says, also repeated. In the order in which
 * they were drawn.
 */
export function randomRanks(context: CommandContext, count: number, size: number): number[] {
  if (-count > MAX_REPEATED) throw new ReplyError('ERR value is out of range')
  context.spend(ELEMENT_BYTES * (count < 0 ? -count : Math.min(count, size)))
  if (count < 0) return Array.from({ length: -count }, () => context.random(size))
  if (count >= size) return Array.from({ length: size }, (_, place) => place)
  const places = new Set<number>()
  // Floyd's way: each set of places is as likely as any other.
  for (let last = size - count; last < size; last++) {
    const place = context.random(last + 1)
    places.add(places.has(place) ? last : place)
  }
  return [...places]
}

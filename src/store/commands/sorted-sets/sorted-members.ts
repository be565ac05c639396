import { compareBytes, copyBytes } from '../../../core/base/bytes.ts'
import type { RespWriter } from '../../encoding/resp-writer.ts'
import type { Collection } from '../../keyspace/collection.ts'
import { ENTRY_OVERHEAD } from '../../keyspace/collection-root.ts'
import { type Entry, entryOf, type Walk } from '../../tree/entries.ts'
import type { Tree } from '../../tree/tree.ts'
import type { CommandContext } from '../handler/command-context.ts'
import { EntryBuffer } from '../handler/entry-buffer.ts'
import { HASH_BYTES, memberKey, writeMemberHash } from '../handler/members.ts'
import { SCORE_BYTES, scoreAt, scoreText, writeScore } from '../handler/scores.ts'

// A sorted set has two trees. The first maps each member to its score. The keys of the second, the rank tree, are a
// score followed by its member, so its order is that of the set. The functions here keep the two in step.

const NOTHING = new Uint8Array(0)
const encodedHash = new Uint8Array(HASH_BYTES)
const encodedScore = new Uint8Array(SCORE_BYTES)

export function rankTree(set: Collection): Tree {
  return set.tree(1)
}

/** The key of a member in the rank tree. */
export function rankKey(score: number, member: Uint8Array): Uint8Array {
  const key = new Uint8Array(SCORE_BYTES + member.length)
  writeScore(score, key, 0)
  copyBytes(member, 0, member.length, key, SCORE_BYTES)
  return key
}

/** The score of a member; null if there is no such member or set. */
export function scoreOf(
  set: Collection | null,
  member: Uint8Array,
  key: Uint8Array = memberKey(member),
): number | null {
  if (set === null || set.elements.find(key) < 0) return null
  return scoreAt(set.elements.entry.bytes, set.elements.entry.valueStart)
}

/**
 * @param present the current score of the member; null if it is new
 * @param key the {@link memberKey} of the member, if the caller has it already
 */
export function putMember(
  set: Collection,
  member: Uint8Array,
  score: number,
  present: number | null,
  key: Uint8Array = memberKey(member),
): void {
  if (present === score) return
  writeScore(score, encodedScore, 0)
  set.elements.put(key, entryOf(key, encodedScore))
  const rank = rankKey(present ?? score, member)
  if (present !== null) {
    rankTree(set).delete(rank)
    copyBytes(encodedScore, 0, SCORE_BYTES, rank, 0)
  }
  rankTree(set).put(rank, entryOf(rank, NOTHING))
}

/** Returns whether the set had the member. */
export function removeMember(set: Collection, member: Uint8Array): boolean {
  const key = memberKey(member)
  const score = scoreOf(set, member, key)
  if (score === null) return false
  set.elements.delete(key)
  return rankTree(set).delete(rankKey(score, member))
}

/** Removes the members with the ranks `[from, to)`, and saves the set if there are any. */
export function removeRanks(set: Collection, from: number, to: number, event?: string): void {
  if (from === to) return
  if (to - from === set.count) set.elements.splice(from, to)
  else if (2 * (to - from) > set.count) set.elements.retain(isOutside(rankTree(set), from, to))
  else for (const entry of rankTree(set).entries(from, to)) set.elements.delete(memberKeyOf(entry))
  rankTree(set).splice(from, to)
  set.save(event)
}

/** Returns a test for whether an entry of the first tree has none of the ranks `[from, to)`. */
function isOutside(ranks: Tree, from: number, to: number): (entry: Entry) => boolean {
  const first = ranks.at(from).key.slice()
  const last = ranks.at(to - 1).key.slice()
  const compare = ({ bytes, keyStart, keyEnd, valueStart }: Entry, rank: Uint8Array) =>
    compareBytes(bytes, valueStart, valueStart + SCORE_BYTES, rank, 0, SCORE_BYTES) ||
    compareBytes(bytes, keyStart + HASH_BYTES, keyEnd, rank, SCORE_BYTES, rank.length)
  return (entry) => compare(entry, first) < 0 || compare(entry, last) > 0
}

/** A lower bound on the logical size of a large sorted set that holds the ranks `[from, to)` of a rank tree. */
export function leastSizeOf(ranks: Tree, from: number, to: number): number {
  let size = 0
  for (let rank = from; rank < to; rank++) {
    const { keyStart, keyEnd } = ranks.at(rank)
    size += 2 * (keyEnd - keyStart + ENTRY_OVERHEAD) + HASH_BYTES
  }
  return size
}

/** Replaces the first key of the command with a sorted set of `count` ascending rank entries, and replies. */
export function storeRanked(context: CommandContext, ranked: Walk, count: number): void {
  const set = context.make(context.keys[0] as Uint8Array, 'zset')
  const members = new EntryBuffer(count)
  rankTree(set).fill({
    next() {
      const entry = ranked.next()
      if (entry === null) return null
      const { bytes, keyStart, keyEnd } = entry
      const start = keyStart + SCORE_BYTES
      members.append(writeMemberHash(bytes, start, keyEnd, encodedHash))
      members.append(bytes, start, keyEnd).endKey()
      members.append(bytes, keyStart, start).endEntry()
      return entry
    },
  })
  set.elements.fill(members.sorted())
  context.store(set)
}

/** Writes the member of a rank entry. */
export function writeRankedMember(out: RespWriter, { bytes, keyStart, keyEnd }: Entry): void {
  out.bytes(bytes, keyStart + SCORE_BYTES, keyEnd)
}

/** Writes the member of a rank entry, and then its score. */
export function writeRankedPair(out: RespWriter, entry: Entry): void {
  writeRankedMember(out, entry)
  out.double(scoreText(scoreAt(entry.bytes, entry.keyStart)))
}

/** Writes `count` rank entries as an array of members, or of pairs with their scores. */
export function writeRanked(out: RespWriter, entries: Iterable<Entry>, count: number, hasScores: boolean): void {
  if (!hasScores) {
    out.array(count)
    for (const entry of entries) writeRankedMember(out, entry)
    return
  }
  out.pairs(count)
  for (const entry of entries) {
    out.pair()
    writeRankedPair(out, entry)
  }
}

/** The key in the first tree of the member of a rank entry. */
function memberKeyOf({ bytes, keyStart, keyEnd }: Entry): Uint8Array {
  return memberKey(bytes.subarray(keyStart + SCORE_BYTES, keyEnd))
}

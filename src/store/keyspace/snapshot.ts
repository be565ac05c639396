import { type ChunkReader, ChunkWriter } from '../../core/base/chunks.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { MAX_KEY_BYTES } from '../encoding/commands.ts'
import { CollectionReader, PIECE, writeTrees } from './collection-snapshot.ts'
import {
  HAS_EXPIRY,
  HAS_HASH_KEY,
  HAS_STAMP,
  IS_COLLECTION,
  treesOf,
  writeEntry,
  writeHeader,
} from './incremental-snapshot.ts'
import type { Keyspace } from './keyspace.ts'

/** Entries that are read in one step: a fraction of a millisecond, unless they are large. */
const ENTRIES_PER_STEP = 256

/**
 * Writes all entries in the format of incremental-snapshot.ts, sorted by key, so that equal keyspaces give equal bytes.
 */
export function* writeKeyspace(keyspace: Keyspace): Iterable<Uint8Array> {
  const out = new ChunkWriter()
  writeHeader(keyspace, out)
  for (const entry of keyspace.sorted()) {
    const trees = treesOf(keyspace, entry)
    if (trees !== null) for (const _ of writeTrees(trees, out)) if (out.full) yield out.take()
    writeEntry(keyspace.records, entry, out)
    if (out.full) yield out.take()
  }
  if (out.length > 0) yield out.take()
}

/**
 * Reads the output of {@link writeKeyspace} or of an incremental snapshot into an empty keyspace. Each step does a
 * small amount of work. Throws an `EpaxosError` with code `corrupt`.
 */
export function* readKeyspace(keyspace: Keyspace, source: ChunkReader): Iterable<void> {
  let count = source.u32()
  if (count === HAS_HASH_KEY) {
    const [keyLo, keyHi] = [source.u32(), source.u32()]
    if ((keyLo ^ keyHi) !== (source.u32() | 0)) throw corrupt('invalid hash key')
    keyspace.setKey(keyLo, keyHi)
    count = source.u32()
  }
  const lo = source.u32() | 0
  const hi = source.u32() | 0
  const collections = new CollectionReader()
  for (let left = count; left > 0; left--) {
    let word = source.u32()
    for (; word === PIECE; word = source.u32()) {
      if (!collections.readPiece(source)) throw corrupt('invalid entries of a collection')
      yield
    }
    const hasExpiry = word >= HAS_EXPIRY
    const hasStamp = hasExpiry && word % HAS_EXPIRY >= HAS_STAMP
    const isCollection = (word & IS_COLLECTION) !== 0
    const keyLength = word & (IS_COLLECTION - 1)
    if (keyLength === 0 || keyLength > MAX_KEY_BYTES) throw corrupt('invalid key length')
    const valueLength = source.u32()
    const expiresAt = hasExpiry ? source.u64() : 0
    const stampMs = hasStamp ? source.u64() : 0
    keyspace.stamps.untrackedMs = Math.max(keyspace.stamps.untrackedMs, stampMs)
    const entry = source.view(keyLength + valueLength)
    if (isCollection) {
      const value = collections.recordOf(keyspace.collections, entry, keyLength, entry.length)
      if (value === null) throw corrupt('invalid collection')
      keyspace.put(entry, 0, keyLength, value.bytes, value.start, value.end, expiresAt, stampMs, true)
    } else keyspace.put(entry, 0, keyLength, entry, keyLength, entry.length, expiresAt, stampMs)
    if (left % ENTRIES_PER_STEP === 0) yield
  }
  const { totals } = keyspace
  if (totals.count !== count || totals.lo !== lo || totals.hi !== hi) throw corrupt('entry count or hash mismatch')
}

function corrupt(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, `corrupt key-value snapshot: ${what}`)
}

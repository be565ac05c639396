import type { IncrementalSnapshot } from '../../consensus/execution/machine.ts'
import { ChunkReader } from '../../core/base/chunks.ts'
import { readKeyspace, writeKeyspace } from '../keyspace/snapshot.ts'
import type { ScriptTexts } from '../scripting/script-texts.ts'
import type { StoreState } from './state.ts'

/** This marker precedes the scripts in a snapshot, at the position of the user count. */
const HAS_MORE = 0xffff_ffff
const MORE = new Uint8Array(4).fill(0xff)

/** This marker precedes the reserved keys in a snapshot. That section is optional, and follows the other keys. */
const HAS_RESERVED = 0xffff_fffe
const RESERVED = Uint8Array.of(0xfe, 0xff, 0xff, 0xff)

/** Writes a snapshot: the keys, the reserved keys, the users and the scripts. */
export function* writeState({ keyspace, reserved, users, texts }: StoreState): Iterable<Uint8Array> {
  yield* writeKeyspace(keyspace)
  if (reserved.size > 0) yield* joined([RESERVED], writeKeyspace(reserved))
  yield* users.snapshot()
  yield* writeTexts(texts)
}

/** Like {@link writeState}, but the state may change while the chunks are read. */
export function captureState({ keyspace, reserved, users, texts }: StoreState): IncrementalSnapshot {
  const keys = keyspace.capture()
  const reservedKeys = reserved.size === 0 ? null : reserved.capture()
  if (reservedKeys === null && users.size === 0 && texts.size === 0) return keys
  const reservedChunks = reservedKeys === null ? [] : joined([RESERVED], reservedKeys.chunks)
  return {
    chunks: joined(keys.chunks, reservedChunks, users.snapshot(), writeTexts(texts)),
    get waitingBytes() {
      return keys.waitingBytes + (reservedKeys?.waitingBytes ?? 0)
    },
    release: () => {
      keys.release()
      reservedKeys?.release()
    },
  }
}

/** The snapshot section after the users; empty if there are no scripts. */
function writeTexts(texts: ScriptTexts): Iterable<Uint8Array> {
  return texts.size === 0 ? [] : joined([MORE], texts.snapshot())
}

/** Reads a snapshot. The sections for reserved keys, users and scripts are absent if they are empty. */
export function* readState(
  { keyspace, reserved, users, texts }: StoreState,
  chunks: Iterable<Uint8Array>,
): Iterable<void> {
  const source = new ChunkReader(chunks)
  yield* readKeyspace(keyspace, source)
  let count = source.hasEnded ? 0 : source.u32()
  if (count === HAS_RESERVED) {
    yield* readKeyspace(reserved, source)
    count = source.hasEnded ? 0 : source.u32()
  }
  if (count !== 0 && count !== HAS_MORE) {
    users.read(source, count)
    count = source.hasEnded ? 0 : source.u32()
  }
  if (count === HAS_MORE) texts.read(source)
  source.end()
}

function* joined(...parts: readonly Iterable<Uint8Array>[]): Iterable<Uint8Array> {
  for (const part of parts) yield* part
}

import type { IncrementalSnapshot } from '../../consensus/execution/machine.ts'
import { ChunkReader, ChunkWriter } from '../../core/base/chunks.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { readKeyspace, writeKeyspace } from '../keyspace/snapshot.ts'
import type { ScriptTexts } from '../scripting/script-texts.ts'
import type { StoreState } from './state.ts'

/** This marker precedes the scripts in a snapshot, at the position of the user count. */
const HAS_MORE = 0xffff_ffff
const MORE = new Uint8Array(4).fill(0xff)

/** This marker precedes the reserved keys in a snapshot. That section is optional, and follows the other keys. */
const HAS_RESERVED = 0xffff_fffe
const RESERVED = Uint8Array.of(0xfe, 0xff, 0xff, 0xff)

/** Likewise for the timers, which follow the reserved keys. */
const HAS_TIMERS = 0xffff_fffd
const TIMERS = Uint8Array.of(0xfd, 0xff, 0xff, 0xff)

/** Likewise for the state of `TtlStamps`, which follows the timers. */
const HAS_STAMPS = 0xffff_fffc

function writeStamps({ stamps }: Keyspace): Uint8Array[] {
  const { era, pastMs, latestMs } = stamps.state
  const out = new ChunkWriter()
  out.u32(HAS_STAMPS)
  for (const value of [era, pastMs, latestMs]) out.u64(value)
  return era + latestMs === 0 ? [] : [out.take()]
}

/** The optional keyspaces that are not empty, each with its marker. */
function othersOf({ reserved, timers }: StoreState): (readonly [marker: Uint8Array, keyspace: Keyspace])[] {
  return [[RESERVED, reserved] as const, [TIMERS, timers] as const].filter(([, { size }]) => size > 0)
}

/** Writes a snapshot: the keys, the reserved keys, the timers, the stamps, the users and the scripts. */
export function* writeState(state: StoreState): Iterable<Uint8Array> {
  yield* writeKeyspace(state.keyspace)
  for (const [marker, keyspace] of othersOf(state)) yield* joined([marker], writeKeyspace(keyspace))
  yield* joined(writeStamps(state.keyspace), state.users.snapshot())
  yield* writeTexts(state.texts)
}

/** Like {@link writeState}, but the state may change while the chunks are read. */
export function captureState(state: StoreState): IncrementalSnapshot {
  const { keyspace, users, texts } = state
  const keys = keyspace.capture()
  const others = othersOf(state).map(([marker, other]) => [marker, other.capture()] as const)
  const otherChunks = others.flatMap(([marker, { chunks }]) => [[marker], chunks])
  const captures = [keys, ...others.map(([, capture]) => capture)]
  return {
    chunks: joined(keys.chunks, ...otherChunks, writeStamps(keyspace), users.snapshot(), writeTexts(texts)),
    get waitingBytes() {
      return captures.reduce((sum, { waitingBytes }) => sum + waitingBytes, 0)
    },
    release: () => {
      for (const capture of captures) capture.release()
    },
  }
}

/** The snapshot section after the users; empty if there are no scripts. */
function writeTexts(texts: ScriptTexts): Iterable<Uint8Array> {
  return texts.size === 0 ? [] : joined([MORE], texts.snapshot())
}

/** Reads a snapshot. Each section after the keys is absent if it is empty. */
export function* readState(
  { keyspace, reserved, timers, users, texts }: StoreState,
  chunks: Iterable<Uint8Array>,
): Iterable<void> {
  const source = new ChunkReader(chunks)
  yield* readKeyspace(keyspace, source)
  let count = source.hasEnded ? 0 : source.u32()
  if (count === HAS_RESERVED) {
    yield* readKeyspace(reserved, source)
    count = source.hasEnded ? 0 : source.u32()
  }
  if (count === HAS_TIMERS) {
    yield* readKeyspace(timers, source)
    count = source.hasEnded ? 0 : source.u32()
  }
  if (count === HAS_STAMPS) {
    keyspace.stamps.state = { era: source.u64(), pastMs: source.u64(), latestMs: source.u64() }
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

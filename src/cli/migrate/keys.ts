import { MAX_VALUE_BYTES } from '../../store/encoding/commands.ts'
import { cut, quotedText } from '../base/output.ts'
import { type Ask, type Line, ReplyError, refusalOf } from './connection.ts'
import { READERS, STRING_PIECE_BYTES } from './contents.ts'
import { MAX_COUNT, type Pieces, sizeOf } from './pieces.ts'
import { MAX_BYTES, type Task, Window } from './window.ts'

/** The assumed size of a key that has not been measured. */
const UNKNOWN_BYTES = MAX_BYTES / 16

/** The assumed size of a collection of up to {@link FEW_ELEMENTS} elements, while it is read to measure it. */
const PROBE_BYTES = UNKNOWN_BYTES / 4
const FEW_ELEMENTS = 25

/** The memory of an element in this program, however compactly a server stores it. */
const ELEMENT_BYTES = 128

/** Longer names are shortened in messages. */
const MAX_SHOWN = 200

/** Yields the keys of the selected database in batches, until `signal` is aborted. `options` are those of `SCAN`. */
export async function* scanKeys(ask: Ask, signal: AbortSignal, options: Line): AsyncGenerator<Buffer[]> {
  let cursor = '0'
  while (!signal.aborted) {
    const [next, keys] = (await ask(['SCAN', cursor, ...options])) as [Buffer, Buffer[]]
    yield keys
    cursor = String(next)
    if (cursor === '0') return
  }
}

/** What a server has reported about a key. The key may have changed since. */
export interface Stat {
  /** The reply of `TYPE`; undefined if the server has refused it. */
  readonly type: string | undefined
  /** Whether it is a string that is read in one piece. Its size is then its length. */
  readonly isShort: boolean
  readonly bytes: number
}

/** @param probes receives a task that corrects the size, if the server does not report that of a collection */
async function statOf(ask: Ask, key: Buffer, probes: Task[]): Promise<Stat> {
  let type: string | undefined
  try {
    type = String(await ask(['TYPE', key]))
    const reader = READERS.get(type)
    if (reader === undefined) return { type, isShort: false, bytes: 0 }
    const length = (await ask([reader.lengthCommand, key])) as number
    if (type === 'string' && length <= MAX_VALUE_BYTES) return { type, isShort: true, bytes: length }
    // The pieces of a sparse string contain its zeros. Elements alone never leave room for fewer than 100 keys.
    const minBytes = type === 'string' ? STRING_PIECE_BYTES : Math.min(length * ELEMENT_BYTES, MAX_BYTES / 100)
    const usage = await ask(['MEMORY', 'USAGE', key]).catch(refusalOf)
    if (!(usage instanceof ReplyError)) return { type, isShort: false, bytes: Math.max(minBytes, Number(usage)) }
    // Neither its length nor the keys before it bound the size of a collection, so only reading it can tell.
    const stat = { type, isShort: false, bytes: Math.max(minBytes, UNKNOWN_BYTES) }
    const run = async () => {
      stat.bytes = Math.max(minBytes, await sizeOfStart(reader.read(ask, key)))
    }
    if (length <= MAX_COUNT) probes.push({ bytes: length <= FEW_ELEMENTS ? PROBE_BYTES : UNKNOWN_BYTES, run })
    return stat
  } catch (error) {
    refusalOf(error)
    return { type, isShort: false, bytes: UNKNOWN_BYTES }
  }
}

/** Reads and drops pieces until they end or reach {@link UNKNOWN_BYTES}, and resolves with their size. */
async function sizeOfStart(pieces: Pieces): Promise<number> {
  let bytes = 0
  try {
    for await (const items of pieces) {
      for (const { args } of items) bytes += sizeOf(args)
      if (bytes >= UNKNOWN_BYTES) break
    }
    return bytes
  } catch (error) {
    refusalOf(error)
    return UNKNOWN_BYTES
  }
}

/**
 * Calls `handle` for each wanted key of the first server, with its stat at each of the servers, concurrently within
 * the window. Resolves when all calls have ended, and rejects if one rejects.
 */
export async function forEachKey(
  servers: readonly [Ask, ...Ask[]],
  window: Window,
  isWanted: (key: Buffer) => boolean,
  handle: (key: Buffer, ...stats: [Stat, ...Stat[]]) => Promise<void>,
): Promise<void> {
  const probes: Task[] = []
  const probing = new Window(window.signal, false)
  const measure = async (key: Buffer) => {
    const stats = (await Promise.all(servers.map((ask) => statOf(ask, key, probes)))) as [Stat, ...Stat[]]
    return { key, stats }
  }
  const taskOf = ({ key, stats }: Awaited<ReturnType<typeof measure>>) => {
    return { bytes: key.length + Math.max(...stats.map(({ bytes }) => bytes)), run: () => handle(key, ...stats) }
  }
  for await (const keys of scanKeys(servers[0], window.signal, window.scanOptions)) {
    const measured = await Promise.all(keys.filter(isWanted).map(measure))
    await probing.add(probes.splice(0))
    await probing.drain()
    await window.add(measured.map(taskOf))
  }
  await window.drain()
}

/** Names a key in a message. */
export function keyText(database: number, key: Buffer): string {
  return `database ${database}: ${quotedText(cut(String(key), MAX_SHOWN))}`
}

import { cut } from '../base/output.ts'
import { type Ask, type Line, ReplyError, refusalOf } from './connection.ts'

const BATCH = ['COUNT', '100']

/** The total size of the keys that are read at once. Many large replies in one pipeline would time out. */
const CONCURRENT_BYTES = 2 << 20
/** The assumed size of a key if a server refuses `MEMORY USAGE`. */
const UNKNOWN_BYTES = CONCURRENT_BYTES / 16

/** Longer names are shortened in messages. */
const MAX_SHOWN = 200

/** Yields the keys of the selected database in batches, until `signal` is aborted. `options` are those of `SCAN`. */
export async function* scanKeys(ask: Ask, signal: AbortSignal, options: Line = BATCH): AsyncGenerator<Buffer[]> {
  let cursor = '0'
  while (!signal.aborted) {
    const [next, keys] = (await ask(['SCAN', cursor, ...options])) as [Buffer, Buffer[]]
    yield keys
    cursor = String(next)
    if (cursor === '0') return
  }
}

/**
 * Like {@link scanKeys} at the first server, but a batch is one key, or is small enough on all of the servers for its
 * keys to be read concurrently. It omits the keys that are not wanted.
 */
export async function* scanBySize(
  servers: readonly [Ask, ...Ask[]],
  signal: AbortSignal,
  isWanted: (key: Buffer) => boolean = () => true,
): AsyncGenerator<Buffer[]> {
  const sizeAt = async (ask: Ask, key: Buffer) => {
    const reply = await ask(['MEMORY', 'USAGE', key]).catch(refusalOf)
    return reply instanceof ReplyError ? UNKNOWN_BYTES : Number(reply)
  }
  const maxSizeOf = async (key: Buffer) => Math.max(...(await Promise.all(servers.map((ask) => sizeAt(ask, key)))))
  for await (const scanned of scanKeys(servers[0], signal)) {
    const keys = scanned.filter(isWanted)
    const sizes = await Promise.all(keys.map(maxSizeOf))
    for (let start = 0, end = 1; start < keys.length && !signal.aborted; start = end++) {
      let total = sizes[start] as number
      for (; end < keys.length; end++) {
        total += sizes[end] as number
        if (total > CONCURRENT_BYTES) break
      }
      yield keys.slice(start, end)
    }
  }
}

/** Names a key in a message. */
export function keyText(database: number, key: Buffer): string {
  return `database ${database}: ${JSON.stringify(cut(String(key), MAX_SHOWN))}`
}

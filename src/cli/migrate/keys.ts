import { cut } from '../output.ts'
import type { Ask, Line } from './connection.ts'

/** The keys of a batch are handled concurrently. */
const BATCH = ['COUNT', '100']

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

/** Names a key in a message. */
export function keyText(database: number, key: Buffer): string {
  return `database ${database}: ${JSON.stringify(cut(String(key), MAX_SHOWN))}`
}

import type { Replica } from '../../../src/embedded/replica.ts'
import { readResult, readStat } from '../../../src/store/encoding/command-results.ts'
import { type Bytes, statCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'

/** Runs a Redis command that has one key. */
export async function runOnKey(replica: Replica, name: string, key: string, ...args: Bytes[]): Promise<void> {
  await replica.propose(dataCommand(name, [key], args))
}

/** The expiry time of a key in ms since 1970. Rejects if it has none. */
export async function expiryTimeOf(replica: Replica, key: string): Promise<number> {
  const expiresAt = readStat(readResult(await replica.propose(statCommand(key))))?.expiresAt
  if (typeof expiresAt !== 'number') throw new Error(`the key ${key} has no TTL`)
  return expiresAt
}

/** Creates one collection of each type, whose key is the name of the type. Element `i` contains the text `item-i`. */
export async function createSamples(replica: Replica, length: number): Promise<string[]> {
  const items = Array.from({ length }, (_, i) => `item-${i}`)
  await runOnKey(replica, 'rpush', 'list', ...items)
  await runOnKey(replica, 'hset', 'hash', ...items.flatMap((item, i) => [`field-${i}`, item]))
  await runOnKey(replica, 'sadd', 'set', ...items)
  await runOnKey(replica, 'zadd', 'zset', ...items.flatMap((item, i) => [String(i / 2), item]))
  for (const [i, item] of items.entries()) {
    await runOnKey(replica, 'xadd', 'stream', `1700000000000-${i}`, 'name', item, 'state', 'new')
  }
  return items
}

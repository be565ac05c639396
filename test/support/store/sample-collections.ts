import type { Replica } from '../../../src/embedded/replica.ts'
import type { Bytes } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'

/** Runs a Redis command that has one key. */
export async function runOnKey(replica: Replica, name: string, key: string, ...args: Bytes[]): Promise<void> {
  await replica.propose(dataCommand(name, [key], args))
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

import type { Mutant } from '../mutant.ts'

const TIMES = 'store/keyspace/key-times.ts'
const BOOKKEEPING = 'store/key-value/bookkeeping.ts'

function mutant(name: string, file: string, from: string, to: string): Mutant {
  const detector = { by: 'test', file: 'server/redis/commands/time-order.slow.test.ts' } as const
  return { name: `times of keys: ${name}`, patches: [{ file, from, to }], detector }
}

/** Defects that let the time go back, stand still, or take ever more memory. */
export const KEY_TIMES: readonly Mutant[] = [
  mutant('a namespace ignores its keys', TIMES, 'isWritten ? (this.#read.get(name) ?? 0) : 0', '0'),
  mutant('the floor is ignored', TIMES, 'let afterUs = this.#floorUs', 'let afterUs = 0'),
  mutant('a checkpoint omits them', BOOKKEEPING, 'times.latestUs === 0 ? null : times.snapshot()', 'null'),
  mutant('they are never folded', BOOKKEEPING, 'times.size < MIN_TIMES', 'true'),
  mutant('they outlast a step of the clocks', BOOKKEEPING, 'times.fold(maxUs)', 'times.fold()'),
  mutant('a connection does not order its scripts', 'server/redis/commands/scripts.ts', ', ...order]', ']'),
]

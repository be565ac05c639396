import type { Mutant } from '../mutant.ts'

const TIMES = 'store/keyspace/key-times.ts'
const BOOKKEEPING = 'store/key-value/bookkeeping.ts'
const CHECK = 'consensus/execution/expiry-check.ts'
const EXPIRIES = 'consensus/node/clients/time/expiries.ts'

function mutant(name: string, file: string, from: string, to: string, test = 'time-order'): Mutant {
  const detector = { by: 'test', file: `server/redis/commands/${test}.slow.test.ts` } as const
  return { name: `times of keys: ${name}`, patches: [{ file, from, to }], detector }
}

/** Defects that let the time go back, stand still, or take ever more memory. */
export const KEY_TIMES: readonly Mutant[] = [
  mutant('a namespace ignores its keys', TIMES, ', this.#read.get(name) ?? 0)', ')'),
  mutant('the floor is ignored', TIMES, 'let us = this.#floorUs', 'let us = 0'),
  mutant('a checkpoint omits them', BOOKKEEPING, 'times.latestUs + expired.latestUs === 0', 'times.latestUs >= 0'),
  mutant('they are never folded', BOOKKEEPING, 'times.size < MIN_TIMES', 'true'),
  mutant('they outlast a step of the clocks', BOOKKEEPING, 'times.fold(maxUs)', 'times.fold()'),
  mutant('a connection does not order its scripts', 'server/redis/commands/scripts.ts', ', ...order]', ']'),
  mutant('expiries are never forgotten', BOOKKEEPING, 'expired.forget(expiredUs)', '', 'expiry'),
  mutant('a checkpoint omits expiries', BOOKKEEPING, 'expired.replaceWith(newExpired)', '', 'expiry'),
  mutant('an expiry overtakes no group', CHECK, 'leadMs > 0 &&', 'leadMs < 0 &&', 'expiry'),
  mutant('a resent group counts as new', CHECK, 'isRepeated ? 0 : passedMs', 'passedMs', 'expiry'),
  mutant('an expiry outlasts a step of the clocks', EXPIRIES, '.expiredUntilMs <= passedMs', ' !== null', 'expiry'),
]

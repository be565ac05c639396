import type { Mutant } from '../mutant.ts'

const TIMES = 'store/keyspace/key-times.ts'
const BOOKKEEPING = 'store/key-value/bookkeeping.ts'
const STAMPS = 'store/keyspace/ttl-stamps.ts'
const HOLD = 'consensus/node/clients/time/time-hold.ts'
const CHECK = 'consensus/execution/expiry-check.ts'
const EXPIRIES = 'consensus/node/clients/time/expiries.ts'

const TIME_TEST = 'server/redis/commands/time-order.slow.test.ts'
const EXPIRY_TEST = 'server/redis/commands/expiry.slow.test.ts'
const STAMP_TEST = 'server/redis/commands/clocks-set-back.slow.test.ts'
const ORDER_TEST = 'consensus/execution/expiry-check.slow.test.ts'

function mutant(name: string, file: string, from: string, to: string, test = TIME_TEST): Mutant {
  return { name: `times of keys: ${name}`, patches: [{ file, from, to }], detector: { by: 'test', file: test } }
}

/** Defects that let the time go back, stand still, or take ever more memory. */
export const KEY_TIMES: readonly Mutant[] = [
  mutant('a namespace ignores its keys', TIMES, 'if (at < 2 * writes) us', 'if (false) us'),
  mutant('the floor is ignored', TIMES, 'let us = this.#floorUs', 'let us = 0'),
  mutant('a checkpoint omits them', BOOKKEEPING, 'times.latestUs + expired.latestUs === 0', 'times.latestUs >= 0'),
  mutant('they are never folded', BOOKKEEPING, 'times.size < MIN_TIMES', 'true'),
  mutant('they outlast a step of the clocks', BOOKKEEPING, 'times.fold(maxUs)', 'times.fold()'),
  mutant('a connection does not order its scripts', 'server/redis/commands/scripts.ts', ', order]', ']'),
  mutant('expiries are never forgotten', BOOKKEEPING, 'expired.forget(expiredUs)', 'void 0', EXPIRY_TEST),
  mutant('a checkpoint omits expiries', BOOKKEEPING, 'expired.replaceWith(newExpired)', '', EXPIRY_TEST),
  mutant('an expiry overtakes no group', CHECK, 'leadMs > 0 &&', 'leadMs < 0 &&', EXPIRY_TEST),
  mutant('a resent group counts as new', CHECK, 'isRepeated ? 0 : passedMs', 'passedMs', EXPIRY_TEST),
  mutant('an expiry outlasts a step of the clocks', EXPIRIES, '.expiredUntilMs <= passedMs', ' !== null', EXPIRY_TEST),
  mutant('a check is not ordered with a fold', CHECK, 'if (leadMs > 0) keys', 'if (leadMs < 0) keys', ORDER_TEST),
  mutant('a check expires keys that it only reads', CHECK, 'if (!expires) return', 'return', ORDER_TEST),
  mutant('a resend can fail its check', EXPIRIES, '= isBlind || ', '= ', EXPIRY_TEST),
  mutant('a distant read is resent', EXPIRIES, 'farthestMs > FAR_MS &&', 'farthestMs < 0 &&', EXPIRY_TEST),
  mutant('a fold keeps the expiries that are ahead', BOOKKEEPING, 'expired.fold(maxUs)', 'expired.fold()', EXPIRY_TEST),
  mutant('a late command lowers new stamps', STAMPS, 'seen !== era || ', '', STAMP_TEST),
  mutant('a stamp falls below a renewal', STAMPS, 'Math.max(nowMs, latestMs)', 'nowMs', STAMP_TEST),
  mutant('no request waits for the stamps', HOLD, 'return asksForTime(group, machine)', 'return false', STAMP_TEST),
  mutant(
    'a fold does not commute with an expiry',
    TIMES,
    'this.#raiseFloor(untilUs)',
    'this.#raiseFloor(Math.max(untilUs, this.latestUs))',
    ORDER_TEST,
  ),
  mutant(
    'a reader sees other readers',
    TIMES,
    'us = Math.max(us, this.#written.get(name) ?? 0)',
    'us = Math.max(us, (at < 2 * writes ? this.#written : this.#read).get(name) ?? 0)',
    ORDER_TEST,
  ),
]

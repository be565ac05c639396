import { agreedTime } from '../../../../src/store/json/context.ts'
import type { Tx, View } from '../../../../src/store/json/types.ts'

/** The counters of a tag. A timer is `set`, and then `fired`, `cancelled`, or `doomed` to throw. */
export const TIMER_COUNTS = ['set', 'fired', 'cancelled', 'doomed', 'early', 'repeated'] as const

const keys = (tag: string) => [tag]

function count(tx: Tx, tag: string, name: (typeof TIMER_COUNTS)[number]): number {
  return tx.redis('incr', `${tag}${name}`)
}

/** Transactions that declare only a tag. The set `open` has the timers that have yet to fire. */
export const TIMER_COMMANDS = {
  setTimer: {
    keys,
    update(tx: Tx, tag: string, id: string, inMs: number, isDoomed: boolean) {
      const atMs = agreedTime() + inMs
      tx.schedule(`${tag}${id}`, atMs, 'fireTimer', tag, id, atMs, isDoomed)
      if (isDoomed) count(tx, tag, 'doomed')
      else tx.redis('sadd', `${tag}open`, id)
      // Replicas that disagree on whether this key has expired diverge.
      tx.put(`${tag}brief`, (tx.get(`${tag}brief`) ?? 0) + 1, { ttlMs: 40 })
      return count(tx, tag, 'set')
    },
  },
  fireTimer: {
    keys,
    update(tx: Tx, tag: string, id: string, atMs: number, isDoomed: boolean) {
      count(tx, tag, 'fired')
      if (isDoomed) throw new Error('doomed')
      if (agreedTime() < atMs) count(tx, tag, 'early')
      if (tx.redis('srem', `${tag}open`, id) === 0) count(tx, tag, 'repeated')
      tx.append(`${tag}feed`, [id, tx.get(`${tag}brief`) ?? 0])
    },
  },
  cancelTimer: {
    keys,
    update: (tx: Tx, tag: string, id: string) =>
      tx.cancel(`${tag}${id}`) ? tx.redis('srem', `${tag}open`, id) * count(tx, tag, 'cancelled') : 0,
  },
  lostTimers: {
    keys,
    view(tx: View, tag: string) {
      const [set, ...ended] = TIMER_COUNTS.map((name): number => tx.get(`${tag}${name}`) ?? 0)
      tx.get(`${tag}brief`)
      return ended.reduce((left, one) => left - one, (set as number) - tx.redis('scard', `${tag}open`))
    },
  },
}

import { agreedTime } from '../../../src/store/json/context.ts'
import type { Tx } from '../../../src/store/json/types.ts'

export const FEED = 'feed'

/** The JSON commands of the soak's replicas: a call sets a timer, which appends its number to a bounded feed. */
export const COMMANDS = {
  remind: {
    keys: (n: number) => [`timer/${n}`, FEED],
    update: (tx: Tx, n: number) => void tx.schedule(`timer/${n}`, agreedTime() + 100, 'ring', n),
  },
  ring: {
    keys: () => [FEED],
    update(tx: Tx, n: number): void {
      tx.append(FEED, n)
      tx.redis('xtrim', FEED, 'MAXLEN', 100)
    },
  },
}

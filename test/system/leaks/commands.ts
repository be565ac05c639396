import type { Tx } from '../../../src/index.ts'

const keys = () => ['{t}']

/** The JSON commands of the replicas in the check for leaks. */
export const COMMANDS = {
  /** Sets three timers with a prefix: one runs, one fails, and one is not due. */
  schedule: {
    keys,
    update(tx: Tx, prefix: string) {
      tx.schedule(`${prefix}runs`, 1, 'check', true)
      tx.schedule(`${prefix}fails`, 1, 'check', false)
      tx.schedule(`${prefix}waits`, 2 ** 46, 'check', true)
    },
  },
  check: {
    keys,
    update(_: Tx, isValid: boolean) {
      if (!isValid) throw new Error('invalid')
    },
  },
  append: { keys: (feed: string) => [feed], update: (tx: Tx, feed: string) => tx.append(feed, 'event') },
}

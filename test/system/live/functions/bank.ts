import { agreedTime, jsonMachine } from '../../../../src/index.ts'

interface Account {
  readonly cents: number
  readonly entries: readonly object[]
}

/** Functions that depend on as much of JavaScript as functions may. */
const first = {
  open: {
    keys: (name: string) => [name],
    run: ([account]: [Account?], _name: string, cents: number) => ({ values: [account ?? { entries: [], cents }] }),
  },
  move: {
    keys: (from: string, to: string) => [from, to],
    run: ([from, to]: [Account, Account], _from: string, _to: string, cents: number, about: object) => {
      if (from.cents < cents) throw new Error('not enough money')
      const entry = { ...about, share: cents / from.cents, atMs: agreedTime(), note: `${cents / 100} €` }
      const noted = (account: Account, change: number) => ({
        entries: [entry, ...account.entries.slice(0, 5)].sort((a, b) => Object.keys(a).length - Object.keys(b).length),
        cents: account.cents + change,
      })
      return { values: [noted(from, -cents), noted(to, cents)], result: from.cents - cents }
    },
  },
  /** The error message, and its length, differ between Node versions. */
  fail: {
    keys: (name: string) => [name],
    run: (): object => {
      const { node } = process.versions
      throw new Error(`Node.js v${node} has no such account${'!'.repeat(Number.parseInt(node, 10))}`)
    },
  },
  cents: { keys: (name: string) => [name], read: ([account]: [Account]) => account.cents },
}

const close = {
  since: 1,
  keys: (name: string, heir: string) => [name, heir],
  run: ([account, heir]: [Account, Account]) => ({
    values: [undefined, { ...heir, cents: heir.cents + account.cents }],
    result: account.cents,
  }),
}

/** Two releases of a bank. */
export const RELEASES = [jsonMachine(first), jsonMachine({ ...first, close })] as const

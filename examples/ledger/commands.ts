// The commands of the ledger. Each runs atomically, on every replica. Amounts are integers, such as cents.
//
// All keys of an account have its name as their {tag}. So a command declares the account, and reaches the others.
import { agreedTime, jsonMachine, type Tx, type View } from 'epaxos'

export interface Account {
  readonly available: number
  /** The sum of its open holds. */
  readonly held: number
}

export interface Hold {
  readonly amount: number
  readonly untilMs: number
}

/** `id` is the idempotency key of the request. A payment moves money from `account` to `to`. */
export type LedgerEvent = { readonly account: string; readonly amount: number } & (
  | { readonly type: 'opened' }
  | { readonly type: 'held' | 'released'; readonly id: string }
  | { readonly type: 'transferred' | 'captured'; readonly id: string; readonly to: string }
)

interface Data {
  [key: `account/${string}`]: Account
  [key: `hold/${string}`]: Hold
  /** A request that was applied, and the number of its event. */
  [key: `request/${string}`]: { readonly request: string; readonly seq: number }
  /** An index: the events of each account, in the order of their numbers. */
  [key: `statement/${string}`]: LedgerEvent
  /** The feed. It orders all writes; if consumers need no order between accounts, a feed per account is faster. */
  events: LedgerEvent[]
}

/** It also checks the command and the arguments of a timer. */
type TimerTx = Tx<Data, typeof commands>

/** For how long a repeated request is recognized. */
export const REQUEST_TTL_MS = 24 * 3600_000

const accountKey = (account: string) => `account/{${account}}` as const
const holdKey = (account: string, id: string) => `hold/{${account}}/${id}` as const
export const statementPrefix = (account: string) => `statement/{${account}}/` as const

/** A command that throws changes nothing, and its caller gets the `code`. */
function failure(code: string, message: string): Error {
  return Object.assign(new Error(message), { code })
}

// Arguments may come from any client, so types do not replace these checks.
function assertName(name: string): void {
  if (typeof name !== 'string' || !/^[\w.-]{1,64}$/.test(name))
    throw failure('invalid', 'a name or id must be 1 to 64 letters, digits, dots, hyphens or underscores')
}

function assertPositive(number: number): void {
  if (!Number.isSafeInteger(number) || number <= 0) throw failure('invalid', 'a number must be a positive integer')
}

function accountOf(tx: View<Data>, account: string): Account {
  const found = tx.get(accountKey(account))
  if (found === undefined) throw failure('no_account', `there is no account ${account}`)
  return found
}

/** Adds to both parts of an account. */
function book(tx: Tx<Data>, account: string, available: number, held: number): void {
  const before = accountOf(tx, account)
  const after = { available: before.available + available, held: before.held + held }
  if (after.available < 0) throw failure('insufficient_funds', `${account} has only ${before.available}`)
  if (!Number.isSafeInteger(after.available + after.held)) throw failure('invalid', `${account} would have too much`)
  tx.put(accountKey(account), after)
}

/** Appends an event to the feed and to the statements of its accounts, and returns its number. */
function record(tx: Tx<Data>, event: LedgerEvent): number {
  const seq = tx.append('events', event)
  for (const account of 'to' in event ? [event.account, event.to] : [event.account])
    tx.put(`${statementPrefix(account)}${String(seq).padStart(16, '0')}`, event)
  return seq
}

/** Runs `apply` unless the account has applied this request before. Either way, returns the number of its event. */
function once(tx: Tx<Data>, account: string, id: string, request: string, apply: () => number): number {
  assertName(id)
  const key = `request/{${account}}/${id}` as const
  const known = tx.get(key)
  if (known?.request === request) return known.seq
  if (known !== undefined) throw failure('id_reused', `another request of ${account} has the id ${id}`)
  const seq = apply()
  tx.put(key, { request, seq }, { ttlMs: REQUEST_TTL_MS })
  return seq
}

/** Removes a hold and its timer, and returns its amount. */
function endHold(tx: Tx<Data>, account: string, id: string): number {
  const hold = tx.get(holdKey(account, id))
  if (hold === undefined) throw failure('no_hold', `${account} has no open hold ${id}`)
  tx.delete(holdKey(account, id))
  tx.cancel(holdKey(account, id))
  return hold.amount
}

const oneAccount = (account: string) => [accountKey(account), 'events']
/** Keys must be distinct, so a payment to oneself is refused. */
const twoAccounts = (account: string, _id: string, to: string) => [accountKey(account), accountKey(to), 'events']

export const commands = {
  open: {
    keys: oneAccount,
    update(tx: Tx<Data>, account: string, amount: number) {
      assertName(account)
      assertPositive(amount)
      if (tx.get(accountKey(account)) !== undefined) throw failure('account_exists', `${account} is open already`)
      tx.put(accountKey(account), { available: amount, held: 0 })
      return record(tx, { type: 'opened', account, amount })
    },
  },

  transfer: {
    keys: twoAccounts,
    update: (tx: Tx<Data>, account: string, id: string, to: string, amount: number) =>
      once(tx, account, id, `transfer ${amount} to ${to}`, () => {
        assertPositive(amount)
        book(tx, account, -amount, 0)
        book(tx, to, amount, 0)
        return record(tx, { type: 'transferred', account, amount, id, to })
      }),
  },

  /** Sets money aside. Unless it is captured within `ms`, a timer releases it. */
  hold: {
    keys: oneAccount,
    update: (tx: TimerTx, account: string, id: string, amount: number, ms: number) =>
      once(tx, account, id, `hold ${amount} for ${ms}`, () => {
        assertPositive(amount)
        assertPositive(ms)
        // A hold can outlive the memory of its request.
        if (tx.get(holdKey(account, id)) !== undefined) throw failure('id_reused', `the hold ${id} is still open`)
        const untilMs = agreedTime() + ms
        book(tx, account, -amount, amount)
        tx.put(holdKey(account, id), { amount, untilMs })
        tx.schedule(holdKey(account, id), untilMs, 'release', account, id)
        return record(tx, { type: 'held', account, amount, id })
      }),
  },

  /** Pays the money of a hold. A second attempt fails with `no_hold`. */
  capture: {
    keys: twoAccounts,
    update(tx: Tx<Data>, account: string, id: string, to: string) {
      const amount = endHold(tx, account, id)
      book(tx, account, 0, -amount)
      book(tx, to, amount, 0)
      return record(tx, { type: 'captured', account, amount, id, to })
    },
  },

  /** Returns the money of a hold. Its timer calls this, and a client may do so earlier. */
  release: {
    keys: oneAccount,
    update(tx: Tx<Data>, account: string, id: string) {
      const amount = endHold(tx, account, id)
      book(tx, account, amount, -amount)
      return record(tx, { type: 'released', account, amount, id })
    },
  },

  /** Reads several accounts at one moment, so their sum is exact. */
  balances: {
    keys: (...accounts: string[]) => accounts.map(accountKey),
    view: (tx: View<Data>, ...accounts: string[]) => accounts.map((account) => accountOf(tx, account)),
  },
}

export const ledger = jsonMachine(commands)

// The commands of the shop. Each runs atomically, on every replica.
import { type Client, KeyValueStore, type Tx, type View } from 'epaxos'

export interface Order {
  readonly item: string
  readonly count: number
  /** The term of the leader that has delivered the message about this order; null until then. */
  readonly deliveredInTerm: number | null
}

export interface Message {
  readonly order: string
  readonly text: string
}

/** The name of the election, and the keys with its latest term and its leader. Commands can only read those keys. */
export const ELECTION = 'outbox'
const TERM = `leaders/${ELECTION}/token`
const LEADER = `leaders/${ELECTION}/holder`

export const OUTBOX = 'outbox/'

/** A command that throws changes nothing, and its caller gets the `code`. */
function failure(code: string, message: string): Error {
  return Object.assign(new Error(message), { code })
}

function assertLeader(tx: View, term: number): void {
  if (!tx.has(LEADER) || tx.get(TERM) !== term) throw failure('fenced', `term ${term} is not the current one`)
}

const commands = {
  restock: {
    keys: (item: string) => [`stock/${item}`],
    run: ([stock = 0]: [number?], _item: string, count: number) => ({ values: [stock + count], result: stock + count }),
  },

  /** Takes the stock, stores the order and queues its message: all or nothing. Repeating it changes nothing. */
  placeOrder: {
    keys: (id: string, item: string) => [`orders/${id}`, `stock/${item}`, `${OUTBOX}${id}`],
    run([known, stock = 0]: [Order?, number?], id: string, item: string, count: number) {
      if (known?.item === item && known.count === count) return { result: known }
      if (known !== undefined) throw failure('order_exists', `another order has the id ${id}`)
      if (stock < count) throw failure('out_of_stock', `the stock of ${item} is ${stock}`)
      const order: Order = { item, count, deliveredInTerm: null }
      const message: Message = { order: id, text: `ship ${count} of ${item}` }
      return { values: [order, stock - count, message], result: order }
    },
  },

  order: {
    keys: (id: string) => [`orders/${id}`],
    read: ([order]: [Order?]) => order,
  },

  /** Returns the message if it is still queued, but only to the current leader. */
  undelivered: {
    keys: (_term: number, id: string) => [TERM, LEADER, `${OUTBOX}${id}`],
    view(tx: View, term: number, id: string): Message | undefined {
      assertLeader(tx, term)
      return tx.get(`${OUTBOX}${id}`)
    },
  },

  /** Removes the message from the outbox. No election can come between the check of the term and the change. */
  markDelivered: {
    keys: (_term: number, id: string) => [TERM, LEADER, `orders/${id}`, `${OUTBOX}${id}`],
    update(tx: Tx, term: number, id: string): void {
      assertLeader(tx, term)
      if (tx.delete(`${OUTBOX}${id}`)) tx.put(`orders/${id}`, { ...tx.get(`orders/${id}`), deliveredInTerm: term })
    },
  },
}

export function createStore() {
  return new KeyValueStore({ commands })
}

export type Shop = Client<ReturnType<typeof createStore>>

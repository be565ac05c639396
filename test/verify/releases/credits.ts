/** An application for prepaid credits, and the edits that its second release might make. */
import { jsonMachine, machineVersion } from '../../../src/index.ts'
import type { TestCluster } from '../../../src/testing/index.ts'

export interface Order {
  readonly requests: number
  readonly plan?: { readonly discount: number }
  readonly isFree?: boolean
}

/** Returns the price of an order, or throws to refuse it. */
export type Pricing = (order: Order) => number

export interface Edit {
  readonly name: string
  readonly pricing: Pricing
  /** An order for which the edit makes a difference. */
  readonly order: Order
}

const plan = { discount: 1 }

/** An order that no edit affects. */
export const PLAIN: Order = { requests: 1, plan }

/** The first release. It throws a `TypeError` for an order without a plan. */
export const FIRST: Pricing = (order) => 10 * order.requests - (order.plan as typeof plan).discount

function refuse(): never {
  throw new Error('invalid order')
}

export const PRICE: Edit = {
  name: 'a new price',
  pricing: (order) => FIRST(order) + (order.requests > 1 ? 10 : 0),
  order: { requests: 2, plan },
}

export const ARGUMENT: Edit = {
  name: 'an optional argument',
  pricing: (order) => (order.isFree === true ? 0 : FIRST(order)),
  order: { ...PLAIN, isFree: true },
}

export const EDITS: readonly Edit[] = [
  PRICE,
  ARGUMENT,
  {
    name: 'a check of an argument',
    pricing: (order) => (order.requests < 0 ? refuse() : FIRST(order)),
    order: { requests: -1, plan },
  },
  { name: 'the fix of a TypeError', pricing: (order) => FIRST({ plan, ...order }), order: { requests: 1 } },
]

export function release(pricing: Pricing, version = 0) {
  const keys = (account: string) => [account]
  const charge = ([spent = 0]: [number?], _account: string, order: Order) => {
    const price = pricing(order)
    return { values: [spent + price], result: price }
  }
  const spent = ([value = 0]: [number?], _account: string) => value
  return jsonMachine({ charge: { keys, run: charge }, spent: { keys, read: spent } }, { version })
}

/** The release that makes an edit from version 1 on. */
export function declared({ pricing }: Pick<Edit, 'pricing'>) {
  return release((order) => (machineVersion() < 1 ? FIRST : pricing)(order), 1)
}

export type Cluster = TestCluster<ReturnType<ReturnType<typeof release>['create']>>

/** Resolves with the price on the receipt; 0 if the command refuses the order. */
export function charge(cluster: Cluster, id: number, order: Order, account = 'ada'): Promise<number> {
  return cluster
    .replica(id)
    .call('charge', account, order)
    .catch((error) => (error.code === 'command_failed' ? 0 : Promise.reject(error)))
}

/** What each replica says that an account has spent. */
export function spent(cluster: Cluster, account = 'ada'): Promise<number[]> {
  return Promise.all(cluster.replicas.map((replica) => replica.call('spent', account)))
}

/** Takes a checkpoint that holds every acknowledged call. */
export async function checkpoint(cluster: Cluster, id: number): Promise<void> {
  const backup = await cluster.replica(id).backup()
  backup.close()
}

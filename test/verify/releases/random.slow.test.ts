import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Random } from '../../../src/testing/base/random.ts'
import { testCluster } from '../../../src/testing/index.ts'
import { freshSeed } from '../../support/random.ts'
import { rejects } from '../../support/throws.ts'
import { rounds, volume } from '../../support/volumes.ts'
import {
  type Cluster,
  charge,
  checkpoint,
  declared,
  EDITS,
  FIRST,
  type Order,
  PLAIN,
  release,
  spent,
} from './credits.ts'

/** Each seed draws an edit, and a sequence of calls, restarts, checkpoints, crashes, rollouts and rollbacks. */
const test = suite('random releases')

const IDS = [0, 1, 2]
const ACCOUNTS = ['ada', 'bob']
const first = release(FIRST)

/** A cluster, and the receipts of its clients. */
class Books {
  readonly #totals = new Map(ACCOUNTS.map((account) => [account, 0]))
  /** The prices at which each order has been acknowledged. */
  readonly #prices = new Map<Order, Set<number>>()
  /** A replica that catches up from a checkpoint cannot tell whether its open calls were applied. */
  readonly #unknown: { readonly account: string; readonly order: Order }[] = []
  readonly #cluster: Cluster
  readonly #random: Random

  constructor(cluster: Cluster, random: Random) {
    this.#cluster = cluster
    this.#random = random
  }

  async charge(id: number, order: Order): Promise<number> {
    const account = this.#random.pick(ACCOUNTS)
    const price = await charge(this.#cluster, id, order, account).catch((error) =>
      /while this replica was lagging/.test(error.message) ? null : Promise.reject(error),
    )
    if (price === null) {
      volume('unknown outcomes during random releases', 1)
      this.#unknown.push({ account, order })
      return this.charge(id, order)
    }
    this.#prices.set(order, (this.#prices.get(order) ?? new Set<number>()).add(price))
    this.#totals.set(account, (this.#totals.get(account) as number) + price)
    volume('calls during random releases', 1)
    return price
  }

  /** Runs an operation on one replica, while the others take these orders. */
  async during(id: number, orders: readonly Order[], operation: () => Promise<unknown>): Promise<void> {
    const client = async (at: number) => {
      for (let left = this.#random.below(12); left > 0; left--) await this.charge(at, this.#random.pick(orders))
    }
    await Promise.all([...IDS.filter((other) => other !== id).map(client), operation()])
  }

  async audit(): Promise<void> {
    for (const [account, total] of this.#totals) {
      let totals = [total]
      for (const { order } of this.#unknown.filter((call) => call.account === account))
        totals = [0, ...(this.#prices.get(order) ?? [])].flatMap((price) => totals.map((sum) => sum + price))
      const actual = await spent(this.#cluster, account)
      const expected = totals.find((sum) => sum === actual[0]) ?? total
      assert.equal(actual, [expected, expected, expected])
    }
  }
}

async function powerLoss(cluster: Cluster, random: Random): Promise<void> {
  const from = random.below(3)
  for (const id of IDS) await cluster.crash(id)
  for (const id of IDS) await cluster.restart((from + id) % 3)
}

async function declaredChange(cluster: Cluster, books: Books, random: Random): Promise<void> {
  const edit = random.pick(EDITS)
  const [next, orders] = [declared(edit), [PLAIN, edit.order]]
  const disturb = async (steps: number, releases: readonly (typeof next)[]) => {
    for (let step = 0; step < steps; step++) {
      const id = random.below(3)
      const deploy = () => cluster.deploy(random.pick(releases), [id])
      const operations = [
        deploy,
        () => cluster.crash(id).then(deploy),
        () =>
          cluster
            .replica(id)
            .ready()
            .then(() => checkpoint(cluster, id)),
        () => cluster.advance(random.below(300)),
      ]
      if (random.chance(0.1)) await powerLoss(cluster, random)
      else await books.during(id, orders, random.pick(operations))
    }
  }
  const before = await books.charge(0, edit.order)
  await disturb(8, [first, next])
  for (const id of IDS) await books.during(id, orders, () => cluster.deploy(next, [id]))
  assert.is(await books.charge(0, edit.order), before, 'nothing changes before the upgrade')
  const id = random.below(3)
  await books.during(id, orders, () => cluster.replica(id).change({ kind: 'upgrade' }))
  await disturb(4, [next])
  assert.is.not(await books.charge(0, edit.order), before)
}

/** The edit is deployed and rolled back at random. Its order is placed only while all replicas run the same release. */
async function undeclaredChange(cluster: Cluster, books: Books, random: Random): Promise<void> {
  const { pricing, order } = random.pick(EDITS)
  const edited = release(pricing)
  let [current, other] = [first, edited]
  /** The replicas whose replay includes the order. */
  const exposed = new Set<number>()
  const stop = async (id: number) => {
    // Sums reach the journal with later writes, so only these make the verdict after a crash certain.
    await cluster.advance(150)
    await books.charge(id, PLAIN)
    if (random.chance(0.5)) await cluster.crash(id)
  }
  for (let round = 0; round < 3; round++) {
    if (random.chance(0.7)) {
      await books.charge(random.below(3), order)
      for (const id of IDS) exposed.add(id)
    }
    if (random.chance(0.2)) await powerLoss(cluster, random)
    for (const id of IDS.filter(() => random.chance(0.5))) {
      await books.during(id, [PLAIN], () => checkpoint(cluster, id))
      exposed.delete(id)
    }
    const from = random.below(3)
    for (const id of IDS.map((at) => (from + at) % 3)) {
      await stop(id)
      await books.during(id, [PLAIN], async () => {
        if (!exposed.has(id)) return await cluster.deploy(other, [id])
        await rejects(cluster.deploy(other, [id]), 'replay_mismatch')
        volume('refused random releases', 1)
        await cluster.deploy(current, [id])
      })
    }
    if (exposed.size > 0) await cluster.deploy(current)
    else [current, other] = [other, current]
  }
}

const SCENARIOS = {
  'a declared change loses and doubles no call, and may roll back until the upgrade': declaredChange,
  'an undeclared change is refused exactly where it would rewrite a call': undeclaredChange,
}

for (const [title, scenario] of Object.entries(SCENARIOS)) {
  test(title, async () => {
    const firstSeed = freshSeed()
    for (let round = 0; round < rounds(4); round++) {
      const seed = (firstSeed + round) >>> 0
      const [cluster, random] = [
        await testCluster({ machine: first, seed, requestTimeoutMs: 10_000 }),
        new Random(seed),
      ]
      const books = new Books(cluster, random)
      try {
        await scenario(cluster, books, random)
        await cluster.advance(500)
        await books.audit()
        await cluster.close()
      } catch (cause) {
        throw new Error(`EPAXOS_SEED=${seed}: ${(cause as Error).stack}`, { cause })
      }
      volume('random releases', 1)
    }
  })
}

test.run()

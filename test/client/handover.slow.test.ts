import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ReadOptions } from '../../src/client/calls/reads.ts'
import { type Client, connect } from '../../src/client/index.ts'
import type { LeaseStore } from '../../src/client/leases/lease.ts'
import { Leases } from '../../src/client/leases/leases.ts'
import type { Transaction } from '../../src/store/encoding/commands.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { until } from '../support/until.ts'
import { tapped } from './tapped-store.ts'

const test = suite('the handover of a lock')

/** No key is renewed or expires during a test. */
const OPTIONS = { ttlMs: 600_000 }

/**
 * Counts the quorum round trips that a client has made in sequence: a request that starts after another one has
 * returned is one round trip later. All stores of a test share `trips`.
 */
class CountingStore implements LeaseStore {
  readonly #db: Client
  readonly #trips: { done: number }
  /** The keys that the client has begun to wait for. */
  readonly awaited: string[] = []

  constructor(db: Client, trips: { done: number }) {
    this.#db = db
    this.#trips = trips
  }

  get(key: string, options: ReadOptions) {
    const read = this.#db.get(key, options)
    this.awaited.push(key)
    return options.consistency === 'min' ? read : this.#counted(read)
  }

  transaction(transaction: Transaction) {
    return this.#counted(this.#db.transaction(transaction))
  }

  peek(keys: readonly string[]) {
    return this.#db.peek(keys)
  }

  expire(key: string, ttlMs: number) {
    return this.#counted(this.#db.expire(key, ttlMs))
  }

  execute(command: Uint8Array) {
    return this.#counted(this.#db.execute(command))
  }

  entryPages(): never {
    throw new Error('an intact queue is not listed')
  }

  /** Never responds, so a handover that needed this read would hang. */
  ttl() {
    return new Promise<null>(() => {})
  }

  watchLazily(prefix: string) {
    return this.#db.watchLazily(prefix)
  }

  withSignal = () => this
  rejection = () => null

  async #counted<T>(request: Promise<T>): Promise<T> {
    const before = this.#trips.done
    const response = await request
    this.#trips.done = Math.max(this.#trips.done, before + 1)
    return response
  }
}

test('a handover takes one quorum round trip, or two if the holder has not waited', async () => {
  const replicas = await Replicas.open()
  const dbs = await Promise.all([0, 1, 2, 0].map((id) => connect(replicas.url(id))))
  const [first, ...others] = dbs as [Client, ...Client[]]
  const trips = { done: 0 }
  const holder = await new Leases(new CountingStore(first, trips)).lock('x', OPTIONS)
  const tokens: Promise<number>[] = []
  let tripsAtLast = 0
  for (const db of others) {
    const store = new CountingStore(db, trips)
    tokens.push(
      new Leases(store).lock('x', OPTIONS).then(async (lease) => {
        tripsAtLast = trips.done
        await lease.release()
        return lease.token
      }),
    )
    await until(() => store.awaited.length > 0, 'the client to wait')
    // This write follows the client's requests, so none of them is in flight afterwards.
    await db.put('barrier', '')
  }
  const before = trips.done
  await holder.release()
  assert.equal(await Promise.all(tokens), [2, 3, 4])
  assert.ok(tripsAtLast - before <= 1 + others.length, `${tripsAtLast - before} round trips`)
  await Promise.all(dbs.map((db) => db.close()))
  await replicas.close()
})

test('a waiter finds a release that precedes its watch, even if it reads from a lagging replica', async () => {
  const replicas = await Replicas.open({ count: 1 })
  const db = await connect(replicas.urls)
  const holder = await db.lock('x', OPTIONS)
  const lagging = tapped(db, {
    get: async () => 'the former holder',
    async transaction(transaction) {
      const response = await db.transaction(transaction)
      await holder.release()
      return response
    },
  })
  const next = await new Leases(lagging).lock('x', { ...OPTIONS, waitMs: 20_000 })
  assert.is(next.token, 2)
  await next.release()
  await db.close()
  await replicas.close()
})

test.run()

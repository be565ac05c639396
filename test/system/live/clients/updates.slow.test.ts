import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, CommandError, connect } from '../../../../src/client/index.ts'
import { volume } from '../../../support/volumes.ts'
import { RedisClient } from '../../chaos/redis-client.ts'
import { LiveCluster, until } from '../cluster.ts'

const test = suite('live cluster, read-modify-write')

/** `EPAXOS_UPDATE_SECONDS=60` runs the clients for a minute with each method. */
const SECONDS = Number(process.env.EPAXOS_UPDATE_SECONDS ?? 0)

const CLIENTS = 8
/** Updates before a replica is killed. */
const MIN_UPDATES = 15

/** A compare-and-set method: changes a number that was read before, only if no other client has changed it. */
interface Way {
  /** Adds `by`, and resolves with whether that was done. Rejects with a `CommandError`. */
  add(by: number, replica: number): Promise<boolean>
  close(): Promise<void> | void
}

/** Uses WATCH, as the manuals of Redis clients show. The client counts its own updates together with the number. */
function byWatch(cluster: LiveCluster, name: string): Way {
  const clients = cluster.ids.map((id) => new RedisClient(cluster.redisPort(id)))
  return {
    async add(by, replica) {
      const client = clients[replica] as RedisClient
      await client.send('watch', 'watch')
      const number = numberIn(await client.send('get', 'watch'))
      await client.send('multi')
      await client.send('set', 'watch', String(number + by))
      await client.send('incrby', `by/watch/${name}`, String(by))
      return (await client.send('exec')).startsWith('*2')
    },
    close: () => {
      for (const client of clients) client.close()
    },
  }
}

function numberIn(reply: string): number {
  return Number(reply.split('\r\n')[1] ?? 0)
}

/** Uses `If-Match`; a write without a response is retried at the next replica. */
function byTag(cluster: LiveCluster, name: string): Way {
  let request = 0
  const ask = async (replica: number, init: RequestInit) => {
    for (let at = replica; ; at++) {
      try {
        const signal = AbortSignal.timeout(3000)
        const response = await fetch(`${cluster.url(at % cluster.ids.length)}/kv/tag`, { ...init, signal })
        if (response.status < 500) return { response, text: await response.text() }
      } catch {}
      await pause(50)
    }
  }
  return {
    async add(by, replica) {
      const { response, text } = await ask(replica, {})
      const tag = response.headers.get('etag')
      const headers = {
        ...(tag === null ? { 'If-None-Match': '*' } : { 'If-Match': tag }),
        'Epaxos-Session': `tag/${name}`,
        'Epaxos-Request': String(++request),
      }
      const body = String(Number(tag === null ? 0 : text) + by)
      const result = await ask(replica, { method: 'PUT', headers, body })
      assert.ok([204, 412].includes(result.response.status), result.text)
      return result.response.status === 204
    },
    close: () => {},
  }
}

/** Uses transactions of the client library, which retries automatically. */
async function byTransaction(cluster: LiveCluster): Promise<Way> {
  const clients = await Promise.all(cluster.ids.map((id) => connect(cluster.urls(id), { requestTimeoutMs: 60_000 })))
  return {
    async add(by, replica) {
      const client = clients[replica] as Client
      const value = await client.get('transaction')
      const condition = { key: 'transaction', ...(value === null ? { absent: true as const } : { equals: value }) }
      const change = { put: 'transaction', value: String(Number(value ?? 0) + by) }
      return (await client.transaction({ if: [condition], then: [change] })).succeeded
    },
    close: async () => void (await Promise.all(clients.map((client) => client.close()))),
  }
}

interface Tally {
  /** The sum of the applied updates. */
  sum: number
  done: number
  /** Attempts that lost the race to another client. */
  refused: number
  /** Attempts whose outcome is unknown. */
  unknown: number
}

/** Adds and subtracts 1, at one replica after the other. */
async function work({ add, close }: Way, tally: Tally, replicas: number, isOver: () => boolean): Promise<void> {
  for (let by = 1, replica = 0; !isOver(); replica++) {
    try {
      if (await add(by, replica % replicas)) {
        tally.done++
        tally.sum += by
        by = -by
      } else tally.refused++
    } catch (error) {
      if (!(error instanceof CommandError)) throw error
      if (error.outcome === 'unknown') tally.unknown++
      await pause(20)
    }
  }
  await close()
}

const names = Array.from({ length: CLIENTS }, (_, client) => String(client))

/** What eight clients did while replicas were killed, one after the other. */
async function updates(cluster: LiveCluster, wayOf: (cluster: LiveCluster, name: string) => Way | Promise<Way>) {
  const ways = await Promise.all(names.map((name) => wayOf(cluster, name)))
  const end = performance.now() + 1000 * SECONDS
  const tallies: Tally[] = ways.map(() => ({ sum: 0, done: 0, refused: 0, unknown: 0 }))
  const total = (what: keyof Tally) => tallies.reduce((sum, tally) => sum + tally[what], 0)
  let isOver = false
  const working = ways.map((way, i) => work(way, tallies[i] as Tally, cluster.ids.length, () => isOver))
  for (let id = 0; !isOver; id = (id + 1) % cluster.ids.length) {
    const before = total('done')
    await until('some updates', async () => total('done') >= before + MIN_UPDATES)
    await cluster.stop(id)
    await pause(200)
    cluster.start(id)
    await cluster.allReady()
    isOver = performance.now() > end
  }
  await Promise.all(working)
  await cluster.converged()
  return { sum: total('sum'), done: total('done'), refused: total('refused'), unknown: total('unknown') }
}

test('eight clients that add and subtract 1 at changing replicas lose nothing, while replicas are killed', () =>
  LiveCluster.use({}, async (cluster) => {
    const reader = await connect(cluster.urls())
    const numberOf = async (key: string) => Number(await reader.get(key))
    for (const [key, wayOf] of Object.entries({ watch: byWatch, tag: byTag, transaction: byTransaction })) {
      const { sum, done, refused, unknown } = await updates(cluster, wayOf)
      const said = `${key}: ${done} done, ${refused} refused, ${unknown} unknown`
      volume(`live updates by ${key}`, done)
      const number = await numberOf(key)
      if (key === 'watch') {
        const counted = await Promise.all(names.map((name) => numberOf(`by/watch/${name}`)))
        const all = counted.reduce((a, b) => a + b)
        assert.is(number, all, said)
        assert.ok(Math.abs(all - sum) <= unknown, `${all}, ${sum}; ${said}`)
      } else assert.equal([number, unknown], [sum, 0], said)
    }
    await reader.close()
  }))

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Client } from '../../src/client/client.ts'
import { type ConnectOptions, connectOn } from '../../src/client/connect.ts'
import type { Socket } from '../../src/client/connection/socket.ts'
import { EpaxosError, ErrorCode } from '../../src/core/base/errors.ts'
import { type Site, type Sites, withSites } from '../support/sites/sites.ts'

const test = suite('the return of a client to its first URL')

/** The time between two attempts without jitter, plus a margin. */
const RETURN_MS = 11_000

/** Clients that list the three sites in order, and a record of their sockets. */
class Clients {
  /** The error with which connections to the first site fail, if any. */
  error: ErrorCode | null = null
  /** The times of all attempts to connect to the first site. */
  readonly attemptsMs: number[] = []
  hasJitter = false
  /** Whether the path to the first site stalls at the first large message of each connection. */
  dropsLarge = false
  readonly #sockets = new Map<Socket, number>()
  readonly #sites: Sites['sites']

  constructor(sites: Sites['sites']) {
    this.#sites = sites
  }

  /** The site of each open socket. */
  get at(): number[] {
    return [...this.#sockets.values()]
  }

  connect(options: ConnectOptions = {}): Promise<Client> {
    const platform = this.#sites[0].platform()
    const openSocket = async (url: string) => {
      const id = Number(/\d/.exec(url))
      if (id === 0) this.attemptsMs.push(platform.now())
      if (id === 0 && this.error !== null) throw new EpaxosError(this.error, 'refused by the test')
      const socket = await (this.#sites[id] as Site).platform().openSocket(url, null, () => {})
      this.#sockets.set(socket, id)
      const { send } = socket
      let isStalled = false
      socket.send = (bytes) => {
        isStalled ||= id === 0 && this.dropsLarge && bytes.length > 1400
        if (!isStalled) send(bytes)
      }
      socket.terminate = () => {
        this.#sockets.delete(socket)
        socket.close()
      }
      return socket
    }
    const urls = this.#sites.map((_, id) => `ws://site-${id}`)
    const random = this.hasJitter ? platform.random : () => 0
    return connectOn({ ...platform, openSocket, random }, urls, { learn: false, ...options })
  }

  /** Closes the connections of the first site, as a restart does. */
  disconnect(): void {
    this.#sites[0].servers.webSockets.close()
  }
}

for (const session of [true, false]) {
  test(`with session: ${session}, it returns with its watch, and overlapping writes apply once and in order`, () =>
    withSites(async ({ sites, sleep }) => {
      const clients = new Clients(sites)
      const db = await clients.connect({ session })
      const seen: string[] = []
      const watching = (async () => {
        for await (const { type, value } of db.watch('n')) seen.push(`${type} ${value}`)
      })()
      await sleep(500)
      clients.disconnect()
      await sleep(500)
      assert.equal(clients.at, [1, 1])
      await sleep(RETURN_MS - 2000)
      const writes: Promise<unknown>[] = []
      // A write takes at least 70 ms, so one is always in flight.
      for (let ms = 0; ms < 1500; ms += 30) {
        writes.push(db.increment('n'))
        await sleep(30)
      }
      assert.equal(clients.at, [0, 0])
      const counts = writes.map((_, i) => i + 1)
      assert.equal((await Promise.all(writes)).map(Number), counts)
      await sleep(500)
      assert.equal(
        seen,
        counts.map((count) => `put ${count}`),
      )
      await db.close()
      await watching
    }))
}

test('it keeps its connection while the first replica is unreachable or not ready', () =>
  withSites(async ({ sites, sleep, network }) => {
    const clients = new Clients(sites)
    clients.error = ErrorCode.unreachable
    const db = await clients.connect()
    await sleep(RETURN_MS)
    assert.equal(clients.at, [1])
    for (const id of [1, 2]) {
      network.cut(0, id)
      network.cut(id, 0)
    }
    clients.error = null
    await sleep(RETURN_MS)
    assert.equal(clients.at, [1])
    network.healAll()
    await sleep(RETURN_MS)
    assert.equal(clients.at, [0])
    await db.close()
  }))

test('clients return at different times, each with one attempt, and fail over to the second URL again', () =>
  withSites(async ({ sites, sleep }) => {
    const clients = new Clients(sites)
    clients.hasJitter = true
    const dbs = await Promise.all(Array.from({ length: 50 }, () => clients.connect()))
    clients.attemptsMs.length = 0
    clients.disconnect()
    await sleep(2 * RETURN_MS)
    const { attemptsMs } = clients
    assert.is(attemptsMs.length, dbs.length)
    for (const fromMs of attemptsMs)
      assert.ok(attemptsMs.filter((ms) => ms >= fromMs && ms < fromMs + 1000).length < 15)
    clients.disconnect()
    await sleep(1000)
    assert.equal(
      clients.at,
      dbs.map(() => 1),
    )
    await Promise.all(dbs.map((db) => db.close()))
    await sleep(2 * RETURN_MS)
    assert.equal([clients.at, attemptsMs.length], [[], dbs.length], 'closed clients make no attempt')
  }))

test('a client that is closed during an attempt leaves no connection', () =>
  withSites(async ({ sites, sleep }) => {
    const clients = new Clients(sites)
    const db = await clients.connect()
    const { servers } = sites[0]
    const accept = servers.acceptLibrary.bind(servers)
    servers.acceptLibrary = (wire) => {
      void db.close()
      accept(wire)
    }
    clients.disconnect()
    await sleep(RETURN_MS)
    assert.equal([clients.at, clients.attemptsMs.length], [[], 2])
  }))

test('rejected credentials delay the next attempt', () =>
  withSites(async ({ sites, sleep }) => {
    const clients = new Clients(sites)
    const db = await clients.connect()
    clients.error = ErrorCode.unauthorized
    clients.disconnect()
    await sleep(3 * RETURN_MS)
    assert.equal([clients.at, clients.attemptsMs.length], [[1], 2])
    await db.close()
  }))

test('each relapse quadruples the wait up to a bound, and a healthy minute resets it', () =>
  withSites(
    async ({ sites, sleep }) => {
      const clients = new Clients(sites)
      const { attemptsMs } = clients
      const db = await clients.connect()
      clients.dropsLarge = true
      while (attemptsMs.length < 5) await Promise.all([db.put('key', 'x'.repeat(2000)), sleep(2000)])
      // Each interval includes the few seconds until the next write has stalled.
      const waitsMs = attemptsMs.slice(1).map((ms, i) => Math.floor((ms - (attemptsMs[i] as number)) / 10_000) * 10_000)
      assert.equal(waitsMs, [10_000, 40_000, 160_000, 300_000])

      clients.dropsLarge = false
      while (clients.at.join() !== '0') await sleep(1000)
      await sleep(60_000)
      clients.disconnect()
      await sleep(RETURN_MS)
      assert.equal(clients.at, [0])
      await db.close()
    },
    { maxMs: 1_000_000 },
  ))

test('a restart soon after a return delays only the first attempt', () =>
  withSites(async ({ sites, sleep }) => {
    const clients = new Clients(sites)
    const db = await clients.connect()
    clients.disconnect()
    await sleep(RETURN_MS)
    clients.error = ErrorCode.unreachable
    clients.disconnect()
    await sleep(4 * RETURN_MS)
    assert.equal([clients.at, clients.attemptsMs.length], [[1], 3])
    clients.error = null
    await sleep(RETURN_MS)
    assert.equal(clients.at, [0])
    await db.close()
  }))

test.run()

import { connect as connectSocket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect } from '../../../../src/client/index.ts'
import { OUTAGE_SILENCE_MS } from '../../../../src/core/protocol/timing.ts'
import { TcpProxy } from '../../../support/tcp-proxy.ts'
import { LiveCluster, until } from '../cluster.ts'

const test = suite('live cluster, passive listeners')

/** What happens to a listener at replica 0: it keeps receiving updates, or its connection closes. */
type Disconnection = 'hears' | 'ends' | 'hears|ends'

const subscribed = (line: string) => (cluster: LiveCluster) => new Ear(cluster.redisPort(0), `${line}\r\n`)
const asked = (path: string) => (cluster: LiveCluster) =>
  new Ear(Number(new URL(cluster.url(0)).port), `GET ${path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n`)

/** The client library fails over to another replica; a browser or a Redis client does so when its connection closes. */
const LISTENERS: readonly (readonly [(cluster: LiveCluster) => Listening, Record<Situation, Disconnection>])[] = [
  [(cluster) => new LibraryEar(cluster), { cutOff: 'hears', paused: 'hears', removed: 'hears', closed: 'hears' }],
  // A watch is closed after 3 to 6 s without readiness, and the pause ends within that range.
  [asked('/watch?prefix=k'), { cutOff: 'ends', paused: 'hears|ends', removed: 'ends', closed: 'ends' }],
  // This stream reports that there is no quorum.
  [asked('/events'), { cutOff: 'hears', paused: 'hears', removed: 'ends', closed: 'ends' }],
  ...['subscribe news', 'psubscribe n*', 'ssubscribe news', 'subscribe __keyevent@0__:set', 'subscribe +switch-master']
    .map(subscribed)
    .map((open) => [open, { cutOff: 'ends', paused: 'ends', removed: 'ends', closed: 'ends' }] as const),
]

interface Listening {
  /** The number of updates received. */
  readonly received: number
  /** When its connection ended; null if it is open. */
  readonly endedMs: number | null
  close(): Promise<void>
}

class Ear implements Listening {
  received = 0
  endedMs: number | null = null
  readonly #socket: ReturnType<typeof connectSocket>

  constructor(port: number, text: string) {
    this.#socket = connectSocket(port, '127.0.0.1', () => this.#socket.write(text))
    this.#socket.on('data', () => this.received++)
    this.#socket.on('error', () => {})
    this.#socket.on('close', () => (this.endedMs = performance.now()))
  }

  async close(): Promise<void> {
    this.#socket.destroy()
  }
}

class LibraryEar implements Listening {
  received = 0
  readonly endedMs = null
  readonly #client: Promise<Client>

  constructor(cluster: LiveCluster) {
    this.#client = connect(cluster.urls(0))
    void this.#listen()
  }

  async close(): Promise<void> {
    await (await this.#client).close()
  }

  async #listen(): Promise<void> {
    for await (const _ of (await this.#client).watch('k', { present: true })) this.received++
  }
}

/** Each function puts replica 0 into the situation. */
const SITUATIONS = {
  async cutOff(_: LiveCluster, proxies: readonly TcpProxy[]) {
    for (const proxy of proxies) proxy.shut()
  },
  async paused(cluster: LiveCluster) {
    cluster.signal(0, 'SIGSTOP')
    await pause(OUTAGE_SILENCE_MS + 500)
    cluster.signal(0, 'SIGCONT')
  },
  async removed(cluster: LiveCluster) {
    const response = await fetch(`${cluster.url(1)}/members`, { method: 'POST', body: '{"remove": 0}' })
    assert.is(response.status, 200, await response.text())
  },
  closed: (cluster: LiveCluster) => cluster.stop(0, 'SIGTERM'),
}
type Situation = keyof typeof SITUATIONS

for (const situation of Object.keys(SITUATIONS) as Situation[]) {
  test(`${situation}: every passive listener receives updates or is disconnected`, async () => {
    const proxies: TcpProxy[] = []
    const via = async (from: number, to: number, port: number) => {
      if (from !== 0 && to !== 0) return port
      const proxy = await TcpProxy.open(port)
      proxies.push(proxy)
      return proxy.port
    }
    await LiveCluster.use(situation === 'cutOff' ? { via } : {}, async (cluster) => {
      const writer = await connect(cluster.urls(1).slice(0, 1), { learn: false })
      const news = new News(cluster, writer)
      const listening = LISTENERS.map(([open]) => open(cluster))
      await until('all listeners receive an update', async () => {
        await news.tell()
        return listening.every(({ received }) => received > 2)
      })
      const sinceMs = performance.now()
      await SITUATIONS[situation](cluster, proxies)
      const before = listening.map(({ received }) => received)
      const endings = () =>
        listening.map(({ received, endedMs }, i): Disconnection | null => {
          if (endedMs !== null) return 'ends'
          return received > (before[i] as number) + 2 ? 'hears' : null
        })
      const expected = LISTENERS.map(([, outcomes]) => outcomes[situation])
      await until(`${expected}`, async () => {
        await news.tell()
        return endings().every((ending, i) => ending !== null && expected[i]?.includes(ending))
      }).catch(({ message }) => assert.unreachable(`${message}, but got ${endings()}`))
      if (situation === 'removed') await until('its process ends', async () => !cluster.isRunning(0))
      if (situation === 'cutOff') {
        const waited = listening.flatMap(({ endedMs }) => (endedMs === null ? [] : [endedMs - sinceMs]))
        assert.ok(Math.min(...waited) > 1000, 'a brief loss of quorum disconnects no listener')
        assert.ok(Math.max(...waited) > 3000, 'a watch outlasts a longer one')
      }
      await Promise.all([...listening, news].map((each) => each.close()))
      await writer.close()
    })
    await Promise.all(proxies.map((proxy) => proxy.close()))
  })
}

/** Generates updates at another replica. */
class News {
  readonly #writer: Client
  readonly #socket: ReturnType<typeof connectSocket>
  #count = 0

  constructor(cluster: LiveCluster, writer: Client) {
    this.#writer = writer
    this.#socket = connectSocket(cluster.redisPort(1), '127.0.0.1')
    this.#socket.resume()
  }

  async tell(): Promise<void> {
    await this.#writer.put('k', `${this.#count++}`)
    this.#socket.write('publish news x\r\nspublish news x\r\npublish +switch-master x\r\n')
    await pause(100)
  }

  async close(): Promise<void> {
    this.#socket.destroy()
  }
}

test.run()

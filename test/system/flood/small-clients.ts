/** The well-behaved clients that a replica must keep serving during a flood. */
import { once } from 'node:events'
import { Agent, type IncomingMessage, request } from 'node:http'
import { connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { type Client, connect as connectLibrary } from '../../../src/client/index.ts'
import { encodeCommand } from '../../server/redis/compatibility/conversation.ts'
import type { LiveCluster } from '../live/cluster.ts'
import type { Port } from './requests.ts'

const PAUSE_MS = 200
const TIMEOUT_MS = 10_000

/** Its value never changes its size, so that a full cluster accepts the writes. */
export const SMALL_KEY = 'small'

export class RedisClient {
  readonly #port: number
  #socket: Socket | null = null

  constructor(port: number) {
    this.#port = port
  }

  /** Resolves with the reply, which must be short enough for one packet. Reconnects after a failure. */
  ask(words: readonly string[]): Promise<string> {
    if (this.#socket?.writable !== true) this.#socket = connect(this.#port, '127.0.0.1').on('error', () => {})
    const socket = this.#socket.setTimeout(TIMEOUT_MS)
    return new Promise((resolve, reject) => {
      const fail = () => {
        socket.destroy()
        reject(new Error('no reply'))
      }
      socket.once('close', fail).once('timeout', fail)
      socket.once('data', (reply) => {
        socket.off('close', fail).off('timeout', fail)
        resolve(`${reply}`.trim())
      })
      socket.write(encodeCommand(words), 'latin1')
    })
  }

  close(): void {
    this.#socket?.destroy()
  }
}

type Kind = Port | '/livez' | '/readyz'

/** Repeats one small exchange, and counts how often it succeeds. */
export class SmallClient {
  readonly kind: Kind
  readonly replica: number
  readonly name: string
  served = 0
  failed = 0
  lastError = ''
  /** The longest time between two successes. */
  maxGapMs = 0
  #servedMs = performance.now()
  #isOpen = true
  readonly #ended: Promise<unknown>

  constructor(kind: Kind, replica: number, exchange: () => Promise<unknown>, close: () => unknown = () => {}) {
    this.kind = kind
    this.replica = replica
    this.name = `${kind} of replica ${replica}`
    this.#ended = this.#run(exchange).then(close)
  }

  /** The time since the last success. */
  get gapMs(): number {
    return performance.now() - this.#servedMs
  }

  async close(): Promise<void> {
    this.#isOpen = false
    await this.#ended
  }

  async #run(exchange: () => Promise<unknown>): Promise<void> {
    for (; this.#isOpen; await pause(PAUSE_MS)) {
      try {
        await exchange()
        this.served++
        this.maxGapMs = Math.max(this.maxGapMs, this.gapMs)
        this.#servedMs = performance.now()
      } catch (error) {
        this.failed++
        this.lastError = (error as Error).message
      }
    }
  }
}

/** A client that writes and reads on each port of a replica, and its health checks, each on a new connection. */
export function smallClientsOf(cluster: LiveCluster, id: number): SmallClient[] {
  const url = cluster.url(id)
  const redis = new RedisClient(cluster.redisPort(id))
  const agent = new Agent({ keepAlive: true })
  let library: Client | undefined
  const useRedis = async () => {
    expect(await redis.ask(['set', SMALL_KEY, 'x']), '+OK')
    expect(await redis.ask(['get', SMALL_KEY]), '$1\r\nx')
  }
  const useHttp = async () => {
    expect(await http(`${url}/kv/${SMALL_KEY}`, agent, 'x'), '204 ')
    expect(await http(`${url}/kv/${SMALL_KEY}`, agent), '200 x')
  }
  const useLibrary = async () => {
    library ??= await connectLibrary(url, { learn: false })
    await library.put(SMALL_KEY, 'x')
    expect(await library.get(SMALL_KEY), 'x')
  }
  return [
    new SmallClient('redis', id, useRedis, () => redis.close()),
    new SmallClient('http', id, useHttp, () => agent.destroy()),
    new SmallClient('websocket', id, useLibrary, () => library?.close().catch(() => {})),
    new SmallClient('/livez', id, async () => expect(await http(`${url}/livez`, false), '200 {"live":true}')),
    new SmallClient('/readyz', id, async () => expect(await http(`${url}/readyz`, false), '200 {"ready":true}')),
  ]
}

/** Sends a GET, or with a body a PUT. Resolves with the status and the body of the response. */
async function http(url: string, agent: Agent | false, body?: string): Promise<string> {
  const options = { method: body === undefined ? 'GET' : 'PUT', agent, signal: AbortSignal.timeout(TIMEOUT_MS) }
  const sent = request(url, options).on('error', () => {})
  const [response] = (await once(sent.end(body), 'response')) as [IncomingMessage]
  return `${response.statusCode} ${await text(response)}`
}

function expect(got: unknown, wanted: string): void {
  if (got !== wanted) throw new Error(`got ${got}`)
}

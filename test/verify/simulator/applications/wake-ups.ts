import { Violation } from '../checks/violation.ts'
import type { World } from '../cluster/world.ts'
import { Failure, type RedisClient, type RedisCommand, show } from './redis-client.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'

/** Commands have reached their replicas after this time. */
const ARRIVED_MS = 200

/** At rest, every replica has executed an acknowledged write, and served its clients, after this time. */
const SERVED_MS = 20_000
const POLL_MS = 100

const CHANNEL = `${APP}channel`

/** How a client blocks on a key, and how one element for it is added. */
interface Kind {
  readonly prepare?: (key: string) => RedisCommand
  readonly block: (key: string, client: number) => RedisCommand
  readonly add: (key: string, element: number) => RedisCommand
}

const KINDS: readonly Kind[] = [
  { block: (key) => ['BRPOP', key, 0], add: (key, element) => ['LPUSH', key, element] },
  { block: (key) => ['BZPOPMIN', key, 0], add: (key, element) => ['ZADD', key, 1, element] },
  {
    prepare: (key) => ['XGROUP', 'CREATE', key, 'group', '$', 'MKSTREAM'],
    block: (key, client) => ['XREADGROUP', 'GROUP', 'group', client, 'COUNT', 1, 'BLOCK', 0, 'STREAMS', key, '>'],
    add: (key, element) => ['XADD', key, `${element + 1}-0`, 'f', 'v'],
  },
]

/**
 * At rest, what is added at one member wakes the clients that are blocked at all members, and a message that is
 * published at one member reaches the subscribers at all.
 *
 * Neither is checked during faults.
 */
export class WakeUps implements Scenario {
  readonly #world: World
  #keys = 0

  constructor(world: World) {
    this.#world = world
  }

  async checkStore(inspector: Inspector): Promise<void> {
    const kind = KINDS[this.#world.options.seed % KINDS.length] as Kind
    while (!(await this.#wake(inspector, kind))) await inspector.sleep(ARRIVED_MS)
    while (!(await this.#publish(inspector))) await inspector.sleep(ARRIVED_MS)
  }

  /** Returns false if a command has failed: the members may still change. */
  async #wake(inspector: Inspector, { prepare, block, add }: Kind): Promise<boolean> {
    const key = `${APP}blocked${++this.#keys}`
    const [producer] = inspector.connectAll() as [RedisClient]
    if (prepare !== undefined && (await producer.call(...prepare(key))) instanceof Failure) return false
    const clients = [...inspector.connectAll(), ...inspector.connectAll()]
    const replies: unknown[] = []
    for (const [i, client] of clients.entries()) void client.call(...block(key, i)).then((reply) => replies.push(reply))
    await inspector.sleep(ARRIVED_MS)
    replies.push(await producer.transaction(clients.map((_, i) => add(key, i))))
    const hasFailed = () => replies.some((reply) => reply instanceof Failure)
    for (let ms = 0; replies.length <= clients.length && !hasFailed(); ms += POLL_MS) {
      const served = `${replies.length - 1} of ${clients.length} blocked clients are served`
      if (ms > SERVED_MS) throw new Violation('Liveness', `${served}: ${show(block(key, 0))}`)
      await inspector.sleep(POLL_MS)
    }
    for (const client of clients) client.close()
    if (!hasFailed()) this.#world.counters.add('blocked clients woken', clients.length)
    return !hasFailed()
  }

  /** Returns false if a connection was closed. */
  async #publish(inspector: Inspector): Promise<boolean> {
    const [publisher] = inspector.connectAll() as [RedisClient]
    const subscribers = inspector.connectAll()
    await Promise.all(subscribers.map((client) => client.call('SUBSCRIBE', CHANNEL)))
    if ((await publisher.call('PUBLISH', CHANNEL, 'message')) instanceof Failure) return false
    for (let ms = 0; subscribers.some(({ messages }) => messages.length === 0); ms += POLL_MS) {
      if (![publisher, ...subscribers].every(({ isOpen }) => isOpen)) return false
      if (ms > SERVED_MS) throw new Violation('Liveness', 'a subscriber stays connected, but misses a message')
      await inspector.sleep(POLL_MS)
    }
    for (const client of subscribers) client.close()
    return true
  }
}

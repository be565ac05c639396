import { Violation } from '../checks/violation.ts'
import type { World } from '../cluster/world.ts'
import { Failure, RedisClient, type RedisCommand } from './redis-client.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'

const CHANNEL = `${APP}news`
const KEYS = [`${APP}number0`, `${APP}number1`]
const SUBSCRIBERS = 4

/** At rest, a subscriber that stays connected has all messages after this time. */
const DELIVERED_MS = 60_000
const POLL_MS = 100

/** It uses the count of receivers, so that its first attempt is often rolled back. */
const NUMBERING = `local number = redis.call('incr', KEYS[1])
  return redis.call('publish', '${CHANNEL}', ARGV[1] .. ' ' .. KEYS[1] .. ' ' .. number)`

/** The ways to publish the message with this name. The reply to the last command acknowledges it. */
const WAYS: readonly ((name: string, key: string) => RedisCommand[])[] = [
  (name) => [['PUBLISH', CHANNEL, name]],
  (name) => [['MULTI'], ['PUBLISH', CHANNEL, name], ['EXEC']],
  (name, key) => [
    ['GET', key],
    ['PUBLISH', CHANNEL, name],
  ],
  (name, key) => [
    ['INCR', `${key}:other`],
    ['PUBLISH', CHANNEL, name],
  ],
  (name, key) => [['MULTI'], ['PUBLISH', CHANNEL, name], ['INCR', `${key}:other`], ['EXEC']],
  (name) => [['EVAL', `redis.call('publish', '${CHANNEL}', ARGV[1])`, 0, name]],
  (name, key) => [['EVAL', NUMBERING, 1, key, name]],
  (name, key) => [['EVAL', NUMBERING, 1, key, name]],
]

interface Sent {
  readonly publisher: RedisClient
  /** The number of subscriptions that were confirmed before. */
  readonly subscriptions: number
  isAcknowledged: boolean
}

interface Subscriber {
  readonly client: RedisClient
  readonly member: number
  /** The process of that member. */
  readonly run: unknown
  /** The number of subscriptions that were confirmed before this one. */
  readonly index: number
}

/**
 * Clients publish in all ways. Until it is disconnected, each subscriber gets every message once, in the order of its
 * connection and of its key, and none that an earlier process of its member has delivered from the log.
 */
export class Messages implements Scenario {
  readonly #world: World
  /** By name, in the order in which they were sent. */
  readonly #sent = new Map<string, Sent>()
  readonly #subscribers: Subscriber[] = []

  constructor(world: World) {
    this.#world = world
  }

  async redis(client: RedisClient): Promise<void> {
    const { host } = client
    const { random } = host
    if (this.#subscribers.filter(({ client }) => client.isOpen).length < SUBSCRIBERS) await this.#subscribe(client)
    const commands: RedisCommand[] = []
    const ends = new Map<number, Sent>()
    for (let left = 1 + random.below(4); left > 0; left--) {
      const [name, sent] = [host.unique(), { publisher: client, subscriptions: this.#subscribers.length }]
      this.#sent.set(name, { ...sent, isAcknowledged: false })
      ends.set(commands.push(...random.pick(WAYS)(name, random.pick(KEYS))) - 1, this.#sent.get(name) as Sent)
    }
    const replies = await client.overlap(commands)
    for (const [at, sent] of ends) sent.isAcknowledged = ![replies[at]].flat().some((one) => one instanceof Failure)
  }

  async #subscribe({ host }: RedisClient): Promise<void> {
    const replica = host.random.pick(this.#world.members)
    const { run } = replica
    const client = new RedisClient(host, replica, this.#world.options.requestTimeoutMs)
    if ((await client.call('SUBSCRIBE', CHANNEL)) instanceof Failure) client.close()
    else this.#subscribers.push({ client, member: replica.id, run, index: this.#subscribers.length })
  }

  async checkStore(inspector: Inspector): Promise<void> {
    const numbers = await inspector.retryUntilDone(...KEYS.map((key) => ['GET', key]))
    for (let ms = 0; ; ms += POLL_MS) {
      const open = this.#subscribers.filter(({ client }) => client.isOpen)
      const [missing] = open.flatMap((subscriber) => this.#missing(subscriber, numbers.map(Number)))
      if (missing === undefined) break
      // A connection may have broken without notice.
      for (const { client } of ms % 5000 === 0 ? open : []) void client.call('PING')
      if (ms > DELIVERED_MS) throw new Violation('Messages', `a subscriber stays connected, but misses ${missing}`)
      await inspector.sleep(POLL_MS)
    }
    for (const subscriber of this.#subscribers) this.#checkOrder(subscriber)
    this.#checkRestarts()
    for (const { client } of this.#subscribers) client.close()
  }

  /** The acknowledged messages that a subscriber must have, by publisher and in order. */
  #owed({ index }: Subscriber): [name: string, sent: Sent][] {
    return [...this.#sent].filter(([, { isAcknowledged, subscriptions }]) => isAcknowledged && subscriptions > index)
  }

  #missing(subscriber: Subscriber, numbers: readonly number[]): string[] {
    const messages = subscriber.client.messages.map((message) => message.split(' '))
    const names = new Set(messages.map(([name]) => name))
    const missing = this.#owed(subscriber).flatMap(([name]) => (names.has(name) ? [] : name))
    for (const [at, key] of KEYS.entries()) {
      const last = messages.findLast((words) => words[1] === key)
      if (last !== undefined && Number(last[2]) < (numbers[at] as number)) missing.push(`${key} ${numbers[at]}`)
    }
    return missing
  }

  #checkOrder(subscriber: Subscriber): void {
    const fail = (what: string) => new Violation('Messages', `a subscriber of member ${subscriber.member} gets ${what}`)
    const order = new Map([...this.#sent.keys()].map((name, at) => [name, at]))
    const owed = this.#owed(subscriber)
    const [latest, numbers] = [new Map<RedisClient, number>(), new Map<string, number>()]
    for (const message of subscriber.client.messages) {
      const [name = '', key = '', number] = message.split(' ')
      const [{ publisher }, at] = [this.#sent.get(name) as Sent, order.get(name) as number]
      const before = latest.get(publisher) ?? -1
      if (at <= before) throw fail(`${name} again, or behind a later message of its connection`)
      const isBetween = (other: string) => (order.get(other) as number) > before && (order.get(other) as number) < at
      const skipped = owed.find(([other, sent]) => sent.publisher === publisher && isBetween(other))
      if (skipped !== undefined) throw fail(`${name} before ${skipped[0]}`)
      latest.set(publisher, at)
      if (number === undefined) continue
      const previous = numbers.get(key) ?? Number(number) - 1
      if (Number(number) !== previous + 1) throw fail(`${key} ${number} after ${previous}`)
      numbers.set(key, Number(number))
    }
    this.#world.counters.add('messages delivered in order', subscriber.client.messages.length)
  }

  #checkRestarts(): void {
    const runs = new Map<string, unknown>()
    for (const { client, member, run } of this.#subscribers) {
      for (const message of client.messages.filter((text) => text.includes(' '))) {
        const id = `member ${member} delivers ${message}`
        if ((runs.get(id) ?? run) !== run) throw new Violation('Messages', `${id} again after a restart`)
        runs.set(id, run)
      }
    }
  }
}

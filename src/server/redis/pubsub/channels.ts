import type { Runtime } from '../../../consensus/base/runtime.ts'
import type { Account, MemoryBudget } from '../../../consensus/flow/memory-budget.ts'
import { latin1 } from '../../../core/base/bytes.ts'
import { Slab } from '../../../core/base/slab.ts'
import { effortOf, matches } from '../../../store/base/glob.ts'
import type { ChannelKind } from '../../../store/encoding/message-command.ts'
import { type RespVersion, RespWriter } from '../../../store/encoding/resp-writer.ts'
import { Role } from '../../../store/encoding/roles.ts'
import { COST_BYTES, MAX_NAME_BYTES } from '../resp/parser.ts'
import type { RedisSession } from '../state/session.ts'

/** The kinds of subscription. A session has a set with each of these names. */
export const KINDS = ['channels', 'patterns', 'shardChannels'] as const
export type SubscriptionKind = (typeof KINDS)[number]

/**
 * The prefix of keyspace notification channels (keyspace.ts) and their patterns. Each message on them is delivered only
 * to clients that may read its key.
 */
export const KEYSPACE_PREFIX = '__key'
/** The channels and patterns with that prefix that are meant only for notifications, and not for `PUBLISH`. */
const ONLY_KEYSPACE = /^__key(space|event|\*)(@|__:)/
/** The channel on which Sentinels announce a new master. */
export const SWITCHED = '+switch-master'

/** The cost of a subscription: its memory in bytes, plus the steps that its pattern may take per message. */
export function costOf(kind: SubscriptionKind, name: string): number {
  const effort = kind === 'patterns' ? effortOf(Buffer.from(name, 'latin1')) : 0
  return COST_BYTES + name.length + effort * MAX_NAME_BYTES
}

/** The characters that end the literal prefix of a pattern. */
const WILDCARD = /[*?[\\]/

/**
 * Whether a subscription is `meant` for keyspace notifications, or matches them only as a `wildcard` such as `*`. The
 * clients of those expect none from a Redis with default settings.
 */
function keyspaceUse(kind: SubscriptionKind, name: string): 'meant' | 'wildcard' | 'none' {
  if (name.startsWith(KEYSPACE_PREFIX)) return 'meant'
  const at = kind === 'patterns' ? name.search(WILDCARD) : -1
  if (at < 0 || !KEYSPACE_PREFIX.startsWith(name.slice(0, at))) return 'none'
  return /__|key(space|event)/.test(name) ? 'meant' : 'wildcard'
}

function isOfSwitches(kind: SubscriptionKind, name: string): boolean {
  if (kind === 'patterns') return matches(Buffer.from(name, 'latin1'), Buffer.from(SWITCHED))
  return kind === 'channels' && name === SWITCHED
}

/** Messages are delivered for this long per turn of the event loop. Further ones wait for the next turns. */
const TURN_MS = 50

/** The memory limit for waiting messages. Further ones are dropped, and their subscribers disconnected. */
const MAX_WAITING_BYTES = 32 << 20

/** Stands for this replica as the origin of a message. */
export const OWN = -1

/** Where messages come from: `PUBLISH`, or the changes of keys. */
export type Source = 'published' | 'keyspace'

export interface Message<Bytes extends Uint8Array = Buffer> {
  readonly kind: ChannelKind
  readonly channel: Bytes
  /** A function is called for each subscriber. */
  readonly payload: Bytes | ((session: RedisSession) => Buffer)
  /** Only the subscribers that may read this key get the message; null for all. */
  readonly about: Uint8Array | null
  /** The id of the member whose earlier messages it follows, or {@link OWN}. */
  readonly from: number
  /** Others may follow it by key, so a subscriber that cannot get it must not get those either. */
  readonly isLogged?: boolean | undefined
}

interface Delivery {
  message: Message
  /** The patterns that are left if the delivery was interrupted; otherwise null. */
  patterns: IterableIterator<[string, Set<RedisSession>]> | null
}

/** A name whose count the other members do not have yet. */
interface Changed {
  readonly kind: SubscriptionKind
  readonly name: string
  /** They have no count of it at all. */
  readonly isNew: boolean
}

const NO_SESSIONS: ReadonlySet<RedisSession> = new Set()

/** The memory of a message that waits. */
export function bytesOf({ channel, payload, about }: Message<Uint8Array>): number {
  return 4 * COST_BYTES + channel.length + payload.length + (about?.length ?? 0)
}

/** The messages that wait share a slab. In Node's pool, each would keep the replies around it alive. */
const slab = new Slab()
const asBuffer = ({ buffer, byteOffset, length }: Uint8Array) => Buffer.from(buffer, byteOffset, length)

export function copyOf({ kind, channel: given, payload, about, from, isLogged }: Message<Uint8Array>): Message {
  const channel = asBuffer(slab.copy(given))
  return {
    kind,
    channel,
    payload: typeof payload === 'function' ? payload : asBuffer(slab.copy(payload)),
    about: about === given ? channel : about && asBuffer(slab.copy(about)),
    from,
    isLogged,
  }
}

function receives({ isClosing, gaps, principal }: RedisSession, about: Uint8Array | null, from = OWN): boolean {
  return !isClosing && gaps?.has(from) !== true && (about === null || principal.roles.has(Role.read, about))
}

type Writer = (out: RespWriter, message: Buffer) => void

/** The pub/sub subscriptions of this replica's clients. Names are Latin-1 strings: one character per byte. */
export class Channels {
  /** The names whose counts have changed, oldest first. `ClusterCounts` removes those that it announces. */
  readonly changed: Map<string, Changed> = new Map()
  /** Whether a client has set `notify-keyspace-events`, so that wildcards subscribe to keyspace notifications too. */
  notifiesWildcards = false
  readonly #listeners = {
    channels: new Map<string, Set<RedisSession>>(),
    patterns: new Map<string, Set<RedisSession>>(),
    shardChannels: new Map<string, Set<RedisSession>>(),
  }
  /** The number of subscriptions by {@link keyspaceUse}. */
  readonly #keyspaceCounts = { meant: 0, wildcard: 0, none: 0 }
  /** The number of subscriptions that match {@link SWITCHED}. */
  #switchCount = 0
  /** The total cost of the distinct patterns. */
  #patternCost = 0
  readonly #out = new RespWriter()
  readonly #runtime: Runtime
  readonly #flush: () => void
  /** The time that deliveries have taken in this turn, in ms; null before the first one. */
  #spentMs: number | null = null
  /** The messages that wait for a later turn, in order. */
  readonly #waiting = new Set<Delivery>()
  readonly #waitingMemory: Account

  /** @param flush sends what was delivered in a later turn */
  constructor(runtime: Runtime, budget: MemoryBudget, flush: () => void) {
    this.#waitingMemory = budget.open()
    this.#runtime = runtime
    this.#flush = flush
  }

  get isEmpty(): boolean {
    const { channels, patterns, shardChannels } = this.#listeners
    return channels.size + patterns.size + shardChannels.size === 0
  }

  /** Whether any client subscribes to keyspace notifications. */
  get hasKeyspaceSubscribers(): boolean {
    return this.#keyspaceCounts.meant > 0 || (this.notifiesWildcards && this.#keyspaceCounts.wildcard > 0)
  }

  /** Whether any client subscribes to Sentinel's master switches. */
  get hasSwitchSubscribers(): boolean {
    return this.#switchCount > 0
  }

  /** The total cost of the distinct patterns, if these were added. */
  patternCostWith(names: readonly string[]): number {
    const added = names.filter((name) => !this.#listeners.patterns.has(name))
    return added.reduce((sum, name) => sum + costOf('patterns', name), this.#patternCost)
  }

  add(kind: SubscriptionKind, name: string, session: RedisSession): void {
    if (session[kind].has(name)) return
    this.#keyspaceCounts[keyspaceUse(kind, name)]++
    if (isOfSwitches(kind, name)) this.#switchCount++
    session[kind].add(name)
    session.subscriptionCost += costOf(kind, name)
    const listeners = this.#listeners[kind].get(name)
    this.markChanged(kind, name, listeners === undefined)
    if (listeners !== undefined) listeners.add(session)
    else {
      this.#listeners[kind].set(name, new Set([session]))
      if (kind === 'patterns') this.#patternCost += costOf(kind, name)
    }
  }

  delete(kind: SubscriptionKind, name: string, session: RedisSession): void {
    if (!session[kind].delete(name)) return
    this.#keyspaceCounts[keyspaceUse(kind, name)]--
    if (isOfSwitches(kind, name)) this.#switchCount--
    session.subscriptionCost -= costOf(kind, name)
    const listeners = this.#listeners[kind].get(name) as Set<RedisSession>
    listeners.delete(session)
    this.markChanged(kind, name)
    if (listeners.size > 0) return
    if (this.changed.get(`${kind} ${name}`)?.isNew) this.changed.delete(`${kind} ${name}`)
    this.#listeners[kind].delete(name)
    if (kind === 'patterns') this.#patternCost -= costOf(kind, name)
  }

  markChanged(kind: SubscriptionKind, name: string, isNew = false): void {
    const id = `${kind} ${name}`
    if (!this.changed.has(id)) this.changed.set(id, { kind, name, isNew })
  }

  markAllChanged(): void {
    for (const kind of KINDS) for (const name of this.names(kind)) this.markChanged(kind, name)
  }

  /** Removes all subscriptions of a client that has disconnected or sent `RESET`. */
  leave(session: RedisSession): void {
    for (const kind of KINDS) {
      for (const name of [...session[kind]]) this.delete(kind, name, session)
    }
  }

  /**
   * Disconnects the subscribers that may have missed messages of this source, which is how Redis clients learn of a
   * loss. Returns their number.
   * @param ended the id of the member whose process has ended, if that is the cause. The commands in flight then
   *   finish, for clients that subscribe on a shared connection, and only that member's messages are withheld.
   */
  disconnect(source: Source, ended: number | null = null): number {
    let count = 0
    for (const kind of KINDS) {
      for (const [name, sessions] of this.#listeners[kind]) {
        const isPublished = kind === 'shardChannels' || (name !== SWITCHED && !ONLY_KEYSPACE.test(name))
        if (!(source === 'published' ? isPublished : this.#isOfKeyspace(kind, name))) continue
        count += ended === null ? this.#disconnect(sessions) : this.#dismiss(sessions, ended)
      }
    }
    return count
  }

  #isOfKeyspace(kind: SubscriptionKind, name: string): boolean {
    const use = keyspaceUse(kind, name)
    return use === 'meant' || (use === 'wildcard' && this.notifiesWildcards)
  }

  #disconnect([...sessions]: Iterable<RedisSession>): number {
    for (const session of sessions) {
      this.leave(session)
      session.wire.close()
    }
    return sessions.length
  }

  /** The subscriptions remain until the connection closes, since they decide the form of some replies. */
  #dismiss(subscribers: Iterable<RedisSession>, member: number): number {
    const sessions = [...subscribers].filter(({ gaps }) => gaps?.has(member) !== true)
    for (const session of sessions) {
      session.gaps = new Set(session.gaps).add(member)
      session.wire.dismiss()
    }
    return sessions.length
  }

  /** The names that have subscribers. */
  names(kind: SubscriptionKind): Iterable<string> {
    return this.#listeners[kind].keys()
  }

  subscribers(kind: SubscriptionKind, name: string): ReadonlySet<RedisSession> {
    return this.#listeners[kind].get(name) ?? NO_SESSIONS
  }

  count(kind: SubscriptionKind, name: string): number {
    return this.subscribers(kind, name).size
  }

  /** False if the message has certainly no receiver. It matches no patterns. */
  mayReceive({ kind, channel }: Message<Uint8Array>): boolean {
    const { patterns, [kind]: named } = this.#listeners
    return (kind === 'channels' && patterns.size > 0) || (named.size > 0 && named.has(latin1(channel)))
  }

  /** What {@link publish} would return now. */
  receivers(kind: ChannelKind, channel: Buffer): number {
    if (channel.length > MAX_NAME_BYTES || this.isEmpty) return 0
    const listeners = [this.subscribers(kind, latin1(channel)), ...(this.#matching(kind, channel) ?? [])]
    let count = 0
    for (const sessions of listeners) for (const session of sessions) if (receives(session, channel)) count++
    return count
  }

  /** The subscribers of each pattern that matches; null if there is no time to find out. */
  #matching(kind: ChannelKind, channel: Buffer): Set<RedisSession>[] | null {
    const { patterns } = this.#listeners
    if (kind !== 'channels' || patterns.size === 0) return []
    const isMatch = ([pattern]: [string, unknown]) => matches(Buffer.from(pattern, 'latin1'), channel)
    return this.inTime(() => [...patterns].filter(isMatch).map(([, sessions]) => sessions))
  }

  /** Disconnects the subscribers that may be receivers of a message, instead of delivering it. */
  withhold({ kind, channel }: Message): void {
    this.#disconnect(this.subscribers(kind, latin1(channel)))
    for (const sessions of this.#matching(kind, channel) ?? this.#listeners.patterns.values())
      this.#disconnect(sessions)
  }

  /**
   * Delivers a message to the local subscribers, and returns the number of deliveries. Once deliveries have used up the
   * time of this turn, the message is copied and waits, and only the subscribers of the channel itself are counted.
   */
  publish(message: Message): number {
    const { kind, channel } = message
    if (this.#listeners[kind].size + this.#listeners.patterns.size === 0) return 0
    const delivery: Delivery = { message, patterns: null }
    const count = this.inTime((startMs) => this.#deliver(delivery, startMs))
    if (count !== null && delivery.patterns === null) return count
    if (this.#waitingMemory.bytes + bytesOf(message) > MAX_WAITING_BYTES) {
      this.withhold(message)
      return 0
    }
    delivery.message = copyOf(message)
    this.#waiting.add(delivery)
    this.#waitingMemory.take(bytesOf(message))
    return this.count(kind, channel.toString('latin1'))
  }

  /** Whether some of the time for deliveries of this turn is left. */
  get hasTime(): boolean {
    return (this.#spentMs ?? 0) < TURN_MS
  }

  /** Runs work in the time for deliveries of this turn, and returns its result; null if that time is used up. */
  inTime<T>(work: (startMs: number) => T): T | null {
    if (!this.hasTime) return null
    if (this.#spentMs === null) this.#runtime.soon(() => this.#nextTurn())
    const startMs = this.#runtime.now()
    const result = work(startMs)
    this.#spentMs = (this.#spentMs ?? 0) + this.#runtime.now() - startMs
    return result
  }

  /** Messages are left waiting only if the time of the new turn is used up too, so no later one overtakes them. */
  #nextTurn(): void {
    this.#spentMs = null
    if (this.#waiting.size === 0) return
    for (const delivery of this.#waiting) {
      if (this.inTime((startMs) => this.#deliver(delivery, startMs)) === null || delivery.patterns !== null) break
      this.#waiting.delete(delivery)
      this.#waitingMemory.release(bytesOf(delivery.message))
    }
    this.#flush()
  }

  #deliver(delivery: Delivery, startMs: number): number {
    const { message } = delivery
    const { kind, channel } = message
    const subscribers = delivery.patterns === null ? this.#listeners[kind].get(channel.toString('latin1')) : []
    const word = kind === 'channels' ? 'message' : 'smessage'
    let count = this.#push(subscribers, message, (out, bytes) => {
      out.push(3)
      out.text(word)
      out.bytes(channel)
      out.bytes(bytes)
    })
    if (kind === 'shardChannels') return count
    delivery.patterns ??= this.#listeners.patterns.entries()
    for (const [pattern, listeners] of delivery.patterns) {
      const own = Buffer.from(pattern, 'latin1')
      if (matches(own, channel)) {
        count += this.#push(listeners, message, (out, bytes) => {
          out.push(4)
          out.text('pmessage')
          out.bytes(own)
          out.bytes(channel)
          out.bytes(bytes)
        })
      }
      // The notification of a long key has a longer channel than `costOf` assumes, so it may take several turns.
      if (channel.length > MAX_NAME_BYTES && this.#runtime.now() - startMs >= TURN_MS) return count
    }
    delivery.patterns = null
    return count
  }

  /** Encodes a message once per RESP version, and sends it to the subscribers. */
  #push(
    listeners: Iterable<RedisSession> = [],
    { about, from, isLogged, payload: message }: Message,
    write: Writer,
  ): number {
    const byVersion = new Map<RespVersion, Uint8Array>()
    let count = 0
    // Iterate over a copy: a subscriber that does not read is disconnected, which removes it.
    for (const session of [...listeners]) {
      if (isLogged && session.gaps?.has(from)) this.#disconnect([session])
      if (!receives(session, about, from)) continue
      let bytes = byVersion.get(session.version)
      if (bytes === undefined) {
        this.#out.version = session.version
        const isOwn = typeof message === 'function'
        write(this.#out, isOwn ? message(session) : message)
        bytes = this.#out.take()
        if (!isOwn) byVersion.set(session.version, bytes)
      }
      session.wire.push(bytes)
      count++
    }
    return count
  }
}

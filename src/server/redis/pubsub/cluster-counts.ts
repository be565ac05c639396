import type { Runtime, Timer } from '../../../consensus/base/runtime.ts'
import type { Account } from '../../../consensus/flow/memory-budget.ts'
import { OUTAGE_SILENCE_MS, type Requests } from '../../../consensus/node/base/requests.ts'
import type { ChannelKind } from '../../../store/encoding/message-command.ts'
import { Role, type Roles } from '../../../store/encoding/roles.ts'
import { COST_BYTES } from '../resp/parser.ts'
import { Audience, encodeSubscription, type Listeners, readSubscriptions, type Subscription } from './audience.ts'
import { type Channels, KINDS, type SubscriptionKind } from './channels.ts'
import type { Notices } from './notices.ts'

/** Changed counts are announced in notices of about this size, at most one in each pause while more are left. */
const PIECE_BYTES = 64 << 10
const PAUSE_MS = 10

/** A member that has subscribers, and no link to this one, is asked for a sign of life at this interval. */
const CHECK_MS = 500

/** The counts of the other members may take this part of the memory budget. */
const BUDGET_SHARE = 1 / 8

/** Beyond this many different roles, the subscribers of a pattern count for every channel that it matches. */
const MAX_ROLES = 64

/** What another member has announced. */
class Announced {
  readonly audience = new Audience()
  bytes = 0
  /** Some of its names did not fit, so any channel may have a subscriber there. */
  isPartial = false
  /** For how long it has been down without a notice. After an outage it has no clients, or is gone. */
  silentMs = 0
}

function bytesOf(subscription: Subscription | null): number {
  if (subscription === null) return 0
  // Decoded roles take a multiple of their encoded size.
  const rolesBytes = subscription.listeners.reduce((sum, { roles }) => sum + COST_BYTES * (roles?.bytes.length ?? 0), 0)
  return COST_BYTES + 2 * subscription.name.length + rolesBytes
}

/** Counts the subscribers of all members. Each announces its changes, so the counts are half a round trip old. */
export class ClusterCounts {
  readonly #replica: Requests
  readonly #runtime: Runtime
  readonly #channels: Channels
  readonly #notices: Notices
  readonly #memory: Account
  /** The other members that have subscribers, by id. */
  readonly #members = new Map<number, Announced>()
  #hasAsked = false
  #pause: Timer | null = null
  #check: Timer | null = null

  constructor(replica: Requests, runtime: Runtime, channels: Channels, notices: Notices) {
    this.#replica = replica
    this.#runtime = runtime
    this.#channels = channels
    this.#notices = notices
    this.#memory = replica.budget.open()
  }

  /** Whether no member has a subscriber. */
  get isEmpty(): boolean {
    return this.#members.size === 0 && this.#channels.isEmpty
  }

  /** The number of deliveries of a message at all members. */
  receivers(kind: ChannelKind, channel: Buffer): number {
    return this.#channels.receivers(kind, channel) + this.elsewhere(kind, channel)
  }

  /** Like {@link receivers}, for the other members. Patterns take from the time for deliveries. */
  elsewhere(kind: ChannelKind, channel: Buffer): number {
    if (this.#members.size === 0) return 0
    const name = channel.toString('latin1')
    let sum = 0
    for (const { audience, isPartial, silentMs } of this.#members.values()) {
      if (silentMs > OUTAGE_SILENCE_MS) continue
      const matching = audience.hasPatterns ? this.#channels.inTime(() => audience.matching(kind, channel)) : 0
      sum += audience.count(kind, name) + (matching ?? 0) || Number(isPartial)
    }
    return sum
  }

  /** The subscribers of the other members that are not silent, by their ids. */
  *audiences(): Iterable<readonly [id: number, audience: Audience]> {
    for (const [id, { audience, silentMs }] of this.#members) if (silentMs <= OUTAGE_SILENCE_MS) yield [id, audience]
  }

  /** Encodes the subscriptions of all members; null if some are unknown, or they take more than `maxBytes`. */
  encodeAll(maxBytes: number): Uint8Array[] | null {
    for (const { isPartial } of this.#members.values()) if (isPartial) return null
    const parts: Uint8Array[] = []
    let bytes = 0
    for (const subscription of this.#all()) {
      const part = encodeSubscription(subscription)
      bytes += part.length
      if (bytes > maxBytes) return null
      parts.push(part)
    }
    return parts
  }

  *#all(): Iterable<Subscription> {
    for (const kind of KINDS) {
      for (const name of this.#channels.names(kind)) yield this.#own(kind, name)
      for (const [, audience] of this.audiences())
        for (const name of audience.names(kind)) yield audience.find(kind, name) as Subscription
    }
  }

  /** The subscribers of a channel may all read it, so only those of a pattern need their roles. */
  #own(kind: SubscriptionKind, name: string): Subscription {
    const counts = new Map<Roles | null, number>()
    const sessions = this.#channels.subscribers(kind, name)
    if (kind !== 'patterns' && sessions.size > 0) counts.set(null, sessions.size)
    for (const { principal } of kind === 'patterns' ? sessions : []) {
      const isLimited = !principal.roles.has(Role.read) && (counts.size < MAX_ROLES || counts.has(principal.roles))
      const roles = isLimited ? principal.roles : null
      counts.set(roles, (counts.get(roles) ?? 0) + 1)
    }
    return { kind, name, listeners: Array.from(counts, ([roles, count]): Listeners => ({ count, roles })) }
  }

  /** Sends the counts that have changed. Call it before the replies of a turn. */
  announce(): void {
    if (!this.#hasAsked) this.#notices.askForCounts('all')
    this.#hasAsked = true
    const { changed } = this.#channels
    if (changed.size === 0 || this.#pause !== null) return
    const parts: Uint8Array[] = []
    let bytes = 0
    for (const [id, { kind, name }] of changed) {
      if (bytes >= PIECE_BYTES) break
      changed.delete(id)
      parts.push(encodeSubscription(this.#own(kind, name)))
      bytes += (parts.at(-1) as Uint8Array).length
    }
    this.#notices.sendCounts(Buffer.concat(parts))
    if (changed.size === 0) return
    const resume = () => {
      this.#pause = null
      this.announce()
    }
    this.#pause = this.#runtime.after(PAUSE_MS, resume).unref()
  }

  /** Takes the changed counts of another member. */
  received(from: number, bytes: Uint8Array): void {
    const member = this.#members.get(from) ?? new Announced()
    const roomBytes = BUDGET_SHARE * this.#replica.budget.limitBytes - this.#memory.bytes
    let growth = 0
    for (const subscription of readSubscriptions(bytes)) {
      const { kind, name, listeners } = subscription
      growth -= bytesOf(member.audience.find(kind, name))
      member.audience.delete(kind, name)
      if (listeners.length === 0) continue
      if (growth + bytesOf(subscription) > roomBytes) member.isPartial = true
      else {
        member.audience.add(subscription)
        growth += bytesOf(subscription)
      }
    }
    member.bytes += growth
    if (member.bytes > 0 || member.isPartial) this.#members.set(from, member)
    else this.#members.delete(from)
    this.#memory.hold(this.#memory.bytes + growth)
    this.#scheduleCheck()
  }

  /** Call this for each notice of a member. */
  heard(from: number): void {
    const member = this.#members.get(from)
    if (member !== undefined) member.silentMs = 0
  }

  /** Discards the counts of a member whose process has ended. */
  forget(id: number): void {
    this.#memory.release(this.#members.get(id)?.bytes ?? 0)
    this.#members.delete(id)
  }

  /** Exchanges all counts with a member whose counts or whose request for them may have been lost. */
  recount(id: number): void {
    if (!this.#hasAsked) return
    this.forget(id)
    this.#notices.askForCounts(id)
    this.#channels.markAllChanged()
  }

  #scheduleCheck(): void {
    if (this.#members.size > 0) this.#check ??= this.#runtime.after(CHECK_MS, () => this.#checkMembers()).unref()
  }

  #checkMembers(): void {
    this.#check = null
    const { members } = this.#replica.members()
    const hasRoom = 2 * this.#memory.bytes < BUDGET_SHARE * this.#replica.budget.limitBytes
    for (const [id, member] of [...this.#members]) {
      const up = members.find((other) => other.id === id)?.up
      member.silentMs = up ? 0 : member.silentMs + CHECK_MS
      if (up === undefined) this.forget(id)
      else if (member.isPartial && hasRoom) this.recount(id)
      // A third member relays the request and the response around a cut link.
      else if (!up && member.silentMs <= OUTAGE_SILENCE_MS) this.#notices.askForAddresses()
    }
    this.#scheduleCheck()
  }

  close(): void {
    this.#pause?.cancel()
    this.#check?.cancel()
    this.#memory.close()
  }
}

import { fromLatin1, latin1, readU16, readU32, writeU16, writeU32 } from '../../../core/base/bytes.ts'
import { matches } from '../../../store/base/glob.ts'
import type { ChannelKind } from '../../../store/encoding/message-command.ts'
import { Role, type Roles, readRoles } from '../../../store/encoding/roles.ts'
import { KINDS, type SubscriptionKind } from './channels.ts'

/** Subscribers with the same roles. */
export interface Listeners {
  readonly count: number
  /** They get only the messages of channels that they may read; null for all. */
  readonly roles: Roles | null
}

/** The subscribers of a channel or pattern. The name has one character per byte. */
export interface Subscription {
  readonly kind: SubscriptionKind
  readonly name: string
  readonly listeners: readonly Listeners[]
}

const [NAME_AT, ROLES_AT] = [3, 6]

/** The encoding: `u8 kind, u16 length, name, u8 number of listeners`, and for each `u32 count, u16 length, roles`. */
export function encodeSubscription({ kind, name, listeners }: Subscription): Uint8Array {
  let at = NAME_AT + name.length + 1
  const bytes = Buffer.allocUnsafe(listeners.reduce((sum, { roles }) => sum + ROLES_AT + sizeOf(roles), at))
  bytes[0] = KINDS.indexOf(kind)
  writeU16(bytes, 1, name.length)
  bytes.write(name, NAME_AT, 'latin1')
  bytes[at - 1] = listeners.length
  for (const { count, roles } of listeners) {
    writeU32(bytes, at, count)
    writeU16(bytes, at + 4, sizeOf(roles))
    if (roles !== null) bytes.set(roles.bytes, at + ROLES_AT)
    at += ROLES_AT + sizeOf(roles)
  }
  return bytes
}

function sizeOf(roles: Roles | null): number {
  return roles?.bytes.length ?? 0
}

/** Decodes concatenated subscriptions, up to the first that is malformed. */
export function* readSubscriptions(bytes: Uint8Array): Iterable<Subscription> {
  for (let at = 0; at < bytes.length;) {
    const kind = KINDS[bytes[at] as number]
    const nameEnd = at + NAME_AT + readU16(bytes, at + 1)
    if (kind === undefined || !(nameEnd < bytes.length)) return
    const name = latin1(bytes, at + NAME_AT, nameEnd)
    const listeners: Listeners[] = []
    for (at = nameEnd + 1; listeners.length < (bytes[nameEnd] as number);) {
      const end = at + ROLES_AT + readU16(bytes, at + 4)
      if (!(end <= bytes.length)) return
      listeners.push({ count: readU32(bytes, at), roles: readRoles(bytes, at + ROLES_AT, end) })
      at = end
    }
    yield { kind, name, listeners }
  }
}

function total(listeners: readonly Listeners[], channel?: Uint8Array): number {
  let sum = 0
  for (const { count, roles } of listeners) if (!channel || (roles?.has(Role.read, channel) ?? true)) sum += count
  return sum
}

/** Counts the receivers of messages among subscribers that are not clients of this replica. Scripts use it too. */
export class Audience {
  readonly #counts = { channels: new Map<string, number>(), shardChannels: new Map<string, number>() }
  readonly #patterns = new Map<string, { readonly pattern: Uint8Array; readonly listeners: Listeners[] }>()

  get hasPatterns(): boolean {
    return this.#patterns.size > 0
  }

  add({ kind, name, listeners }: Subscription): void {
    if (kind !== 'patterns') this.#counts[kind].set(name, this.count(kind, name) + total(listeners))
    else if (this.#patterns.has(name)) this.#patterns.get(name)?.listeners.push(...listeners)
    else this.#patterns.set(name, { pattern: fromLatin1(name), listeners: [...listeners] })
  }

  delete(kind: SubscriptionKind, name: string): void {
    this.#named(kind).delete(name)
  }

  names(kind: SubscriptionKind): Iterable<string> {
    return this.#named(kind).keys()
  }

  /** Null unless the name was added, if only without listeners. */
  find(kind: SubscriptionKind, name: string): Subscription | null {
    if (!this.#named(kind).has(name)) return null
    const pattern = kind === 'patterns' ? this.#patterns.get(name) : undefined
    return { kind, name, listeners: pattern?.listeners ?? [{ count: this.count(kind, name), roles: null }] }
  }

  /** The subscribers of exactly this name. */
  count(kind: SubscriptionKind, name: string): number {
    return kind === 'patterns' ? total(this.#patterns.get(name)?.listeners ?? []) : (this.#counts[kind].get(name) ?? 0)
  }

  /** The number of deliveries of a message to the subscribers of patterns. */
  matching(kind: ChannelKind, channel: Uint8Array): number {
    let count = 0
    for (const { pattern, listeners } of kind === 'channels' ? this.#patterns.values() : [])
      if (matches(pattern, channel)) count += total(listeners, channel)
    return count
  }

  #named(kind: SubscriptionKind): Map<string, unknown> {
    return kind === 'patterns' ? this.#patterns : this.#counts[kind]
  }
}

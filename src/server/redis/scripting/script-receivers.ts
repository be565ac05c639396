/**
 * Subscribers are not replicated, so a script carries what `PUBLISH` returns in it. If it uses the count of a channel
 * that it does not carry, it is rolled back and repeated with that count.
 *
 * `Script.receivers` has a notice id (`LoggedMessage.after`), a byte that says whether the subscriptions behind it are
 * all that exist, and those subscriptions (audience.ts). It is empty if there is neither a notice nor a subscriber.
 */

import { latin1 } from '../../../core/base/bytes.ts'
import { meter } from '../../../store/base/meter.ts'
import { EMPTY, MAX_VALUE_BYTES } from '../../../store/encoding/commands.ts'
import type { NoticeId } from '../../../store/encoding/message-command.ts'
import { type ChannelKind, NOTICE_ID_BYTES, writeNoticeId } from '../../../store/encoding/message-command.ts'
import { Audience, encodeSubscription, readSubscriptions } from '../pubsub/audience.ts'
import type { ClusterCounts } from '../pubsub/cluster-counts.ts'
import { MAX_NAME_BYTES } from '../resp/parser.ts'

const HEADER_BYTES = NOTICE_ID_BYTES + 1

/** The cost of decoding the subscriptions, in ns and in bytes of memory for each of their bytes. */
const TABLE_BYTE_WORK = 100
const TABLE_BYTE_MEMORY = 32

/** A script that lacks the counts of more channels is repeated with all subscriptions. */
const MAX_MISSING = 64

/** Looks up the counts for one run of a script, on every replica. */
export class CarriedReceivers {
  readonly #isComplete: boolean
  readonly #audience = new Audience()
  readonly #missing = new Audience()
  readonly #missed: Uint8Array[] = []

  constructor(bytes: Uint8Array) {
    meter.spend(TABLE_BYTE_WORK * bytes.length)
    meter.reserve(TABLE_BYTE_MEMORY * bytes.length)
    this.#isComplete = bytes[NOTICE_ID_BYTES] !== 0
    for (const subscription of readSubscriptions(bytes.subarray(HEADER_BYTES))) this.#audience.add(subscription)
  }

  /** The channels whose counts were not carried, as subscriptions; empty for too many. Null if there were none. */
  get missing(): Uint8Array | null {
    if (this.#missed.length === 0) return null
    return this.#missed.length > MAX_MISSING ? EMPTY : Buffer.concat(this.#missed)
  }

  /** Returns 0 for a count that is missing, so that one run finds all of those. */
  count(kind: ChannelKind, channel: Uint8Array): number {
    const name = latin1(channel)
    const isKnown = this.#isComplete || (this.#audience.find(kind, name) ?? this.#missing.find(kind, name)) !== null
    if (!isKnown && this.#missed.length <= MAX_MISSING) {
      this.#missing.add({ kind, name, listeners: [] })
      this.#missed.push(encodeSubscription({ kind, name, listeners: [] }))
    }
    return this.#audience.count(kind, name) + this.#audience.matching(kind, channel)
  }
}

/** Only this many of the first keys and arguments can be a part of a predicted channel. */
const SEARCHED = 32

/** The number of ways to name a channel that are remembered for a script. */
const MAX_TEMPLATES = 16

/** Later calls of a script whose channels cannot be predicted carry all subscriptions, up to this size. */
const MAX_EAGER_BYTES = 4096

/** A channel whose name has the parameter with this index between two texts; -1 for none. */
interface Template {
  readonly kind: ChannelKind
  readonly prefix: string
  readonly index: number
  readonly suffix: string
}

/** What a port has learned about the channels whose counts a script uses. */
export class ScriptChannels {
  /** The newest is the last. */
  templates: readonly Template[] = []
  isUnpredictable = false

  /** Remembers how a channel is built from the longest parameter that its name contains. */
  learn(kind: ChannelKind, name: string, parameters: readonly Buffer[]): void {
    let template: Template = { kind, prefix: name, index: -1, suffix: '' }
    let length = 0
    for (const [index, parameter] of parameters.slice(0, SEARCHED).entries()) {
      const at = parameter.length > length && parameter.length <= name.length ? name.indexOf(latin1(parameter)) : -1
      if (at < 0) continue
      length = parameter.length
      template = { kind, prefix: name.slice(0, at), index, suffix: name.slice(at + length) }
    }
    const others = this.templates.filter((other) => JSON.stringify(other) !== JSON.stringify(template))
    this.templates = [...others, template].slice(-MAX_TEMPLATES)
  }
}

/** Builds `Script.receivers` for the attempts of one call of a script, at its port. */
export class CallReceivers {
  readonly #counts: ClusterCounts
  readonly #channels: ScriptChannels
  /** The keys, as the client has named them, and the arguments. */
  readonly #parameters: readonly Buffer[]
  readonly #after: NoticeId | null
  /** What the first attempt lacked; null once the call needs all subscriptions. */
  #missed: readonly Template[] | null = []

  constructor(counts: ClusterCounts, channels: ScriptChannels, parameters: readonly Buffer[], after: NoticeId | null) {
    this.#counts = counts
    this.#channels = channels
    this.#parameters = parameters
    this.#after = after
  }

  /** Records {@link CarriedReceivers.missing} of an attempt. Returns false if no further attempt can succeed. */
  learn(missing: Uint8Array): boolean {
    const missed: Template[] = []
    for (const { kind, name } of readSubscriptions(missing)) {
      this.#channels.learn(kind as ChannelKind, name, this.#parameters)
      missed.push({ kind: kind as ChannelKind, prefix: name, index: -1, suffix: '' })
    }
    if (this.#missed === null) return false
    // A name that has changed since the first attempt may change again.
    this.#missed = this.#missed.length > 0 || missed.length === 0 ? null : missed
    this.#channels.isUnpredictable ||= this.#missed === null
    return true
  }

  encode(): Uint8Array {
    const counts = this.#counts
    if (this.#after === null && counts.isEmpty) return EMPTY
    const maxBytes = this.#missed === null ? MAX_VALUE_BYTES - HEADER_BYTES : MAX_EAGER_BYTES
    const all = counts.isEmpty || this.#channels.isUnpredictable ? counts.encodeAll(maxBytes) : null
    const header = Buffer.allocUnsafe(HEADER_BYTES).fill(0)
    writeNoticeId(header, 0, this.#after)
    header[NOTICE_ID_BYTES] = Number(all !== null)
    const parts = all ?? this.#predicted()
    return parts.length === 0 ? header : Buffer.concat([header, ...parts])
  }

  #predicted(): Uint8Array[] {
    const parts = new Map<string, Uint8Array>()
    for (const { kind, prefix, index, suffix } of [...this.#channels.templates, ...(this.#missed ?? [])]) {
      const parameter = this.#parameters[index] ?? EMPTY
      if (prefix.length + parameter.length + suffix.length > MAX_NAME_BYTES) continue
      const name = prefix + latin1(parameter) + suffix
      const listeners = [{ count: this.#counts.receivers(kind, Buffer.from(name, 'latin1')), roles: null }]
      parts.set(`${kind} ${name}`, encodeSubscription({ kind, name, listeners }))
    }
    return [...parts.values()]
  }
}

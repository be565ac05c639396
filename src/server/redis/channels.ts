import { effortOf, matches } from '../../store/glob.ts'
import { Role } from '../../store/roles.ts'
import { COST_BYTES, MAX_NAME_BYTES } from './parser.ts'
import { Reply, type Version } from './reply.ts'
import type { Session } from './session.ts'

/** What clients subscribe to: the sets of a session with these names hold it. */
export const KINDS = ['channels', 'patterns', 'shardChannels'] as const
export type Kind = (typeof KINDS)[number]

/**
 * How the channels of keyspace.ts begin, and the patterns for them: each message there is for those who may read its
 * key.
 */
export const OF_KEYS = '__key'
/** On this channel Sentinels say that there is another master. */
export const SWITCHED = '+switch-master'

/** What one subscription costs: its bytes in memory, and the steps that its pattern may take with each message. */
export function costOf(kind: Kind, name: string): number {
  const effort = kind === 'patterns' ? effortOf(Buffer.from(name, 'latin1')) : 0
  return COST_BYTES + name.length + effort * MAX_NAME_BYTES
}

function isOfSwitches(kind: Kind, name: string): boolean {
  if (kind === 'patterns') return matches(Buffer.from(name, 'latin1'), Buffer.from(SWITCHED))
  return kind === 'channels' && name === SWITCHED
}

type Message = Buffer | ((session: Session) => Buffer)
type Writer = (out: Reply, message: Buffer) => void

/** Who of the clients of this replica listens to what. Names have one character per byte. */
export class Channels {
  readonly #listeners = {
    channels: new Map<string, Set<Session>>(),
    patterns: new Map<string, Set<Session>>(),
    shardChannels: new Map<string, Set<Session>>(),
  }
  /** Those who listen to channels of keys; one counts for each name. */
  #ofKeys = 0
  /** The same for {@link SWITCHED}. */
  #ofSwitches = 0
  readonly #out = new Reply()

  /** Whether anybody listens to what happens to keys. */
  get listensToKeys(): boolean {
    return this.#ofKeys > 0
  }

  /** Whether anybody listens to what Sentinels say. */
  get listensToSwitches(): boolean {
    return this.#ofSwitches > 0
  }

  add(kind: Kind, name: string, session: Session): void {
    if (session[kind].has(name)) return
    if (name.startsWith(OF_KEYS)) this.#ofKeys++
    if (isOfSwitches(kind, name)) this.#ofSwitches++
    session[kind].add(name)
    session.listenedCost += costOf(kind, name)
    const listeners = this.#listeners[kind].get(name)
    if (listeners === undefined) this.#listeners[kind].set(name, new Set([session]))
    else listeners.add(session)
  }

  delete(kind: Kind, name: string, session: Session): void {
    if (!session[kind].delete(name)) return
    if (name.startsWith(OF_KEYS)) this.#ofKeys--
    if (isOfSwitches(kind, name)) this.#ofSwitches--
    session.listenedCost -= costOf(kind, name)
    const listeners = this.#listeners[kind].get(name) as Set<Session>
    listeners.delete(session)
    if (listeners.size === 0) this.#listeners[kind].delete(name)
  }

  /** The client is gone, or begins again. */
  leave(session: Session): void {
    for (const kind of KINDS) {
      for (const name of [...session[kind]]) this.delete(kind, name, session)
    }
  }

  /** The names that somebody listens to. */
  names(kind: Kind): Iterable<string> {
    return this.#listeners[kind].keys()
  }

  count(kind: Kind, name: string): number {
    return this.#listeners[kind].get(name)?.size ?? 0
  }

  /**
   * Gives a message to all who listen here, and may read `about`; returns how often. A function makes the message for
   * each of them.
   * @param about the key that it tells about, or by default the channel; null for what everybody may know
   */
  publish(
    kind: 'channels' | 'shardChannels',
    channel: Buffer,
    message: Message,
    about: Uint8Array | null = channel,
  ): number {
    const name = channel.toString('latin1')
    const word = kind === 'channels' ? 'message' : 'smessage'
    let count = this.#push(this.#listeners[kind].get(name), about, message, (out, bytes) => {
      out.push(3)
      out.text(word)
      out.bytes(channel)
      out.bytes(bytes)
    })
    if (kind === 'shardChannels') return count
    for (const [pattern, listeners] of this.#listeners.patterns) {
      const own = Buffer.from(pattern, 'latin1')
      if (!matches(own, channel)) continue
      count += this.#push(listeners, about, message, (out, bytes) => {
        out.push(4)
        out.text('pmessage')
        out.bytes(own)
        out.bytes(channel)
        out.bytes(bytes)
      })
    }
    return count
  }

  /** The bytes of one message are the same for all who speak one version. */
  #push(listeners: Iterable<Session> = [], about: Uint8Array | null, message: Message, write: Writer): number {
    const byVersion = new Map<Version, Buffer>()
    let count = 0
    // One that does not read is closed, and leaves.
    for (const session of [...listeners]) {
      if (about !== null && !session.principal.roles.has(Role.read, about)) continue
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

import { type Differences, differencesIn } from '../../../../src/consensus/transport/differences.ts'
import type {
  Claim,
  HandshakeState,
  Identity,
  Refusal,
  Transport,
  TransportHandlers,
  Verdict,
} from '../../../../src/consensus/transport/transport.ts'
import { decodeFrame } from '../../../../src/core/codec/core.ts'
import { sealedFrames, type Unsealed, unsealed } from '../../../../src/core/codec/frame.ts'
import type { Membership } from '../../../../src/core/protocol/membership.ts'
import type { AnyMessage } from '../../../../src/core/protocol/messages.ts'
import { Violation } from '../checks/violation.ts'
import type { SimulatedProcess } from '../cluster/process.ts'

/** Is notified of what one replica sends and receives. */
export interface TransportWatch {
  /** Whether outgoing messages are dropped, as if the process had crashed within its turn. */
  isMuted(): boolean
  /** The frame leaves the replica, so everything it relies on must be durable. `taken`: there is a link for it. */
  sent(to: number, messages: readonly AnyMessage[], bytes: Uint8Array, taken: boolean): void
  /** This many bytes to the peer are in flight. */
  buffered(bytes: number): void
  /** The link to a peer was closed because too many bytes were in flight. */
  overflowed(): void
  /** A frame has arrived as differences. */
  expanded(): void
  received(from: number, messages: readonly AnyMessage[], bytes: Uint8Array): void
  /** The replica identifies itself to a peer. */
  claims(standing: HandshakeState): void
  /** The replica welcomes the peer, or accepts its welcome. */
  admits(peer: number, claim: Claim): void
  refused(reason: Refusal): void
  /** A promise is pending until `settled` is called. */
  unsettled(): void
  settled(): void
}

export interface WatchedTransportOptions {
  readonly inner: Transport
  readonly process: SimulatedProcess
  /** Returns the members of an epoch; null if its frames are of no interest. */
  readonly membersOf: (epoch: number) => Membership | null
  /** Sends every message in a frame of its own, so that each has its own fate. */
  readonly split: boolean
  readonly watch: TransportWatch
}

/** The transport of a simulated process: watched, and silent while the process does not run. */
export class WatchedTransport implements Transport {
  readonly #options: WatchedTransportOptions
  /** By peer, how often its links were dropped. Frames from before a drop are discarded. */
  readonly #drops: number[] = []
  /** How often the transport changed its identity. Events from before a change are discarded. */
  #generation = 0
  /** Peers whose link is up, as far as the process knows. */
  readonly #linked = new Set<number>()
  /** By peer, the sending and the receiving end of its newest connection to this replica. */
  readonly #ends = new Map<number, readonly [Differences | null, Differences | null]>()
  #handlers: TransportHandlers | null = null
  /** Between two epochs the replica has no links, and responds to no peer. */
  #isAlone = false

  constructor(options: WatchedTransportOptions) {
    this.#options = options
  }

  start(handlers: TransportHandlers): Promise<void> {
    const { inner, process, watch } = this.#options
    this.#handlers = handlers
    return inner.start({
      frame: (from, sent) => {
        const bytes = this.#asDifferences(from, sent)
        // The bytes are gone when this returns.
        const kept = process.paused ? bytes.slice() : bytes
        const drops = this.#drops[from]
        this.#hear(() => {
          if (this.#drops[from] !== drops) return
          if (bytes !== sent) watch.expanded()
          watch.received(from, this.#messagesOf(kept), kept)
          handlers.frame(from, kept)
        })
        return true
      },
      receiving: (from) => this.#hear(() => handlers.receiving(from)),
      handshakeState: () => {
        const standing = handlers.handshakeState()
        if (!this.#isAlone) watch.claims(standing)
        return standing
      },
      admit: (peer, claim, dialled, as) => this.#admit(handlers, peer, claim, dialled, as),
      up: (peer, identity) =>
        this.#hear(() => {
          this.#linked.add(peer)
          handlers.up(peer, identity)
        }),
      down: (peer) => this.#hear(() => this.#onDown(peer)),
      refused: (peer, reason, clusterId) =>
        this.#hear(() => {
          watch.refused(reason)
          handlers.refused(peer, reason, clusterId)
        }),
      dropped: (reason, what) => {
        if (what.endsWith('backlog')) watch.overflowed()
        this.#hear(() => handlers.dropped(reason, what))
      },
    })
  }

  send(peer: number, bytes: Uint8Array): boolean {
    return this.#send('send', peer, bytes)
  }

  sendBulk(peer: number, bytes: Uint8Array): boolean {
    return this.#send('sendBulk', peer, bytes)
  }

  bulkInFlight(peer: number): number {
    return this.#options.inner.bulkInFlight(peer)
  }

  #send(method: 'send' | 'sendBulk', peer: number, bytes: Uint8Array): boolean {
    const { inner, process, split, watch } = this.#options
    if (watch.isMuted()) return false
    if (process.blockedMs > 0 && process.paused) {
      // What follows a long command leaves when that has ended.
      const kept = bytes.slice()
      process.run(() => this.#send(method, peer, kept))
      return true
    }
    const messages = this.#messagesOf(bytes)
    let taken = true
    for (const part of split ? partsOf(bytes) : [bytes]) taken = inner[method](peer, part) && taken
    watch.sent(peer, messages, bytes, taken)
    return taken
  }

  buffered(peer: number): number {
    const bytes = this.#options.inner.buffered(peer)
    this.#options.watch.buffered(bytes)
    return bytes
  }

  drop(peer: number): void {
    this.#drops[peer] = (this.#drops[peer] ?? 0) + 1
    this.#options.inner.drop(peer)
  }

  become(identity: Identity, peers: ReadonlyMap<number, string>): void {
    this.#generation++
    this.#isAlone = peers.size === 0
    this.#options.inner.become(identity, peers)
    // Reports links that broke while the process was paused, and of which it was not notified yet.
    for (const peer of [...this.#linked]) this.#onDown(peer)
  }

  dial(peer: number, address: string, as?: number): void {
    this.#options.inner.dial(peer, address, as)
  }

  probe(address: string, id: number): Promise<Claim> {
    return this.#options.inner.probe(address, id)
  }

  close(): Promise<void> {
    return this.#options.inner.close()
  }

  /**
   * Shortens and expands a frame, as the ends of a real connection do. Both happen on arrival, because a simulated link
   * loses and reorders frames without closing.
   */
  #asDifferences(from: number, frame: Uint8Array): Uint8Array {
    const [sender, receiver] = this.#ends.get(from) ?? []
    if (!sender || !receiver) return frame
    const expanded = receiver.expand(sender.shorten(frame))
    if (Buffer.compare(expanded, frame) === 0) return expanded
    throw new Violation('Links', `a frame of replica ${from} has changed on its way as differences`)
  }

  /** Runs the action when the process runs, unless the transport has changed its identity meanwhile. */
  #hear(action: () => void): void {
    const generation = this.#generation
    this.#options.process.run(() => {
      if (this.#generation === generation) action()
    })
  }

  #onDown(peer: number): void {
    if (this.#linked.delete(peer)) this.#handlers?.down(peer)
  }

  #admit(handlers: TransportHandlers, peer: number, claim: Claim, dialled: boolean, as: number): Promise<Verdict> {
    const { process, watch } = this.#options
    if (!dialled) this.#ends.set(peer, [differencesIn(claim), differencesIn(claim)])
    watch.unsettled()
    return new Promise<Verdict>((resolve, reject) => {
      process.run(() => handlers.admit(peer, claim, dialled, as).then(resolve, reject))
    })
      .then((verdict) => {
        if ((verdict === 'yes' || verdict === 'again') && !process.ended) watch.admits(peer, claim)
        return verdict
      })
      .finally(() => watch.settled())
  }

  #messagesOf(bytes: Uint8Array): AnyMessage[] {
    const messages: AnyMessage[] = []
    const { epoch, content } = unsealed(bytes) as Unsealed
    const members = this.#options.membersOf(epoch)
    if (members !== null) decodeFrame(content, members, (message) => messages.push(message))
    return messages
  }
}

/** Splits a frame into one frame per message. */
function partsOf(sealed: Uint8Array): Uint8Array[] {
  const { epoch, content: bytes } = unsealed(sealed) as Unsealed
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const parts: Uint8Array[] = []
  for (let at = 0; at < bytes.length;) {
    const end = at + 4 + view.getUint32(at, true)
    parts.push(...sealedFrames([bytes.subarray(at, end)], epoch))
    at = end
  }
  return parts
}

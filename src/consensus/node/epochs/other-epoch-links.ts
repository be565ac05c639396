import { decodeFrame, encodeMessage } from '../../codec/core.ts'
import { epochOf, sealedFrames, unsealed } from '../../codec/frame.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import type { Executed } from '../../protocol/executed.ts'
import { initialMembership } from '../../protocol/membership.ts'
import {
  type CheckpointMessage,
  isCoreMessage,
  isLogMessage,
  type LogMessage,
  MessageType,
  type VersionRequired,
} from '../../protocol/messages.ts'
import type { CheckpointHeader, CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Claim, Transport } from '../../transport/transport.ts'
import { CheckpointFetcher, type Needed } from '../checkpoints/checkpoint-fetcher.ts'
import { CheckpointSender } from '../checkpoints/checkpoint-sender.ts'
import type { Clock } from '../clock.ts'
import type { Logger } from '../logger.ts'

/** The epoch of frames between replicas of different epochs: they carry checkpoints, and nothing else. */
export const GUEST_EPOCH = 0xffff_ffff

const POLL_MS = 25

/** Peers are in a later epoch for so long: until then this replica may get there by itself. */
const AHEAD_MS = 500

/** So long nobody of the later epoch was linked: then this replica follows to an earlier one that others have. */
const LOST_MS = 5000

/** Nobody's votes are counted by it: it only bounds what is read of a checkpoint message. */
const PLACEHOLDER_MEMBERS = initialMembership(['anybody:1'])

export interface OtherEpochLinksOptions {
  readonly store: CheckpointStore
  readonly transport: Pick<Transport, 'send' | 'buffered'>
  readonly clock: Clock
  readonly logger: Logger
  /** The epoch that this replica's checkpoints are of; -1 for a joiner, which has none. */
  readonly epoch: number
  /**
   * The epoch that this replica is in, or follows: it may get into the next one by itself, so it waits for a while. -1
   * for a joiner that follows none.
   */
  readonly reached: () => number
  /** Whether the disk has space for so many bytes. */
  readonly hasSpace: (bytes: number) => boolean
  /** Whether this replica can get into the later epoch only by a peer's checkpoint, and now. */
  readonly mayEnter: (epoch: number) => boolean
  /** Enters the epoch of the checkpoint. Rejects with `corrupt` or `malformed` if it is of no use. */
  readonly enter: (reader: CheckpointReader, clusterId: string) => Promise<void>
  /** Anything that came between epochs; checkpoints are taken care of. */
  readonly heard: (from: number, message: CheckpointMessage | LogMessage | VersionRequired) => void
  /**
   * A peer needs a checkpoint of this epoch, and there is none with a state yet. Returns how much of it is written, in
   * percent.
   */
  readonly stateNeeded: () => number
  readonly failed: (error: Error) => void
}

/** The later epoch of peers that are linked. */
interface Later {
  readonly epoch: number
  readonly clusterId: string
  readonly sinceMs: number
  readonly fetcher: CheckpointFetcher
}

/**
 * Links between replicas of different epochs (protocol.md §11). The one that is behind fetches a checkpoint, which is
 * all that it gets: no request of an earlier epoch is answered, and nothing it says counts anywhere. A replica that is
 * to join also gets what executes (learner-feed.ts).
 */
export class OtherEpochLinks {
  readonly #options: OtherEpochLinksOptions
  readonly #sender: CheckpointSender
  /** By peer, while it may be sent to: what it said of itself. */
  readonly #peers = new Map<number, Claim>()
  #later: Later | null = null
  /** When a peer of the later epoch was last linked, in ms. */
  #linkedMs = 0
  #armed = false
  #stopped = false
  /** Null while there is nothing to look after. */
  #stopTimer: (() => void) | null = null

  constructor(options: OtherEpochLinksOptions) {
    const { store, epoch, logger, transport } = options
    this.#options = options
    this.#sender = new CheckpointSender({
      store,
      epoch,
      logger,
      arm: () => this.#arm(),
      send: (peer, message) => this.send(peer, message),
      unsentBytes: (peer) => transport.buffered(peer),
      wanted: () => options.stateNeeded(),
    })
  }

  /** See {@link CheckpointFetcher.waitsFor}: of a checkpoint of a later epoch. */
  get waitsFor(): string | null {
    return this.#later?.fetcher.waitsFor ?? null
  }

  /** The epoch in which peers are, if it is later than this replica's; otherwise null. */
  get laterEpoch(): number | null {
    return this.#later?.epoch ?? null
  }

  /** A peer of another epoch may be sent to. */
  up(peer: number, claim: Claim): void {
    this.#peers.set(peer, claim)
    if (claim.epoch > (this.#later?.epoch ?? this.#options.epoch)) this.#follow(claim)
  }

  #follow({ epoch, clusterId }: Claim): void {
    if (clusterId === null) return
    const nowMs = this.#options.clock.now()
    const isBehind = this.#later !== null && this.#later.epoch > this.#options.reached()
    const sinceMs = isBehind ? (this.#later as Later).sinceMs : nowMs
    this.#later = { epoch, clusterId, sinceMs, fetcher: this.#fetcher(epoch, clusterId) }
    this.#linkedMs = nowMs
    this.#startPolling()
  }

  /**
   * Only some may have begun the later epoch, and be gone: the others can begin it without them, but perhaps not
   * without this replica, which must be in their epoch for that.
   */
  #followOthers({ epoch }: Later, nowMs: number): void {
    const claims = [...this.#peers.values()]
    if (claims.some((claim) => claim.epoch === epoch)) this.#linkedMs = nowMs
    if (nowMs - this.#linkedMs < LOST_MS) return
    const reached = Math.max(this.#options.epoch, this.#options.reached())
    const others = claims.filter((claim) => claim.epoch > reached && claim.epoch < epoch)
    const [latest] = others.sort((a, b) => b.epoch - a.epoch)
    if (latest !== undefined) this.#follow(latest)
  }

  down(peer: number): void {
    this.#peers.delete(peer)
    this.#later?.fetcher.down(peer)
  }

  /** A frame between epochs; see `TransportHandlers.frame`. Throws an `EpaxosError` for a malformed one. */
  receive(from: number, bytes: Uint8Array): boolean {
    const frame = unsealed(bytes)
    if (frame === null) return false
    decodeFrame(frame.content, PLACEHOLDER_MEMBERS, (message) => {
      if (isCoreMessage(message) || message.type === MessageType.notice) return
      this.#options.heard(from, message)
      if (isLogMessage(message) || message.type === MessageType.versionRequired) return
      if (message.type !== MessageType.checkpointAsk) return this.#later?.fetcher.receive(from, message)
      this.#sender.receive(from, message, NOTHING, this.#options.clock.now())
      this.#startPolling()
    })
    return true
  }

  /** Whether a frame is one between epochs. */
  static isFor(bytes: Uint8Array): boolean {
    return epochOf(bytes) === GUEST_EPOCH
  }

  stop(): void {
    this.#stopped = true
    this.#stopTimer?.()
    this.#sender.stop()
  }

  send(peer: number, message: CheckpointMessage | LogMessage | VersionRequired): void {
    for (const frame of sealedFrames([encodeMessage(message)], GUEST_EPOCH)) this.#options.transport.send(peer, frame)
  }

  #fetcher(epoch: number, clusterId: string): CheckpointFetcher {
    const { store, logger, hasSpace, enter, failed } = this.#options
    return new CheckpointFetcher({
      store,
      epoch,
      logger,
      hasSpace,
      failed,
      needed: () => ANY_CHECKPOINT,
      send: (peer, message) => this.send(peer, message),
      senders: () => [...this.#peers].filter(([, claim]) => claim.epoch === epoch).map(([peer]) => peer),
      isUseful: (header: CheckpointHeader) => header.epoch === epoch,
      idOf: (peer) => peer,
      install: async (checkpoint) => {
        const reader = checkpoint.read()
        try {
          await enter(reader, clusterId)
        } finally {
          reader.close()
        }
        void checkpoint.discard()
      },
    })
  }

  /** Whether it is time to fetch a checkpoint of the later epoch. */
  #isTime({ epoch, sinceMs }: Later): boolean {
    const { clock, reached, mayEnter } = this.#options
    return (reached() < 0 || clock.now() - sinceMs >= AHEAD_MS) && mayEnter(epoch)
  }

  #arm(): void {
    if (this.#armed || this.#stopped) return
    this.#armed = true
    this.#options.clock.soon(() => {
      this.#armed = false
      if (!this.#stopped) this.#sender.background()
    })
  }

  #startPolling(): void {
    if (!this.#stopped) this.#stopTimer ??= this.#options.clock.every(POLL_MS, () => this.#poll())
  }

  #poll(): void {
    const nowMs = this.#options.clock.now()
    this.#sender.poll(nowMs)
    if (this.#later !== null) this.#followOthers(this.#later, nowMs)
    this.#later?.fetcher.poll(nowMs, this.#isTime(this.#later))
    if (this.#later !== null || this.#sender.isOpen) return
    this.#stopTimer?.()
    this.#stopTimer = null
  }
}

/** An ask from another epoch: each checkpoint is of use. */
const ANY_CHECKPOINT: Needed = { lacking: { row: 0, slot: 1 }, executed: { prefix: [0], runs: [] } }

/** Whoever comes from another epoch has executed nothing of this one. */
const NOTHING: Executed = { prefix: [], runs: [] }

/** Whether a peer's bytes are at fault, and not this replica. */
export function isForeign(error: unknown): error is EpaxosError {
  return error instanceof EpaxosError && (error.code === ErrorCode.malformed || error.code === ErrorCode.tooLarge)
}

import { decodeFrame, encodeMessage } from '../../../core/codec/core.ts'
import { sealedFrames, unsealed } from '../../../core/codec/frame.ts'
import type { Executed } from '../../../core/protocol/executed.ts'
import { initialMembership } from '../../../core/protocol/membership.ts'
import {
  type CheckpointMessage,
  isCoreMessage,
  isLogMessage,
  isNoticeMessage,
  type LogMessage,
  MessageType,
  type VersionRequired,
} from '../../../core/protocol/messages.ts'
import type { Clock } from '../../base/clock.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { CheckpointHeader, CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Claim, Identity, Transport } from '../../transport/transport.ts'
import type { Logger } from '../base/logger.ts'
import { CheckpointFetcher, type Needed } from '../checkpoints/checkpoint-fetcher.ts'
import { CheckpointSender } from '../checkpoints/checkpoint-sender.ts'
import type { Member } from '../member/member.ts'
import type { JoinProcess } from './join-process.ts'

/** The epoch number in cross-epoch frames, which carry no consensus messages. */
export const GUEST_EPOCH = 0xffff_ffff

const POLL_MS = 25

/** How long peers must be in a later epoch before their checkpoint is fetched: this replica may get there unaided. */
const AHEAD_MS = 500

/** After this long without a peer of the latest known epoch, the replica follows peers in an earlier one. */
const LOST_MS = 5000

/** The decoder needs a membership, but cross-epoch messages do not depend on one, so any will do. */
const PLACEHOLDER_MEMBERS = initialMembership(['anybody:1'])

export interface OtherEpochLinksOptions {
  readonly store: CheckpointStore
  readonly transport: Pick<Transport, 'send' | 'buffered'>
  readonly clock: Clock
  readonly logger: Logger
  /** The epoch of this replica's checkpoints; -1 for a learner (a replica that is joining), which has none. */
  readonly epoch: number
  readonly node: {
    readonly identity: Identity
    readonly member: Member | null
    readonly joining: JoinProcess | null
    readonly isClosing: boolean
  }
  /** Called when a peer turns out to be in a later epoch. */
  readonly ending: () => void
  /** Enters the epoch of the checkpoint. Rejects with `corrupt` or `malformed` if the checkpoint is unusable. */
  readonly enter: (reader: CheckpointReader, clusterId: string) => Promise<void>
  /** Called for every cross-epoch message, including those of checkpoint transfers, which this class handles itself. */
  readonly heard: (from: number, message: CheckpointMessage | LogMessage | VersionRequired) => void
  readonly failed: (error: Error) => void
}

/** A later epoch that connected peers are in. */
interface Later {
  readonly epoch: number
  readonly clusterId: string
  readonly sinceMs: number
  readonly fetcher: CheckpointFetcher
}

/**
 * Links between replicas of different epochs (protocol.md §11). The replica that is behind can only fetch a checkpoint:
 * its consensus messages are ignored. A learner also receives the batches that have executed since its checkpoint.
 */
export class OtherEpochLinks {
  /** The epoch of the peers, if it is later than this replica's; otherwise null. */
  laterEpoch: number | null = null
  /** Whether a fetched checkpoint is being installed. No other is fetched meanwhile, even of a still later epoch. */
  isInstalling = false
  readonly #options: OtherEpochLinksOptions
  readonly #sender: CheckpointSender
  /** What each connected peer has said about itself in the handshake, by id. */
  readonly #peers = new Map<number, Claim>()
  #later: Later | null = null
  /** When a peer of the later epoch was last connected, in ms. */
  #linkedMs = 0
  #armed = false
  #stopped = false
  /** Null while there is nothing to poll. */
  #stopTimer: (() => void) | null = null

  constructor(options: OtherEpochLinksOptions) {
    const { store, epoch, logger, transport, node } = options
    this.#options = options
    this.#sender = new CheckpointSender({
      store,
      epoch,
      logger,
      arm: () => this.#arm(),
      send: (peer, message) => this.send(peer, message),
      unsentBytes: (peer) => transport.buffered(peer),
      // Any checkpoint of this epoch is sufficient.
      wanted: () => node.member?.checkpointer?.neededByPeer(true) ?? 0,
    })
  }

  /** Describes what the fetch of a later epoch's checkpoint is waiting for; null if there is no fetch. */
  get waitsFor(): string | null {
    return this.#later?.fetcher.waitsFor ?? null
  }

  /** Returns the metrics of checkpoint transfers, given those of the transfers within the epoch. */
  transferMetrics(within: Pick<Metrics, 'checkpointSentBytes' | 'checkpointRequestsDeferred'>): Partial<Metrics> {
    const sent = {
      checkpointSentBytes: within.checkpointSentBytes + this.#sender.sentBytes,
      checkpointRequestsDeferred: within.checkpointRequestsDeferred + this.#sender.notYet,
    }
    const progress = this.#later?.fetcher.progress ?? null
    if (progress === null) return sent
    const { receivedBytes, bytes, remainingMs } = progress
    return { ...sent, fetchedBytes: receivedBytes, fetchBytes: bytes, fetchRemainingMs: remainingMs ?? 0 }
  }

  /** Called when a peer of another epoch has connected. */
  up(peer: number, claim: Claim): void {
    this.#peers.set(peer, claim)
    if (claim.epoch > (this.#later?.epoch ?? this.#options.epoch)) this.#follow(claim)
  }

  #follow({ epoch, clusterId }: Claim): void {
    if (clusterId === null) return
    const nowMs = this.#options.clock.now()
    const isBehind = this.#later !== null && this.#later.epoch > this.#reached
    const sinceMs = isBehind ? (this.#later as Later).sinceMs : nowMs
    this.#later = { epoch, clusterId, sinceMs, fetcher: this.#fetcher(epoch, clusterId) }
    this.laterEpoch = epoch
    this.#options.ending()
    this.#linkedMs = nowMs
    this.#startPolling()
  }

  /**
   * Follows peers into an epoch between this replica's and the latest known epoch, if no peer of the latest is
   * connected. The few members that have started the latest epoch may all be down. The other members can start that
   * epoch too, but may need this replica for a quorum in their current epoch.
   */
  #followOthers({ epoch }: Later, nowMs: number): void {
    const claims = [...this.#peers.values()]
    if (claims.some((claim) => claim.epoch === epoch)) this.#linkedMs = nowMs
    if (nowMs - this.#linkedMs < LOST_MS) return
    const reached = Math.max(this.#options.epoch, this.#reached)
    const others = claims.filter((claim) => claim.epoch > reached && claim.epoch < epoch)
    const [latest] = others.sort((a, b) => b.epoch - a.epoch)
    if (latest !== undefined) this.#follow(latest)
  }

  down(peer: number): void {
    this.#peers.delete(peer)
    this.#later?.fetcher.down(peer)
  }

  /**
   * Handles a cross-epoch frame. Returns false if its checksum is wrong, so that its link is closed. Throws an
   * `EpaxosError` if it is malformed.
   */
  receive(from: number, bytes: Uint8Array): boolean {
    const frame = unsealed(bytes)
    if (frame === null) return false
    decodeFrame(frame.content, PLACEHOLDER_MEMBERS, (message) => {
      if (isCoreMessage(message) || isNoticeMessage(message) || message.type === MessageType.forward) return
      if (message.type === MessageType.batchMissing || message.type === MessageType.batchFootprint) return
      this.#options.heard(from, message)
      if (isLogMessage(message) || message.type === MessageType.versionRequired) return
      if (message.type !== MessageType.checkpointAsk) return this.#later?.fetcher.receive(from, message)
      // A replica whose state differs from a majority's sends no checkpoint, which would spread the wrong state.
      if (this.#options.node.member?.core.isOutvoted) return
      this.#sender.receive(from, message, NOTHING, this.#options.clock.now())
      this.#startPolling()
    })
    return true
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
    const { store, logger, node, enter, failed } = this.#options
    return new CheckpointFetcher({
      store,
      epoch,
      logger,
      hasSpace: (bytes) => node.member?.hasSpace(bytes) ?? true,
      failed,
      needed: () => ANY_CHECKPOINT,
      send: (peer, message) => this.send(peer, message),
      senders: () => [...this.#peers].filter(([, claim]) => claim.epoch === epoch).map(([peer]) => peer),
      isUseful: (header: CheckpointHeader) => header.epoch === epoch,
      idOf: (peer) => peer,
      install: async (checkpoint) => {
        const reader = checkpoint.read()
        this.isInstalling = true
        try {
          await enter(reader, clusterId)
        } finally {
          this.isInstalling = false
          reader.close()
        }
        void checkpoint.discard()
      },
    })
  }

  /** Whether to fetch a checkpoint of the later epoch now, instead of waiting to reach that epoch by execution. */
  #isTime({ epoch, sinceMs }: Later): boolean {
    const { clock, node } = this.#options
    if ((this.#reached >= 0 && clock.now() - sinceMs < AHEAD_MS) || node.isClosing || this.isInstalling) return false
    return node.member === null ? (node.joining?.needs(epoch) ?? true) : node.member.epochEnd.makeWay()
  }

  /** The epoch that this replica is in, or replicates as a learner; -1 if none. */
  get #reached(): number {
    const { joining, identity } = this.#options.node
    return joining?.epoch ?? identity.members?.epoch ?? -1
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

/** The requirement of a cross-epoch request, which any checkpoint satisfies. */
const ANY_CHECKPOINT: Needed = { lacking: { row: 0, slot: 1 }, executed: { prefix: [0], runs: [] } }

/** A replica from another epoch has executed nothing of the sender's epoch. */
const NOTHING: Executed = { prefix: [], runs: [] }

import { encodeSealed } from '../../../core/codec/core.ts'
import { MAX_EARLY_FOOTPRINT_WORDS, MAX_TRANSFERS } from '../../../core/codec/primitives/limits.ts'
import type { InstanceId } from '../../../core/engine/engine.ts'
import type { CoreHandle } from '../../../core/protocol/handle.ts'
import type { MemberInfo, Membership } from '../../../core/protocol/membership.ts'
import {
  type Batch,
  type BatchFootprint,
  type BatchMissing,
  batchBytes,
  CommandKind,
  type InstanceMessage,
  LARGE_BATCH_BYTES,
  MessageType,
  type TransferMessage,
} from '../../../core/protocol/messages.ts'
import { MAX_TRANSFER_MS } from '../../../core/protocol/timing.ts'
import type { MemberTransport } from '../../transport/transport.ts'
import type { MemberParts } from '../base/turn-part.ts'

/** A placeholder for a batch that the receiver already has, in a message that requires one. */
const ELIDED: Batch = { footprint: Uint32Array.of(0), commands: Uint8Array.of(0) }

/** Whether the batch is {@link ELIDED}. The commands of a real batch never take exactly one byte. */
export function isElided({ commands }: Batch): boolean {
  return commands.length === 1 && commands[0] === ELIDED.commands[0]
}

type BatchMessage = Extract<InstanceMessage, { readonly batch: Batch | null }>

interface TransfersParts extends Pick<MemberParts, 'arm'> {
  readonly options: {
    readonly identity: { readonly members: Membership }
    readonly transport: Pick<MemberTransport, 'sendBulk' | 'bulkInFlight'>
    /** A batch above this size is large. */
    readonly largeBytes?: number
  }
  readonly core: Pick<
    CoreHandle,
    'nowMs' | 'instance' | 'isTruncated' | 'knownBatch' | 'receive' | 'learnFootprint' | 'peers'
  >
  /** Sends on the main connection of a link, which carries everything except large batches. */
  readonly frames: { add(messages: readonly { readonly to: number; readonly message: TransferMessage }[]): void }
}

/** What this replica knows about one large batch at one peer. */
interface Transfer extends InstanceId {
  /** Whether the peer has the batch, or will have it when the bulk connection has delivered it. */
  readonly isHeld: boolean
  readonly startMs: number
  /** Where the batch (`batchEnd`) and the last message about it (`end`) end in the bulk connection's byte stream. */
  readonly batchEnd: number
  end: number
  /** The hashes of the batch's keys, until they are sent ahead on the main connection; null if there are too many. */
  footprint: BatchFootprint | null
}

class PeerTransfers {
  /** The transfers by `row.slot`, oldest first. */
  readonly byInstance = new Map<string, Transfer>()
  /** The frames of this turn of the event loop, and their size. */
  frames: Uint8Array[] = []
  frameBytes = 0
  /** The size of all frames so far, including those of this turn. */
  offset = 0
  /** The offset up to which frames have arrived, and since when the next one has been on its way, in ms. */
  arrived = 0
  headSinceMs = 0
  /**
   * How long heartbeats ask the peers not to recover an instance while the oldest frame is in transit, in ms. It
   * doubles whenever a frame takes longer, or the peers would turn every large batch on a slow link into a no-op.
   */
  maxWaitMs = MAX_TRANSFER_MS
}

/**
 * Moves large batches between members (architecture.md, Links). They use the second connection of a link, the bulk
 * connection, so that no other instance and no heartbeat waits behind them. However often the core repeats a message,
 * its batch crosses a link once, unless the receiver reports that it lacks it. The consensus core sees only delayed or
 * lost messages.
 *
 * A repeated message leaves the batch out, and the receiver puts in its own copy, since the batch of an instance never
 * changes. Heartbeats list the instances that wait for a transfer, and the peers of the sender neither recover them nor
 * request them from a third member meanwhile.
 */
export class Transfers {
  /** The messages with a large batch that were not sent, because their link was full. */
  omitted = 0
  readonly #member: TransfersParts
  readonly #members: Membership
  readonly #largeBytes: number
  readonly #peers: PeerTransfers[]
  /** The last message of this turn and its frame, because the next peer usually gets the same. */
  #last: { readonly message: InstanceMessage; readonly frame: Uint8Array } | null = null

  constructor(member: TransfersParts) {
    this.#member = member
    this.#members = member.options.identity.members
    this.#largeBytes = member.options.largeBytes ?? LARGE_BATCH_BYTES
    this.#peers = this.#members.members.map(() => new PeerTransfers())
  }

  /** The bytes for a peer that are not known to have arrived. */
  bytesInFlight(to: number): number {
    return this.#member.options.transport.bulkInFlight(this.#idOf(to)) + this.#of(to).frameBytes
  }

  /**
   * Takes an outgoing message if it belongs on the bulk connection, and returns null. Otherwise returns what to send on
   * the main connection.
   *
   * @param roomBytes returns the bytes in flight above which the link to a peer takes no more large batches
   */
  route(to: number, message: InstanceMessage, roomBytes: (to: number) => number): InstanceMessage | null {
    const peer = this.#of(to)
    const isLarge = this.#isLarge(message)
    if (!isLarge && peer.byInstance.size === 0) return message
    const transfer = peer.byInstance.get(keyOf(message))
    // The author of a batch has it, unless it crashed before its record was durable.
    if (isLarge && !(transfer?.isHeld ?? to === message.row)) {
      if (this.bytesInFlight(to) > Math.max(roomBytes(to), 0)) this.#omit(to, message as BatchMessage)
      else this.#start(to, message as BatchMessage)
      return null
    }
    const short = isLarge ? withoutBatch(message as BatchMessage) : message
    if (transfer === undefined || this.#hasArrived(to, transfer.batchEnd)) return short
    // The message must not overtake the batch, or the peer would request it again.
    transfer.end = this.#queue(peer, short)
    return null
  }

  send(): void {
    if (this.#last === null) return
    this.#last = null
    for (const [row, peer] of this.#peers.entries()) {
      for (const frame of peer.frames) this.#member.options.transport.sendBulk(this.#idOf(row), frame)
      peer.frames = []
      peer.frameBytes = 0
    }
  }

  /** Passes a peer's message to the core, with its batch if that was elided. Reports a batch that is missing here. */
  receive(from: number, message: InstanceMessage): void {
    const { core } = this.#member
    if (!('batch' in message)) return core.receive(from, message)
    const { epoch, row, slot, batch } = message
    if (batch === null) {
      // Report a missing batch before the core requests it, or the peer would leave the batch out again.
      if ('command' in message && message.command === CommandKind.batch) this.#reportIfMissing(from, message)
      core.receive(from, message)
    } else if (!isElided(batch)) {
      core.receive(from, message)
      if (this.#isLarge(message)) this.#onLarge(from, message)
    } else if (this.#isDecided(message)) {
      // The instance is committed, and its batch may have been discarded here. The core responds alike to every request
      // about a committed instance, so the message is replaced with a TryRecover, which needs no batch.
      core.receive(from, { type: MessageType.tryRecover, epoch, row, slot })
    } else {
      const own = core.knownBatch(row, slot)
      if (own === null) this.#reportIfMissing(from, message)
      else core.receive(from, { ...message, batch: own })
    }
  }

  /** Handles a peer's report that it lacks a batch. The report is ignored if the batch is still in transit. */
  onMissing(from: number, message: BatchMissing): void {
    const transfer = this.#of(from).byInstance.get(keyOf(message))
    const isCurrent = transfer === undefined ? from === message.row : this.#hasArrived(from, transfer.batchEnd)
    if (isCurrent) this.#remember(from, message, false)
  }

  /** Called when the link to a peer has opened or closed: what was in flight is lost. */
  reset(row: number): void {
    this.#peers[row] = new PeerTransfers()
  }

  /**
   * Returns the instances whose batches are still in transit, for the heartbeat to a peer, and sends that peer the key
   * hashes of the batches that it still lacks. Discards the transfers of instances that their receivers have committed.
   */
  announce(to: number): InstanceId[] {
    const { core } = this.#member
    const awaited = new Map<string, InstanceId>()
    for (const [receiver, peer] of this.#peers.entries()) {
      const { byInstance } = peer
      if (peer.arrived < peer.offset) this.#noteArrivals(receiver)
      const { committed, alive } = core.peers.of(receiver)
      for (const [key, transfer] of byInstance) {
        const { row, slot, end, startMs } = transfer
        if (this.#hasArrived(receiver, end)) {
          transfer.footprint = null
          if (slot <= (committed[row] as number)) byInstance.delete(key)
          continue
        }
        if (receiver === to) this.#sendFootprint(to, transfer)
        // List a transfer to a member other than `to` only while its receiver is up. If the receiver began a recovery
        // and then failed, the members that send it the batch would otherwise all wait for each other's transfers.
        const isAwaited = receiver === to || (alive && !this.#isDecided(transfer))
        const isOverdue = core.nowMs >= Math.max(startMs, peer.headSinceMs) + peer.maxWaitMs
        if (isAwaited && !isOverdue) awaited.set(key, { row, slot })
      }
    }
    return [...awaited.values()].slice(0, MAX_TRANSFERS)
  }

  #noteArrivals(to: number): void {
    const peer = this.#of(to)
    const { nowMs } = this.#member.core
    const arrived = peer.offset - this.bytesInFlight(to)
    if (arrived <= peer.arrived) return
    if (nowMs >= peer.headSinceMs + peer.maxWaitMs) peer.maxWaitMs *= 2
    peer.arrived = arrived
    peer.headSinceMs = nowMs
  }

  #omit(to: number, message: BatchMessage): void {
    this.omitted++
    const early = earlyFootprintOf(message)
    if (early !== null) this.#sendOnMain(to, early)
  }

  #start(to: number, message: BatchMessage): void {
    const transfer = this.#remember(to, message, true, this.#queue(this.#of(to), message))
    transfer.footprint = earlyFootprintOf(message)
  }

  #sendOnMain(to: number, message: TransferMessage): void {
    this.#member.frames.add([{ to, message }])
    this.#member.arm()
  }

  #sendFootprint(to: number, transfer: Transfer): void {
    if (transfer.footprint !== null) this.#sendOnMain(to, transfer.footprint)
    transfer.footprint = null
  }

  /** Notes that the sender of a large batch has it. Reports the batch as missing if the core dropped the message. */
  #onLarge(from: number, message: BatchMessage): void {
    const isKnown = this.#of(from).byInstance.get(keyOf(message))?.isHeld ?? from === message.row
    if (!isKnown) this.#remember(from, message, true)
    const early = this.#reportIfMissing(from, message) ? earlyFootprintOf(message) : null
    if (early !== null) this.#member.core.learnFootprint(early)
  }

  /** Tells the peer if this replica still needs the batch of the instance, and returns whether it does. */
  #reportIfMissing(to: number, { epoch, row, slot }: InstanceMessage): boolean {
    const { core } = this.#member
    if (core.instance(row, slot)?.known === true || this.#isDecided({ row, slot })) return false
    this.#sendOnMain(to, { type: MessageType.batchMissing, epoch, row, slot })
    return true
  }

  #remember(peer: number, { row, slot }: InstanceId, isHeld: boolean, end = 0): Transfer {
    const { byInstance } = this.#of(peer)
    const key = keyOf({ row, slot })
    byInstance.delete(key)
    const transfer = { row, slot, isHeld, startMs: this.#member.core.nowMs, batchEnd: end, end, footprint: null }
    byInstance.set(key, transfer)
    if (byInstance.size > MAX_TRANSFERS) byInstance.delete(byInstance.keys().next().value as string)
    return transfer
  }

  /** Adds a frame to those of this turn, and returns the offset of its end. */
  #queue(peer: PeerTransfers, message: InstanceMessage): number {
    if (this.#last?.message !== message) this.#last = { message, frame: encodeSealed(message, this.#members.epoch) }
    const { frame } = this.#last
    if (peer.arrived === peer.offset) peer.headSinceMs = this.#member.core.nowMs
    peer.frames.push(frame)
    peer.frameBytes += frame.length
    peer.offset += frame.length
    return peer.offset
  }

  #hasArrived(to: number, offset: number): boolean {
    return offset === 0 || offset <= this.#of(to).offset - this.bytesInFlight(to)
  }

  #isLarge(message: InstanceMessage): boolean {
    return 'batch' in message && message.batch !== null && batchBytes(message.batch) > this.#largeBytes
  }

  #isDecided({ row, slot }: InstanceId): boolean {
    const { core } = this.#member
    return core.isTruncated(row, slot) || core.instance(row, slot)?.committed === true
  }

  #of(row: number): PeerTransfers {
    return this.#peers[row] as PeerTransfers
  }

  #idOf(row: number): number {
    return (this.#members.members[row] as MemberInfo).id
  }
}

function keyOf({ row, slot }: InstanceId): string {
  return `${row}.${slot}`
}

/** Returns null if the batch has too many keys. The footprint is copied, because a view would retain the batch. */
function earlyFootprintOf({ epoch, row, slot, batch }: BatchMessage): BatchFootprint | null {
  if (batch === null || batch.footprint.length > MAX_EARLY_FOOTPRINT_WORDS) return null
  return { type: MessageType.batchFootprint, epoch, row, slot, footprint: batch.footprint.slice() }
}

function withoutBatch(message: BatchMessage): BatchMessage {
  if (message.type === MessageType.accept || message.type === MessageType.commit) return { ...message, batch: null }
  return { ...message, batch: ELIDED }
}

import { EpaxosError } from '../../../core/base/errors.ts'
import { contains, type Executed, executedOf } from '../../../core/protocol/executed.ts'
import { type CheckpointAsk, type CheckpointMessage, MessageType } from '../../../core/protocol/messages.ts'
import type { CheckpointHeader, CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Logger } from '../base/logger.ts'
import type { TurnPart } from '../base/turn-part.ts'

/** How many checkpoints are pinned: kept open for peers that fetch them, despite newer ones. Each takes disk space. */
const MAX_PINNED = 2

/** A checkpoint is unpinned after this long without a request. */
const PINNED_MS = 30_000

/** No chunk is read for a link with more unsent bytes than this, so at most two chunks queue there. */
const LINK_BYTES = 64 << 10

export interface SenderOptions {
  readonly store: CheckpointStore
  readonly epoch: number
  readonly logger: Logger
  readonly send: (row: number, message: CheckpointMessage) => void
  /** Bytes that the link to a peer has not sent yet. */
  readonly unsentBytes: (row: number) => number
  /** Schedules a turn of the event loop, because there is more to send. */
  readonly arm: () => void
  /** The peer in `row` needs a newer checkpoint, one that contains `needed`. Returns how much is written, in %. */
  readonly wanted: (row: number, needed: Executed) => number
}

/** The chunks that a peer has requested and not yet received. Chunk 0 is the seal, which describes the checkpoint. */
interface ChunkRequest {
  readonly reader: CheckpointReader
  next: number
  end: number
}

/**
 * Sends this replica's checkpoints to peers that are behind (protocol.md §10). Peers pull: a request names the chunks,
 * and each turn reads and sends one chunk per peer, if its link has capacity. A slow peer therefore costs only a few
 * words of memory, plus the disk space of an older checkpoint.
 */
export class CheckpointSender implements TurnPart {
  readonly #options: SenderOptions
  readonly #requests = new Map<number, ChunkRequest>()
  /** The pinned checkpoints by number, least recently requested first. */
  readonly #pinned = new Map<number, { readonly reader: CheckpointReader; requestedMs: number }>()
  sentBytes = 0
  /** How many requests this replica has deferred with "not yet", because it had no suitable checkpoint. */
  notYet = 0

  constructor(options: SenderOptions) {
    this.#options = options
  }

  /** Whether requested chunks are still unsent. */
  get busy(): boolean {
    return this.#requests.size > 0
  }

  /** Whether a checkpoint is still pinned because a peer may request more of it. */
  get isOpen(): boolean {
    return this.busy || this.#pinned.size > 0
  }

  /** Handles a peer's request for chunks. `needed` is the executed instances that the checkpoint must contain. */
  receive(row: number, ask: CheckpointAsk, needed: Executed, nowMs: number): void {
    if (ask.epoch !== this.#options.epoch) return
    const reader = this.#attempt(() => this.#readerFor(ask, needed, nowMs))
    if (reader === null) return this.#respondNotYet(row, needed)
    // A peer that switches to another checkpoint needs its seal first.
    const isSame = ask.number === reader.number
    const next = isSame ? ask.chunk : 0
    const end = isSame ? Math.min(ask.chunk + ask.count, 1 + reader.chunkCount) : 1
    const before = this.#requests.get(row)
    // The peer requests more chunks while the previous ones are still being sent.
    if (before !== undefined && before.reader === reader && before.end === next) before.end = end
    else this.#requests.set(row, { reader, next, end })
    this.#options.arm()
  }

  /** Sends the next requested chunk to each peer. */
  background(): void {
    for (const [row, request] of this.#requests) {
      if (this.#options.unsentBytes(row) > LINK_BYTES) continue
      const isSent = request.next < request.end && this.#attempt(() => this.#send(row, request)) !== null
      if (!isSent || request.next === request.end) this.#requests.delete(row)
      else this.#options.arm()
    }
  }

  poll(nowMs: number): void {
    // A link that was full may have capacity again.
    if (this.#requests.size > 0) this.#options.arm()
    for (const [number, { requestedMs }] of this.#pinned) if (nowMs - requestedMs > PINNED_MS) this.#unpin(number)
  }

  stop(): void {
    for (const number of [...this.#pinned.keys()]) this.#unpin(number)
  }

  /** Returns the checkpoint that the peer started with, or the newest; null if neither contains `needed`. */
  #readerFor(ask: CheckpointAsk, needed: Executed, nowMs: number): CheckpointReader | null {
    const pinned = this.#pinned.get(ask.number)
    if (pinned !== undefined && contains(executedBy(pinned.reader.header), needed))
      return this.#pin(pinned.reader, nowMs)
    const newest = this.#options.store.latest()
    if (newest === null) return null
    const hasState = newest.header.withoutState !== true
    if (hasState && contains(executedBy(newest.header), needed)) return this.#pin(newest, nowMs)
    newest.close()
    return null
  }

  #respondNotYet(row: number, needed: Executed): void {
    const { epoch, send, wanted } = this.#options
    this.notYet++
    this.#requests.delete(row)
    send(row, { type: MessageType.notYet, epoch, percent: wanted(row, needed) })
  }

  #send(row: number, request: ChunkRequest): CheckpointReader {
    const { reader } = request
    const chunk = request.next++
    const bytes = chunk === 0 ? reader.seal : reader.chunk(chunk - 1)
    this.sentBytes += bytes.length
    const { epoch, send } = this.#options
    send(row, { type: MessageType.checkpointChunk, epoch, number: reader.number, chunk, bytes })
    return reader
  }

  /** An unreadable checkpoint is not sent; another peer may have an intact one. */
  #attempt(read: () => CheckpointReader | null): CheckpointReader | null {
    try {
      return read()
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      this.#options.logger.error({ error: error.message }, 'failed to read checkpoint for a peer')
      return null
    }
  }

  #pin(reader: CheckpointReader, nowMs: number): CheckpointReader {
    const pinned = this.#pinned.get(reader.number)
    if (pinned !== undefined && pinned.reader !== reader) reader.close()
    const entry = { reader: pinned?.reader ?? reader, requestedMs: nowMs }
    this.#pinned.delete(reader.number)
    this.#pinned.set(reader.number, entry)
    const [oldest] = this.#pinned.keys()
    if (this.#pinned.size > MAX_PINNED) this.#unpin(oldest as number)
    return entry.reader
  }

  #unpin(number: number): void {
    const reader = this.#pinned.get(number)?.reader
    this.#pinned.delete(number)
    for (const [row, request] of this.#requests) if (request.reader === reader) this.#requests.delete(row)
    reader?.close()
  }
}

export function executedBy({ executed, beyond }: CheckpointHeader): Executed {
  return executedOf(executed, beyond)
}

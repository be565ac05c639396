import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import {
  type CheckpointAsk,
  type CheckpointChunk,
  type CheckpointMessage,
  MessageType,
  type NotYet,
} from '../../../core/protocol/messages.ts'
import type { CheckpointHeader, CheckpointReceiver, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Logger } from '../base/logger.ts'

/** The maximum number of chunks requested but not yet written. This bounds memory use on a slow disk. */
const WINDOW = 16

/** If a peer has not responded within this time, the next peer is asked too. The first to respond is the sender. */
const FIRST_RESPONSE_MS = 500

/** A sender that stalls for this long is asked again. After `MAX_SILENCES` retries, another peer is asked. */
const SILENCE_MS = 1000
const MAX_SILENCES = 2

/** On links where a chunk takes longer than {@link SILENCE_MS}, that timeout grows by up to this factor. */
const MAX_TIMEOUT_FACTOR = 16

/** How long to wait for a closed link to reconnect, in order to keep a partly fetched checkpoint. */
const RECONNECT_MS = 500

/** The retry delays after a peer had no recent enough checkpoint, and after a local disk error. */
const NOT_YET_MS = 500
const REFUSED_MS = 10_000

const LOG_INTERVAL_MS = 5000

interface FetchProgress {
  readonly receivedBytes: number
  readonly bytes: number
  /** Estimated from the rate so far; null until that is known. */
  readonly remainingMs: number | null
}

export type Needed = Pick<CheckpointAsk, 'lacking' | 'executed'>

export interface FetcherOptions {
  readonly store: CheckpointStore
  readonly epoch: number
  readonly logger: Logger
  readonly send: (row: number, message: CheckpointMessage) => void
  /** The rows (indexes in the membership) of the peers that are up and may have a checkpoint. */
  readonly senders: () => readonly number[]
  /** What a checkpoint from the peer in this row must contain; null if that peer need not be asked. */
  readonly needed: (row: number) => Needed | null
  readonly isUseful: (header: CheckpointHeader) => boolean
  /** Whether the disk has space for `bytes`, beyond the free space that a replica needs to keep running. */
  readonly hasSpace: (bytes: number) => boolean
  readonly idOf: (row: number) => number
  /**
   * Installs a complete checkpoint that {@link isUseful}, and discards it when it is no longer needed. Rejects with
   * `corrupt`, and changes nothing, if it differs from what the sender wrote.
   */
  readonly install: (checkpoint: CheckpointReceiver) => Promise<void>
  readonly failed: (error: Error) => void
}

/**
 * Fetches a checkpoint from a peer, and moves on to the next peer if that one is down, slow or has none (protocol.md
 * §10). Received chunks are stored on disk, so the transfer resumes after a crash.
 */
export class CheckpointFetcher {
  readonly #options: FetcherOptions
  /** Whether a checkpoint is being fetched or installed. */
  active = false
  /** The rows of the current peer and of the most recently asked one; -1 for none. */
  #row = -1
  #lastRow = -1
  #receiver: CheckpointReceiver | null = null
  /** Chunks that wait for the disk or for an earlier chunk, by number. Chunk 0, the seal, describes the checkpoint. */
  readonly #unwritten = new Map<number, Uint8Array>()
  /** The number after that of the last chunk that was requested. */
  #asked = 0
  /** The chunks that were requested again after a timeout, until a second copy arrives. */
  readonly #retried = new Set<number>()
  /** A disk write or the installation is in progress. */
  #busy = false
  #lastActivityMs = 0
  /** Whether the current peer has started to send. */
  #begun = false
  #silences = 0
  /** The factor by which the timeout for a stalled sender is extended. */
  #timeoutFactor = 1
  /** The last peer that had no checkpoint yet, and its write progress; null once a peer is sending. */
  #awaitedWriter: { readonly row: number; readonly percent: number } | null = null
  #askAtMs = 0
  /** Why the local disk refused the last attempt; null once a peer has offered a checkpoint again. */
  #refusal: string | null = null
  #loggedMs = Number.NEGATIVE_INFINITY
  /** When the transfer started or resumed, and how many chunks had been received by then. */
  #since = { ms: 0, received: 0 }
  #nowMs = 0

  constructor(options: FetcherOptions) {
    this.#options = options
  }

  /** Null if there is no fetch, or if the description of the checkpoint has not arrived yet. */
  get progress(): FetchProgress | null {
    const receiver = this.#receiver
    if (!this.active || receiver === null) return null
    const { received, chunkCount, bytes } = receiver
    const newChunks = received - this.#since.received
    const remainingMs = newChunks === 0 ? null : ((chunkCount - received) * (this.#nowMs - this.#since.ms)) / newChunks
    return { receivedBytes: chunkCount === 0 ? 0 : Math.round((received / chunkCount) * bytes), bytes, remainingMs }
  }

  /** Describes what this replica is waiting for; null if there is no fetch. */
  get waitsFor(): string | null {
    if (!this.active) return null
    if (this.#refusal !== null) return this.#refusal
    const { senders, idOf } = this.#options
    const receiver = this.#receiver
    if (receiver !== null && (this.#begun || receiver.received === receiver.chunkCount)) {
      const progress = formatProgress(this.progress as FetchProgress)
      return `fetching a checkpoint from replica ${receiver.origin.sender} (${progress})`
    }
    if (this.#awaitedWriter !== null) {
      const { row, percent } = this.#awaitedWriter
      return `waiting for replica ${idOf(row)} to write a checkpoint (${percent} %)`
    }
    if (this.#row >= 0) return `requesting a checkpoint from replica ${idOf(this.#row)}`
    return senders().length === 0 ? 'no replica that has a checkpoint is connected' : 'a checkpoint is needed'
  }

  /**
   * Called every 25 ms, at least while {@link active} is true.
   *
   * @param isNeeded whether this replica still needs a checkpoint; if not, the received chunks are discarded
   */
  poll(nowMs: number, isNeeded: boolean): void {
    this.#nowMs = nowMs
    if (!this.active && isNeeded) this.#begin()
    if (!this.active || this.#busy) return
    if (!isNeeded) return this.#giveUp()
    const receiver = this.#receiver
    if (receiver !== null && receiver.received === receiver.chunkCount) return this.#work(() => this.#install(receiver))
    // A chunk may have arrived after the last disk write, while `#busy` was still set.
    if (this.#canWrite) return this.#work(() => this.#write())
    if (this.#row < 0 && nowMs >= this.#askAtMs) this.#choose()
    else if (this.#row >= 0 && nowMs - this.#lastActivityMs > this.#timeoutMs) this.#onSilence()
    this.#logProgress()
  }

  get #timeoutMs(): number {
    return this.#begun ? SILENCE_MS * this.#timeoutFactor : FIRST_RESPONSE_MS
  }

  /** The first chunk that has not arrived. */
  get #next(): number {
    let next = (this.#receiver?.received ?? 0) + 1
    while (this.#unwritten.has(next)) next++
    return next
  }

  /** Whether the chunk that the disk needs next has arrived. */
  get #canWrite(): boolean {
    return this.#receiver !== null && this.#unwritten.has(this.#receiver.received + 1)
  }

  /** The link to the peer has closed. Another peer is asked, after {@link RECONNECT_MS} if this one was sending. */
  down(row: number): void {
    if (row !== this.#row) return
    this.#switchPeer(this.#hasBegunWith(row) && this.#next > 1 ? RECONNECT_MS : 0)
    this.#lastRow = row - 1
  }

  receive(row: number, message: CheckpointChunk | NotYet): void {
    if (!this.active || message.epoch !== this.#options.epoch) return
    if (message.type === MessageType.notYet) return this.#onNotYet(row, message)
    const { number, chunk, bytes } = message
    if (row !== this.#row) {
      if (!this.#isLate(row, message)) return
      this.#row = this.#lastRow = row
    }
    this.#markActivity()
    if (chunk === 0) return this.#onSeal(number, bytes)
    if (this.#hasBegunWith(row) && number === this.#receiver?.origin.number) this.#onChunk(chunk, bytes)
  }

  /** Keeps every requested chunk, in whatever order it arrives. */
  #onChunk(chunk: number, bytes: Uint8Array): void {
    if (chunk < this.#next) {
      // A second copy of a retried chunk shows that the link was slow, and had lost nothing.
      if (this.#retried.delete(chunk)) this.#extendTimeout()
      return
    }
    if (chunk >= this.#asked) return
    this.#begun = true
    this.#unwritten.set(chunk, bytes)
    if (!this.#busy && this.#canWrite) this.#work(() => this.#write())
  }

  #onNotYet(row: number, { percent }: NotYet): void {
    if (row !== this.#row) return
    this.#awaitedWriter = { row, percent }
    this.#switchPeer(NOT_YET_MS)
  }

  /** Whether this is a late response from a peer that was asked earlier, while no other peer has started to send. */
  #isLate(row: number, { number, chunk }: CheckpointChunk): boolean {
    if (this.#begun || this.#busy || !this.#options.senders().includes(row)) return false
    const resumes = this.#hasBegunWith(row) && number === this.#receiver?.origin.number
    return chunk === (resumes ? this.#next : 0)
  }

  /** Whether the chunks received so far came from this peer. */
  #hasBegunWith(row: number): boolean {
    return this.#receiver !== null && this.#receiver.origin.sender === this.#options.idOf(row)
  }

  #extendTimeout(): void {
    this.#timeoutFactor = Math.min(2 * this.#timeoutFactor, MAX_TIMEOUT_FACTOR)
  }

  #begin(): void {
    const { logger, senders, idOf, store } = this.#options
    logger.warn({ peers: senders().map(idOf) }, 'replica is behind; fetching a checkpoint from a peer')
    this.active = true
    this.#timeoutFactor = 1
    this.#awaitedWriter = this.#refusal = null
    this.#receiver = store.received()
    // The peer whose checkpoint began to arrive before a restart comes first.
    const origin = this.#receiver?.origin.sender
    this.#lastRow = (senders().find((row) => idOf(row) === origin) ?? 0) - 1
    this.#askAtMs = this.#nowMs
  }

  #end(): void {
    this.active = false
    this.#row = -1
    this.#detach()
  }

  /** Drops the reference to the incoming checkpoint, and all state about its chunks. */
  #detach(): void {
    this.#receiver = null
    this.#unwritten.clear()
    this.#retried.clear()
    this.#asked = 0
  }

  #giveUp(): void {
    const receiver = this.#receiver
    this.#end()
    void receiver?.discard()
  }

  #choose(): void {
    const inOrder = [...this.#options.senders()].sort((a, b) => a - b)
    const row = inOrder.find((sender) => sender > this.#lastRow) ?? inOrder[0]
    if (row !== undefined) this.#ask(row)
  }

  /** Starts a transfer from this peer, or resumes an earlier one. */
  #ask(row: number): void {
    this.#row = this.#lastRow = row
    this.#silences = 0
    this.#begun = this.#hasBegunWith(row)
    this.#restart()
  }

  #restart(): void {
    this.#lastActivityMs = this.#nowMs
    const receiver = this.#receiver
    if (receiver === null || !this.#hasBegunWith(this.#row)) return this.#send(0, 0, 1)
    this.#asked = this.#next
    this.#since = { ms: this.#nowMs, received: receiver.received }
    this.#askMore()
  }

  /** Requests enough chunks to fill the window. */
  #askMore(): void {
    const receiver = this.#receiver as CheckpointReceiver
    const end = Math.min(receiver.received + 1 + WINDOW, 1 + receiver.chunkCount)
    if (this.#asked >= end) return
    const first = this.#asked
    this.#asked = end
    this.#send(receiver.origin.number, first, end - first)
  }

  #send(number: number, chunk: number, count: number): void {
    const { epoch, send } = this.#options
    const needed = this.#options.needed(this.#row)
    if (needed === null) return this.#switchPeer(0)
    send(this.#row, { type: MessageType.checkpointAsk, epoch, ...needed, number, chunk, count })
  }

  #markActivity(): void {
    this.#lastActivityMs = this.#nowMs
    this.#silences = 0
  }

  #onSilence(): void {
    if (this.#begun && ++this.#silences <= MAX_SILENCES) {
      this.#retried.add(this.#next)
      return this.#restart()
    }
    if (this.#begun) this.#extendTimeout()
    this.#switchPeer(0)
  }

  /** Switches to another peer after `ms`. Received chunks are kept. */
  #switchPeer(ms: number): void {
    this.#row = -1
    this.#begun = false
    this.#askAtMs = this.#nowMs + ms
  }

  #onSeal(number: number, seal: Uint8Array): void {
    if (this.#busy) return
    const sender = this.#options.idOf(this.#row)
    const { origin } = this.#receiver ?? {}
    // The peer has described this checkpoint or a newer one before: its checkpoint numbers only increase.
    if (origin?.sender === sender && number <= origin.number) return
    this.#begun = true
    this.#awaitedWriter = this.#refusal = null
    this.#work(async () => {
      this.#detach()
      this.#receiver = await this.#options.store.receive({ sender, number }, seal)
      // Space is needed for the received chunks, and then for a local checkpoint.
      if (!this.#options.hasSpace(2 * this.#receiver.bytes)) throw noSpace(this.#receiver.bytes)
      if (!this.#options.isUseful(this.#receiver.header)) this.#switchPeer(NOT_YET_MS)
      else if (this.#row >= 0) this.#restart()
    })
  }

  async #write(): Promise<void> {
    const receiver = this.#receiver as CheckpointReceiver
    for (let chunk = receiver.received + 1; this.#unwritten.has(chunk); chunk++) {
      await receiver.append(this.#unwritten.get(chunk) as Uint8Array)
      this.#unwritten.delete(chunk)
      this.#markActivity()
      if (this.#row >= 0) this.#askMore()
    }
  }

  async #install(receiver: CheckpointReceiver): Promise<void> {
    const { isUseful, install, logger } = this.#options
    if (!isUseful(receiver.header)) {
      await this.#drop(receiver)
      return this.#switchPeer(NOT_YET_MS)
    }
    await install(receiver)
    logger.info({ bytes: receiver.bytes }, 'installed checkpoint from peer')
    this.#end()
  }

  async #drop(receiver: CheckpointReceiver): Promise<void> {
    this.#detach()
    await receiver.discard()
  }

  /** Runs one task at a time. On an error, the received chunks are discarded and another peer is asked. */
  #work(task: () => Promise<void>): void {
    this.#busy = true
    task()
      .catch((error: unknown) => this.#onError(error as Error))
      .finally(() => {
        this.#busy = false
        this.#lastActivityMs = this.#nowMs
      })
  }

  async #onError(error: Error): Promise<void> {
    const { logger, failed } = this.#options
    const code = error instanceof EpaxosError ? error.code : null
    if (code === ErrorCode.closed) {
      // Another transfer has replaced the checkpoint, or the replica is closing and keeps it for its next start.
      this.#detach()
      return this.#switchPeer(NOT_YET_MS)
    }
    const isForeign = code === ErrorCode.corrupt || code === ErrorCode.malformed
    if (!isForeign && code !== ErrorCode.storage) return failed(error)
    logger.error({ error: error.message }, 'failed to fetch checkpoint from peer; will retry')
    if (!isForeign) this.#refusal = error.message
    if (this.#receiver !== null) await this.#drop(this.#receiver)
    this.#switchPeer(isForeign ? 0 : REFUSED_MS)
  }

  #logProgress(): void {
    const { waitsFor, progress } = this
    if (waitsFor === null || this.#nowMs - this.#loggedMs < LOG_INTERVAL_MS) return
    this.#loggedMs = this.#nowMs
    this.#options.logger.info({ ...progress }, waitsFor)
  }
}

function noSpace(bytes: number): EpaxosError {
  const message = `not enough disk space for a peer's checkpoint of ${bytes} bytes: enlarge the volume`
  return new EpaxosError(ErrorCode.storage, message)
}

function formatProgress({ receivedBytes, bytes, remainingMs }: FetchProgress): string {
  const percent = bytes === 0 ? 100 : Math.floor((100 * receivedBytes) / bytes)
  const size = `${percent} % of ${(bytes / 1e6).toFixed(1)} MB`
  return remainingMs === null ? size : `${size}, ${Math.ceil(remainingMs / 1000)} s left`
}

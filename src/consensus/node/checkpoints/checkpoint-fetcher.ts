import { EpaxosError, ErrorCode } from '../../errors.ts'
import {
  type CheckpointAsk,
  type CheckpointChunk,
  type CheckpointMessage,
  MessageType,
  type NotYet,
} from '../../protocol/messages.ts'
import type { CheckpointHeader, CheckpointReceiver, CheckpointStore } from '../../storage/checkpoints.ts'
import type { Logger } from '../logger.ts'

/** Chunks asked for and not written yet: what a slow disk here makes wait in memory, at most. */
const WINDOW = 16

/** A peer that has not begun to answer by then is not waited for: the next one is asked, and whoever answers gives. */
const BEGIN_MS = 500

/** A giver that has begun, and is silent for so long, is asked again; after some times another one is asked. */
const SILENCE_MS = 1000
const MAX_SILENCES = 2

/** Over links on which a chunk takes longer than that, patience grows up to so many times. */
const MOST_PATIENCE = 16

/** A link that has closed may be back by then: what took long to fetch is worth the wait. */
const RETURN_MS = 500

/** How long to wait where a peer had no checkpoint that is new enough, or where the disk refused one. */
const NOT_YET_MS = 500
const REFUSED_MS = 10_000

/** Between two lines of the log. */
const TELL_MS = 5000

interface FetchProgress {
  readonly receivedBytes: number
  readonly bytes: number
  /** At the speed so far; null if that is not known yet. */
  readonly remainingMs: number | null
}

export type Needed = Pick<CheckpointAsk, 'lacking' | 'executed'>

export interface FetcherOptions {
  readonly store: CheckpointStore
  readonly epoch: number
  readonly logger: Logger
  readonly send: (row: number, message: CheckpointMessage) => void
  /** The rows of the peers that are up and may have one. */
  readonly givers: () => readonly number[]
  /** What the checkpoint of the peer in the row must contain; null if it need not be asked. */
  readonly needed: (row: number) => Needed | null
  readonly isUseful: (header: CheckpointHeader) => boolean
  /** Whether the disk has space for so many bytes, besides what must stay free. */
  readonly hasSpace: (bytes: number) => boolean
  readonly idOf: (row: number) => number
  /**
   * Takes over the checkpoint, which is whole and {@link isUseful}, and discards it when it is not needed any more.
   * Rejects with `corrupt` if it is not what the giver has written: nothing has changed then.
   */
  readonly install: (checkpoint: CheckpointReceiver) => Promise<void>
  readonly failed: (error: Error) => void
}

/**
 * Fetches a checkpoint from a peer, and asks the next one if that peer is gone, slow or has none (protocol.md §10).
 * What has arrived is on the disk: a replica that is killed goes on where it was.
 */
export class CheckpointFetcher {
  readonly #options: FetcherOptions
  /** Whether a checkpoint is fetched, or is being installed. */
  active = false
  /** The peer that is asked, and the one that was asked last; -1 for none. */
  #row = -1
  #lastRow = -1
  #receiver: CheckpointReceiver | null = null
  /** Chunks that wait for the disk or for an earlier chunk, by number. Numbers count the seal, which is 0. */
  readonly #unwritten = new Map<number, Uint8Array>()
  /** The end of the chunks that were requested. */
  #asked = 0
  /** For each silence, the chunk that was missing and was requested again, until a second copy of it arrives. */
  readonly #retried = new Set<number>()
  /** Something asynchronous is in progress: the disk, or the installation. */
  #busy = false
  #heardMs = 0
  /** Whether the peer that is asked has begun to give. */
  #begun = false
  #silences = 0
  /** How many times as long as usual a giver that has begun may be silent. */
  #patience = 1
  /** The last peer that had no checkpoint yet, and how much of it was written; null if another one gives. */
  #writes: { readonly row: number; readonly percent: number } | null = null
  #askAtMs = 0
  #toldMs = Number.NEGATIVE_INFINITY
  /** When chunks began to come, and how many were here. */
  #since = { ms: 0, received: 0 }
  #nowMs = 0

  constructor(options: FetcherOptions) {
    this.#options = options
  }

  /** Null if nothing is fetched, or if nothing is known yet about what is fetched. */
  get progress(): FetchProgress | null {
    const receiver = this.#receiver
    if (!this.active || receiver === null) return null
    const { received, chunkCount, bytes } = receiver
    const come = received - this.#since.received
    const remainingMs = come === 0 ? null : ((chunkCount - received) * (this.#nowMs - this.#since.ms)) / come
    return { receivedBytes: chunkCount === 0 ? 0 : Math.round((received / chunkCount) * bytes), bytes, remainingMs }
  }

  /** What this replica waits for, in words; null if it fetches nothing. */
  get waitsFor(): string | null {
    if (!this.active) return null
    const { givers, idOf } = this.#options
    const receiver = this.#receiver
    if (receiver !== null && (this.#begun || receiver.received === receiver.chunkCount)) {
      const progress = inWords(this.progress as FetchProgress)
      return `a checkpoint is fetched from replica ${receiver.origin.giver} (${progress})`
    }
    if (this.#writes !== null) {
      const { row, percent } = this.#writes
      return `it waits until replica ${idOf(row)} has written a checkpoint (${percent} %)`
    }
    if (this.#row >= 0) return `replica ${idOf(this.#row)} is asked for a checkpoint`
    return givers().length === 0 ? 'no replica that has a checkpoint is connected' : 'a checkpoint is needed'
  }

  /**
   * Called every 25 ms, at least while it is {@link active}.
   *
   * @param isNeeded whether this replica needs a checkpoint: if it does not any more, what has arrived is discarded
   */
  poll(nowMs: number, isNeeded: boolean): void {
    this.#nowMs = nowMs
    if (!this.active && isNeeded) this.#begin()
    if (!this.active || this.#busy) return
    if (!isNeeded) return this.#giveUp()
    const receiver = this.#receiver
    if (receiver !== null && receiver.received === receiver.chunkCount) return this.#work(() => this.#install(receiver))
    // A chunk may have arrived between the last write and the end of that work.
    if (this.#canWrite) return this.#work(() => this.#write())
    if (this.#row < 0 && nowMs >= this.#askAtMs) this.#choose()
    else if (this.#row >= 0 && nowMs - this.#heardMs > this.#mostSilentMs) this.#onSilence()
    this.#tell()
  }

  get #mostSilentMs(): number {
    return this.#begun ? SILENCE_MS * this.#patience : BEGIN_MS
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

  /** The link to the peer has closed: the next one is asked, or this one if it is back by then. */
  down(row: number): void {
    if (row !== this.#row) return
    this.#leave(this.#hasBegunWith(row) && this.#next > 1 ? RETURN_MS : 0)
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
    this.#heard()
    if (chunk === 0) return this.#onSeal(number, bytes)
    if (this.#hasBegunWith(row) && number === this.#receiver?.origin.number) this.#onChunk(chunk, bytes)
  }

  /** Keeps every requested chunk, in whatever order it arrives. */
  #onChunk(chunk: number, bytes: Uint8Array): void {
    if (chunk < this.#next) {
      // A second copy of a retried chunk shows that the link was slow, and had lost nothing.
      if (this.#retried.delete(chunk)) this.#bePatient()
      return
    }
    if (chunk >= this.#asked) return
    this.#begun = true
    this.#unwritten.set(chunk, bytes)
    if (!this.#busy && this.#canWrite) this.#work(() => this.#write())
  }

  #onNotYet(row: number, { percent }: NotYet): void {
    if (row !== this.#row) return
    this.#writes = { row, percent }
    this.#leave(NOT_YET_MS)
  }

  /** Whether the peer was asked before, and was only slow: nobody else has begun to give. */
  #isLate(row: number, { number, chunk }: CheckpointChunk): boolean {
    if (this.#begun || this.#busy || !this.#options.givers().includes(row)) return false
    const goesOn = this.#hasBegunWith(row) && number === this.#receiver?.origin.number
    return chunk === (goesOn ? this.#next : 0)
  }

  /** Whether what is here came from this peer. */
  #hasBegunWith(row: number): boolean {
    return this.#receiver !== null && this.#receiver.origin.giver === this.#options.idOf(row)
  }

  #bePatient(): void {
    this.#patience = Math.min(2 * this.#patience, MOST_PATIENCE)
  }

  #begin(): void {
    const { logger, givers, idOf, store } = this.#options
    logger.warn({ peers: givers().map(idOf) }, 'behind: a checkpoint is fetched from a peer')
    this.active = true
    this.#patience = 1
    this.#writes = null
    this.#receiver = store.received()
    // The peer whose checkpoint began to arrive before a restart comes first.
    const origin = this.#receiver?.origin.giver
    this.#lastRow = (givers().find((row) => idOf(row) === origin) ?? 0) - 1
    this.#askAtMs = this.#nowMs
  }

  #end(): void {
    this.active = false
    this.#row = -1
    this.#detach()
  }

  /** Lets go of the checkpoint that was arriving, and of all that is known about its chunks. */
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
    const inOrder = [...this.#options.givers()].sort((a, b) => a - b)
    const row = inOrder.find((giver) => giver > this.#lastRow) ?? inOrder[0]
    if (row !== undefined) this.#ask(row)
  }

  /** Begins with this peer, or goes on with what it has given before. */
  #ask(row: number): void {
    this.#row = this.#lastRow = row
    this.#silences = 0
    this.#begun = this.#hasBegunWith(row)
    this.#restart()
  }

  #restart(): void {
    this.#heardMs = this.#nowMs
    const receiver = this.#receiver
    if (receiver === null || !this.#hasBegunWith(this.#row)) return this.#send(0, 0, 1)
    this.#asked = this.#next
    this.#since = { ms: this.#nowMs, received: receiver.received }
    this.#askMore()
  }

  /** Asks for so many chunks that the window is full. */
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
    if (needed === null) return this.#leave(0)
    send(this.#row, { type: MessageType.checkpointAsk, epoch, ...needed, number, chunk, count })
  }

  #heard(): void {
    this.#heardMs = this.#nowMs
    this.#silences = 0
  }

  #onSilence(): void {
    if (this.#begun && ++this.#silences <= MAX_SILENCES) {
      this.#retried.add(this.#next)
      return this.#restart()
    }
    if (this.#begun) this.#bePatient()
    this.#leave(0)
  }

  /** Another peer is asked, after a time. What has arrived stays. */
  #leave(ms: number): void {
    this.#row = -1
    this.#begun = false
    this.#askAtMs = this.#nowMs + ms
  }

  #onSeal(number: number, seal: Uint8Array): void {
    if (this.#busy) return
    const giver = this.#options.idOf(this.#row)
    const { origin } = this.#receiver ?? {}
    // It came twice, or late: numbers rise.
    if (origin?.giver === giver && number <= origin.number) return
    this.#begun = true
    this.#writes = null
    this.#work(async () => {
      this.#detach()
      this.#receiver = await this.#options.store.receive({ giver, number }, seal)
      // Its chunks, and then a checkpoint of our own.
      if (!this.#options.hasSpace(2 * this.#receiver.bytes)) throw noSpace(this.#receiver.bytes)
      if (!this.#options.isUseful(this.#receiver.header)) this.#leave(NOT_YET_MS)
      else if (this.#row >= 0) this.#restart()
    })
  }

  async #write(): Promise<void> {
    const receiver = this.#receiver as CheckpointReceiver
    for (let chunk = receiver.received + 1; this.#unwritten.has(chunk); chunk++) {
      await receiver.append(this.#unwritten.get(chunk) as Uint8Array)
      this.#unwritten.delete(chunk)
      this.#heard()
      if (this.#row >= 0) this.#askMore()
    }
  }

  async #install(receiver: CheckpointReceiver): Promise<void> {
    const { isUseful, install, logger } = this.#options
    if (!isUseful(receiver.header)) {
      await this.#drop(receiver)
      return this.#leave(NOT_YET_MS)
    }
    await install(receiver)
    logger.info({ bytes: receiver.bytes }, 'a checkpoint of a peer is installed')
    this.#end()
  }

  async #drop(receiver: CheckpointReceiver): Promise<void> {
    this.#detach()
    await receiver.discard()
  }

  /** One thing at a time. What goes wrong costs what has arrived, and another peer is asked. */
  #work(task: () => Promise<void>): void {
    this.#busy = true
    task()
      .catch((error: unknown) => this.#onError(error as Error))
      .finally(() => {
        this.#busy = false
        this.#heardMs = this.#nowMs
      })
  }

  async #onError(error: Error): Promise<void> {
    const { logger, failed } = this.#options
    const code = error instanceof EpaxosError ? error.code : null
    if (code === ErrorCode.closed) return
    const isForeign = code === ErrorCode.corrupt || code === ErrorCode.malformed
    if (!isForeign && code !== ErrorCode.storage) return failed(error)
    logger.error({ error: error.message }, 'a checkpoint of a peer is given up')
    if (this.#receiver !== null) await this.#drop(this.#receiver)
    this.#leave(isForeign ? 0 : REFUSED_MS)
  }

  #tell(): void {
    const { waitsFor, progress } = this
    if (waitsFor === null || this.#nowMs - this.#toldMs < TELL_MS) return
    this.#toldMs = this.#nowMs
    this.#options.logger.info({ ...progress }, waitsFor)
  }
}

function noSpace(bytes: number): EpaxosError {
  return new EpaxosError(ErrorCode.storage, `the disk has no space for a checkpoint of ${bytes} bytes of a peer`)
}

function inWords({ receivedBytes, bytes, remainingMs }: FetchProgress): string {
  const percent = bytes === 0 ? 100 : Math.floor((100 * receivedBytes) / bytes)
  const size = `${percent} % of ${(bytes / 1e6).toFixed(1)} MB`
  return remainingMs === null ? size : `${size}, ${Math.ceil(remainingMs / 1000)} s left`
}

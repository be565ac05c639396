import type {
  CheckpointHeader,
  CheckpointOrigin,
  CheckpointReader,
  CheckpointReceiver,
  CheckpointStore,
  CheckpointWriter,
} from '../../../../src/consensus/storage/checkpoints.ts'
import { EpaxosError, ErrorCode } from '../../../../src/core/base/errors.ts'

/** Is notified of what one run does with its checkpoints. */
export interface CheckpointWatch {
  /** The snapshot is taken at this moment. */
  begun(header: CheckpointHeader): void
  /** The checkpoint is complete and synced; the journal before it still exists. */
  finished(header: CheckpointHeader): void
  abandoned(): void
  /** A checkpoint that is being read is corrupt. */
  corrupted(): void
  /** The replica starts to read a checkpoint. */
  read(header: CheckpointHeader): void
  /** The replica starts to fetch a peer's checkpoint. */
  receives(): void
  /** The replica reads a chunk of a fetched checkpoint. */
  reads(): void
  /** The replica starts to install a peer's checkpoint. */
  installs(header: CheckpointHeader): void
  /** A promise is pending until `settled` is called. */
  unsettled(): void
  settled(): void
}

/** The checkpoints of a simulated process, watched. */
export class WatchedCheckpoints implements CheckpointStore {
  readonly #inner: CheckpointStore
  readonly #watch: CheckpointWatch

  constructor(inner: CheckpointStore, watch: CheckpointWatch) {
    this.#inner = inner
    this.#watch = watch
  }

  get complete(): readonly number[] {
    return this.#inner.complete
  }

  get oldestNeeded(): number {
    return this.#inner.oldestNeeded
  }

  latest(): CheckpointReader | null {
    return this.#inner.latest()
  }

  read(number: number): CheckpointReader {
    try {
      const reader = this.#inner.read(number)
      this.#watch.read(reader.header)
      const chunks = reader.chunks.bind(reader)
      return Object.assign(reader, { chunks: (section: string) => this.#checked(chunks(section)) })
    } catch (error) {
      if (isCorruption(error)) this.#watch.corrupted()
      throw error
    }
  }

  settle(newest: CheckpointHeader): void {
    this.#inner.settle(newest)
  }

  begin(header: CheckpointHeader): CheckpointWriter {
    const writer = this.#inner.begin(header)
    this.#watch.begun(header)
    return {
      get bytes() {
        return writer.bytes
      },
      append: (section, bytes) => this.#settling(writer.append(section, bytes)),
      finish: (journal) => this.#settling(writer.finish(journal).then(() => this.#watch.finished(header))),
      abandon: () => {
        this.#watch.abandoned()
        return this.#settling(writer.abandon())
      },
    }
  }

  received(): CheckpointReceiver | null {
    const receiver = this.#inner.received()
    return receiver === null ? null : this.#watched(receiver)
  }

  async receive(origin: CheckpointOrigin, seal: Uint8Array): Promise<CheckpointReceiver> {
    this.#watch.receives()
    return this.#watched(await this.#settling(this.#inner.receive(origin, seal)))
  }

  discardReceived(): void {
    this.#inner.discardReceived()
  }

  #watched(receiver: CheckpointReceiver): CheckpointReceiver {
    const { header, origin, bytes, chunkCount } = receiver
    return {
      header,
      origin,
      bytes,
      chunkCount,
      get received() {
        return receiver.received
      },
      append: (chunk) => this.#settling(receiver.append(chunk)),
      read: () => {
        this.#watch.installs(header)
        this.#watch.unsettled()
        const reader = receiver.read()
        const close = reader.close.bind(reader)
        const chunks = reader.chunks.bind(reader)
        return Object.assign(reader, {
          chunks: (section: string) => this.#slowly(chunks(section)),
          close: () => {
            close()
            this.#watch.settled()
          },
        })
      },
      discard: () => this.#settling(receiver.discard()),
    }
  }

  close(): Promise<void> {
    return this.#inner.close()
  }

  *#slowly(chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
    for (const chunk of chunks) {
      this.#watch.reads()
      yield chunk
    }
  }

  *#checked(chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
    try {
      yield* chunks
    } catch (error) {
      if (isCorruption(error)) this.#watch.corrupted()
      throw error
    }
  }

  #settling<T>(promise: Promise<T>): Promise<T> {
    this.#watch.unsettled()
    // One more microtask, so that the code that awaits the promise runs first.
    const end = () => void Promise.resolve().then(() => this.#watch.settled())
    promise.then(end, end)
    return promise
  }
}

function isCorruption(error: unknown): boolean {
  return error instanceof EpaxosError && error.code === ErrorCode.corrupt
}

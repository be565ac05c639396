import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { assert } from '../../core/protocol/assert.ts'
import { ChunkReceiver, SealedReader, SealingWriter } from './checkpoint.ts'
import { decodeSeal, type RecordFile, type RecordFiles, SEAL_KEY } from './checkpoint-format.ts'
import type {
  CheckpointHeader,
  CheckpointOrigin,
  CheckpointReader,
  CheckpointReceiver,
  CheckpointStore,
  CheckpointWriter,
} from './checkpoints.ts'

/**
 * A checkpoint has its final name, but the name is not known to be durable. A restart may or may not find it.
 *
 * So nothing is trimmed for it, and the next checkpoint with state removes it. On a volume without room for a third
 * checkpoint, that one waits for a restart.
 */
export class CheckpointInDoubt extends EpaxosError {}

interface Opened {
  readonly file: RecordFile
  readers: number
}

/** The checkpoints of one replica, on top of any implementation of {@link RecordFiles}. */
export class FileCheckpoints implements CheckpointStore {
  readonly #files: RecordFiles
  readonly #where: string
  readonly #opened = new Map<number, Opened>()
  #lastNumber: number
  oldestNeeded = 0
  #writer: SealingWriter | null = null
  #receiver: ChunkReceiver | null = null
  /** The last change to the files of the received checkpoint; null if all have ended. */
  #receiving: Promise<unknown> | null = null
  #removing: Promise<unknown> = Promise.resolve()
  #closing: Promise<void> | null = null

  /** @param where the location of the files, for error messages */
  constructor(files: RecordFiles, where: string) {
    this.#files = files
    this.#where = where
    this.#lastNumber = files.complete.at(-1) ?? 0
  }

  get complete(): readonly number[] {
    return this.#files.complete
  }

  latest(): CheckpointReader | null {
    this.#assertOpen()
    const newest = this.complete.at(-1)
    return newest === undefined ? null : this.read(newest)
  }

  read(number: number): CheckpointReader {
    this.#assertOpen()
    const opened = this.#opened.get(number) ?? { file: this.#files.open(number), readers: 0 }
    this.#opened.set(number, opened)
    const reader = new SealedReader(number, opened.file, `${this.#where}/${number}`, () => {
      opened.readers--
      this.#removeOld()
    })
    opened.readers++
    return reader
  }

  settle({ withoutState }: CheckpointHeader): void {
    if (withoutState === true) return
    this.oldestNeeded = this.complete.at(-1) ?? 0
    this.#removeOld()
  }

  begin(header: CheckpointHeader): CheckpointWriter {
    this.#assertOpen()
    assert(this.#writer === null, 'only one checkpoint may be unfinished')
    const number = ++this.#lastNumber
    this.#writer = new SealingWriter({
      header,
      number,
      file: this.#files.create(number),
      sealed: async () => {
        await this.#files.markComplete(number)
        this.#writer = null
        this.settle(header)
      },
      abandoned: async () => {
        await this.#files.remove(number)
        this.#writer = null
      },
    })
    return this.#writer
  }

  received(): CheckpointReceiver | null {
    this.#assertOpen()
    const origin = this.#files.received
    if (this.#receiving !== null || origin === null) return null
    if (this.#receiver !== null) return this.#receiver
    let file: RecordFile | null = null
    try {
      file = this.#files.openReceived(origin)
      this.#receiver = this.#receiverOf(origin, file)
    } catch (error) {
      // A corrupt partial checkpoint is removed, because it can be fetched again.
      if ((error as EpaxosError).code !== ErrorCode.corrupt) throw error
      void this.#inTurn(() => this.#removeReceived(file))
    }
    return this.#receiver
  }

  async receive(origin: CheckpointOrigin, seal: Uint8Array): Promise<CheckpointReceiver> {
    this.#assertOpen()
    const decoded = decodeSeal(seal)
    if (typeof decoded === 'string') throw new EpaxosError(ErrorCode.malformed, `the checkpoint footer ${decoded}`)
    return await this.#inTurn(async () => {
      await this.#removeReceived()
      this.#assertOpen()
      const file = this.#files.openReceived(origin)
      try {
        await file.write([{ key: SEAL_KEY, record: seal }])
        this.#receiver = this.#receiverOf(origin, file)
        return this.#receiver
      } catch (error) {
        await this.#removeReceived(file)
        throw error
      }
    })
  }

  discardReceived(): void {
    if (this.#closing === null && this.#files.received !== null) void this.#inTurn(() => this.#removeReceived())
  }

  #receiverOf(origin: CheckpointOrigin, file: RecordFile): ChunkReceiver {
    const where = `${this.#where}/received from replica ${origin.sender}`
    const receiver: ChunkReceiver = new ChunkReceiver(origin, file, where, () =>
      this.#inTurn(async () => {
        if (this.#receiver === receiver) await this.#removeReceived()
      }),
    )
    return receiver
  }

  async #removeReceived(opened: Pick<RecordFile, 'close'> | null = this.#receiver): Promise<void> {
    this.#receiver = null
    await opened?.close().catch(() => {})
    await this.#files.removeReceived()
  }

  /**
   * Runs the changes to the received checkpoint one at a time, because the transfers of two epochs can overlap. Opening
   * an LMDB file truncates it, which kills the process if an earlier write to it is still being committed.
   */
  #inTurn<Result>(change: () => Promise<Result>): Promise<Result> {
    const result = (this.#receiving ?? Promise.resolve()).then(change).finally(() => {
      if (this.#receiving === ended) this.#receiving = null
    })
    const ended: Promise<unknown> = result.catch(() => {})
    this.#receiving = ended
    return result
  }

  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    await this.#writer?.abandon()
    await this.#receiving
    await this.#receiver?.close()
    await this.#removing
    await Promise.all([...this.#opened.values()].map(({ file }) => file.close()))
  }

  /** Removes obsolete checkpoints. One that is being read stays until its readers are closed. */
  #removeOld(): void {
    for (const number of this.complete.filter((other) => other < this.oldestNeeded)) {
      const opened = this.#opened.get(number)
      if ((opened?.readers ?? 0) > 0) continue
      this.#opened.delete(number)
      const closed = opened?.file.close() ?? Promise.resolve()
      this.#removing = Promise.all([this.#removing, closed.then(() => this.#files.remove(number))])
    }
  }

  #assertOpen(): void {
    if (this.#closing !== null) throw new EpaxosError(ErrorCode.closed, 'the checkpoint store is closed')
  }
}

import type { Core } from '../../../src/core/protocol/core.ts'
import type { Batch } from '../../../src/core/protocol/messages.ts'
import type { InstanceRecord, JournalRecord } from '../../../src/core/protocol/records.ts'
import type { Checkpoint } from './checkpoint.ts'

/** What one replica writes: its journal, and its last checkpoint. The journal stays, so every batch is found in it. */
export class Disk {
  #journal: (readonly JournalRecord[])[] = []
  #durable = 0
  #checkpoint: Checkpoint | null = null
  /** The checkpoint contains the journal up to this value. */
  #number = 0

  /** Values of the journal; the first `durable` of them survive a restart. */
  get values(): number {
    return this.#journal.length
  }

  get durable(): number {
    return this.#durable
  }

  /** The commands that had executed in the checkpoint. */
  get executed(): readonly string[] {
    return this.#checkpoint?.executed ?? []
  }

  write(records: readonly JournalRecord[], number: number): void {
    this.#journal.push(records)
    if (number !== this.#journal.length) throw new Error('the journal numbers of core and disk differ')
  }

  sync(): void {
    this.#durable = this.#journal.length
  }

  /** Stores a checkpoint that is complete and synced, as is the part of the journal that it contains. */
  keep(checkpoint: Checkpoint): void {
    this.#checkpoint = checkpoint
    this.#number = this.#journal.length
  }

  /** Returns the disk as a restart finds it. */
  survivor(): Disk {
    const disk = new Disk()
    disk.#journal = this.#journal.slice(0, this.#durable)
    disk.#durable = this.#durable
    disk.#checkpoint = this.#checkpoint
    disk.#number = this.#number
    return disk
  }

  replay(core: Core): void {
    for (const part of this.#checkpoint?.parts ?? []) core.restore(part)
    for (let number = this.#number + 1; number <= this.values; number++) {
      const records = this.#journal[number - 1] as readonly JournalRecord[]
      for (const [index, record] of records.entries()) core.replay(record as InstanceRecord, number, index)
    }
  }

  readBatch(number: number, index: number): Batch {
    const record = this.#journal[number - 1]?.[index]
    if (record === undefined || !('batch' in record) || record.batch === null) throw new Error('no batch there')
    return record.batch
  }
}

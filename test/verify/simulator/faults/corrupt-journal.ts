import type { Journal } from '../../../../src/consensus/storage/journal.ts'

export interface Corruption {
  /** True: the last value is torn. False: one bit of some value is flipped. */
  readonly torn: boolean
  /** The value to corrupt and the position in it, both in [0, 1). */
  readonly value: number
  readonly bit: number
}

/** A journal that reads back different bytes than were written. */
export class CorruptJournal implements Journal {
  readonly #journal: Journal
  readonly #corruption: Corruption
  /** Whether a corrupt value was read. */
  wasRead = false

  constructor(journal: Journal, corruption: Corruption) {
    this.#journal = journal
    this.#corruption = corruption
  }

  get last(): number {
    return this.#journal.last
  }

  get first(): number {
    return this.#journal.first
  }

  get bytes(): number {
    return this.#journal.bytes
  }

  get fileBytes(): number {
    return this.#journal.fileBytes
  }

  bytesFrom(number: number): number {
    return this.#journal.bytesFrom(number)
  }

  append(value: Uint8Array): number {
    return this.#journal.append(value)
  }

  onDurable(listener: (upTo: number) => void, failed: (error: Error) => void): void {
    this.#journal.onDurable(listener, failed)
  }

  read(number: number): Uint8Array | null {
    return this.#journal.read(number)
  }

  *scan(from: number): Iterable<{ readonly number: number; readonly value: Uint8Array }> {
    const { torn, value: place } = this.#corruption
    const corrupted = torn ? this.last : from + Math.floor(place * (this.last + 1 - from))
    for (const { number, value } of this.#journal.scan(from)) {
      this.wasRead ||= number === corrupted
      yield { number, value: number === corrupted ? this.#corrupted(value) : value }
    }
  }

  trim(before: number): void {
    this.#journal.trim(before)
  }

  cut(before: number): Promise<void> {
    return this.#journal.cut(before)
  }

  close(): Promise<void> {
    return this.#journal.close()
  }

  #corrupted(value: Uint8Array): Uint8Array {
    const { torn, bit } = this.#corruption
    if (torn) return value.slice(0, Math.floor(bit * value.length))
    const flipped = value.slice()
    const place = Math.floor(bit * flipped.length * 8)
    flipped[place >>> 3] = (flipped[place >>> 3] as number) ^ (1 << (place & 7))
    return flipped
  }
}

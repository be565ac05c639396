import type { Change } from '../../../src/client/index.ts'

/** What a client that watches counters has seen. Each is incremented by one, so that a missing change shows. */
export class SeenCounters {
  readonly numbers = new Map<string, number>()
  changes = 0
  /** How often the client received a full snapshot of the keys. */
  compactions = 0
  /** The first change that did not follow the one before; empty if all did. */
  wrong = ''
  #isReading = false

  take({ type, keyBytes, valueBytes }: Pick<Change, 'type' | 'keyBytes' | 'valueBytes'>): void {
    if (type === 'compacted') this.compactions++
    if (type === 'compacted' || type === 'current') this.#isReading = type === 'compacted'
    else this.#see(String(Buffer.from(keyBytes)), Number(Buffer.from(valueBytes as Uint8Array)))
  }

  /** Whether the client has seen the last change of each counter. */
  hasAll(counts: ReadonlyMap<string, number>): boolean {
    return [...counts].every(([key, count]) => this.numbers.get(key) === count)
  }

  #see(key: string, number: number): void {
    const last = this.numbers.get(key) ?? 0
    this.changes++
    const isRight = this.#isReading ? number >= last : number === last + 1
    if (!isRight && this.wrong === '') this.wrong = `${key}: ${number} after ${last}`
    this.numbers.set(key, number)
  }
}

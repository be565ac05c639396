import type { Space } from '../../../../src/consensus/node/member/space.ts'

/** The thresholds of free space. */
export interface SpaceLimits {
  readonly nearlyFullBytes: number
  readonly fullBytes: number
}

/** The disk of a data directory, which another process may nearly fill. */
export class DiskSpace {
  totalBytes = Number.POSITIVE_INFINITY
  readonly #used: () => number
  #capacity = Number.POSITIVE_INFINITY

  /** @param used what the replica has on the disk, in bytes */
  constructor(used: () => number) {
    this.#used = used
  }

  get free(): number {
    return this.#capacity - this.#used()
  }

  /** Whether another process has taken space; see {@link leave}. */
  get isTaken(): boolean {
    return this.#capacity < this.totalBytes
  }

  resize(totalBytes: number): void {
    this.totalBytes = this.#capacity = totalBytes
  }

  /** Simulates another process that uses all free space but `bytes`. */
  leave(bytes: number): void {
    this.#capacity = this.#used() + bytes
  }

  release(): void {
    this.#capacity = this.totalBytes
  }
}

/** The free space as one run of a replica sees it. */
export class SimulatedSpace implements Space {
  readonly nearlyFullBytes: number
  readonly fullBytes: number
  readonly #disk: DiskSpace
  readonly #ask: (callback: () => void) => void
  /** The replica knows that the disk is full, so it must not participate. */
  reportsFull = false
  /** How often the replica saw the disk enter each state. */
  readonly transitions = { nearlyFull: 0, full: 0, space: 0 }
  #level: 'space' | 'nearlyFull' | 'full' = 'space'

  /** @param ask calls back when the operating system has responded */
  constructor(disk: DiskSpace, { nearlyFullBytes, fullBytes }: SpaceLimits, ask: (callback: () => void) => void) {
    this.nearlyFullBytes = nearlyFullBytes
    this.fullBytes = fullBytes
    this.#disk = disk
    this.#ask = ask
  }

  get totalBytes(): number {
    return this.#disk.totalBytes
  }

  async free(): Promise<number> {
    const free = await new Promise<number>((resolve) => this.#ask(() => resolve(this.#disk.free)))
    this.#count(free)
    return free
  }

  #count(free: number): void {
    const isFull = free < this.fullBytes || (this.reportsFull && free < this.nearlyFullBytes)
    const level = isFull ? 'full' : free < this.nearlyFullBytes ? 'nearlyFull' : 'space'
    if (level !== this.#level) this.transitions[level]++
    this.#level = level
    this.reportsFull = isFull
  }
}

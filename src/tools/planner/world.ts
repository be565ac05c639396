interface Entry<T> {
  readonly atMs: number
  readonly what: T
}

/** An event queue ordered by virtual time, and by insertion order among equal times. */
export class EventQueue<T> {
  /** Sorted so that the next entry is the last. */
  readonly #entries: Entry<T>[] = []

  /** The next entry, without removing it. */
  get next(): Entry<T> | undefined {
    return this.#entries.at(-1)
  }

  enter(atMs: number, what: T): void {
    let [low, high] = [0, this.#entries.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#entries[middle] as Entry<T>).atMs > atMs) low = middle + 1
      else high = middle
    }
    this.#entries.splice(low, 0, { atMs, what })
  }

  remove(): void {
    this.#entries.pop()
  }
}

/** A deterministic virtual clock that advances only through scheduled delays. */
export class VirtualTime {
  nowMs = 0
  readonly #queue = new EventQueue<() => void>()
  #seed = 1

  /** When the next action is due; infinity if there is none. */
  get nextMs(): number {
    return this.#queue.next?.atMs ?? Number.POSITIVE_INFINITY
  }

  after(ms: number, action: () => void): void {
    this.#queue.enter(this.nowMs + ms, action)
  }

  run(endMs: number): void {
    for (let next = this.#queue.next; next !== undefined && next.atMs <= endMs; next = this.#queue.next) {
      this.#queue.remove()
      this.nowMs = next.atMs
      next.what()
    }
    this.nowMs = endMs
  }

  /** Uniform in (0, 1), the same numbers in each run (Park and Miller's generator). */
  readonly random = (): number => {
    this.#seed = (this.#seed * 48_271) % 2_147_483_647
    return this.#seed / 2_147_483_647
  }
}

/** Sites on virtual time; only links and disks add delay. */
export class World extends VirtualTime {
  /** The latency of a durable disk write; 0 for durability `memory`. */
  readonly flushMs: number
  readonly roundTripMs: readonly (readonly number[])[]
  /** By site, while its disk is writing: the callbacks that wait for its next write. */
  readonly #queued = new Map<number, (() => void)[]>()

  /** @param roundTripMs between the sites, there and back, in ms: by the position of each */
  constructor({ roundTripMs, flushMs }: { roundTripMs: readonly (readonly number[])[]; flushMs: number }) {
    super()
    this.roundTripMs = roundTripMs
    this.flushMs = flushMs
  }

  get sites(): number {
    return this.roundTripMs.length
  }

  /** The longest round trip. */
  get longestMs(): number {
    return Math.max(...this.roundTripMs.flat())
  }

  /** Calls `arrives` after the one-way delay between the sites, which is 0 within a site. */
  send(from: number, to: number, arrives: () => void): void {
    this.after(from === to ? 0 : (this.roundTripMs[from]?.[to] as number) / 2, arrives)
  }

  /**
   * Calls `durable` after a write to the site's disk. As in the journal, one write runs at a time, and everything that
   * arrives meanwhile shares the next one.
   */
  flush(site: number, durable: () => void): void {
    const queued = this.#queued.get(site)
    if (queued === undefined) this.#writeGroup(site, [durable])
    else queued.push(durable)
  }

  #writeGroup(site: number, group: readonly (() => void)[]): void {
    const next: (() => void)[] = []
    this.#queued.set(site, next)
    this.after(this.flushMs, () => {
      if (next.length > 0) this.#writeGroup(site, next)
      else this.#queued.delete(site)
      for (const durable of group) durable()
    })
  }
}

export interface Write {
  /** Writes of the same key conflict. */
  readonly key: number
  /** Called when the proposing replica knows that the write is committed. */
  committed(): void
  /** Called when that replica has executed the write, and responds. */
  executed(): void
}

/** A protocol that runs at all sites of a world. */
export interface Protocol {
  write(site: number, write: Write): void
}

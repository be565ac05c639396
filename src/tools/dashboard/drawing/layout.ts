import type { GraphInstance } from '../model.ts'

export interface Size {
  readonly width: number
  readonly height: number
}

/** The height of a lane's label, and the margin between the present and the right edge. */
const NAME_HEIGHT = 22
const RIGHT = 14

/** The normal mark size, the size in crowded lanes, and the spacing. */
const MARK = 15
const SMALL_MARK = 8
const GAP = 2

/** Marks shrink above this many per 1,000 pixels of a lane, and grow again below half of that. */
const MANY = 90

/**
 * Positions instances: each row is a lane, and time runs to the right. Simultaneous instances are stacked on tracks. An
 * instance keeps its track, so that marks do not jump.
 */
export class Layout {
  readonly #rows: number
  /** How much time fits into the width, in ms. */
  spanMs = 5000
  size: Size = { width: 1, height: 1 }
  #isSmall = false
  #tracks = new WeakMap<GraphInstance, number>()
  /** By row and track: the time of the last mark. */
  #lastMs: number[][] = []

  constructor(rows: number) {
    this.#rows = rows
  }

  get mark(): number {
    return this.#isSmall ? SMALL_MARK : MARK
  }

  get laneHeight(): number {
    return this.size.height / this.#rows
  }

  /** @param max the number of marks in the fullest lane */
  adapt(max: number): void {
    const many = (MANY * this.size.width) / 1000
    const isSmall = max > many || (this.#isSmall && max > many / 2)
    if (isSmall === this.#isSmall) return
    this.#isSmall = isSmall
    this.restart()
  }

  /** Clears all track assignments. */
  restart(): void {
    this.#tracks = new WeakMap()
    this.#lastMs = []
  }

  x(instance: GraphInstance, nowMs: number): number {
    return this.size.width - RIGHT - ((nowMs - instance.sinceMs) / this.spanMs) * this.size.width
  }

  y(instance: GraphInstance): number {
    const step = this.mark + GAP
    return instance.row * this.laneHeight + NAME_HEIGHT + step / 2 + (this.#tracks.get(instance) ?? 0) * step
  }

  /** Assigns each new instance the first free track, or else the least recently used one. */
  place(instances: readonly GraphInstance[]): void {
    const step = this.mark + GAP
    const tracks = Math.max(1, Math.floor((this.laneHeight - NAME_HEIGHT) / step))
    const nearMs = (step / this.size.width) * this.spanMs
    for (const instance of instances) {
      if (this.#tracks.has(instance)) continue
      this.#lastMs[instance.row] ??= new Array(tracks).fill(Number.NEGATIVE_INFINITY)
      const lastMs = this.#lastMs[instance.row] as number[]
      const free = lastMs.findIndex((last) => last <= instance.sinceMs - nearMs)
      const track = free >= 0 ? free : lastMs.indexOf(Math.min(...lastMs))
      lastMs[track] = instance.sinceMs
      this.#tracks.set(instance, track)
    }
  }
}

import { Violation } from '../checks/violation.ts'

/** Checks a key that clients only increment: each increment counts once, and no client sees the value fall. */
export class Counter {
  readonly key: string
  /** The highest value that any client has seen. */
  seen = 0
  /** The results of the acknowledged increments. */
  readonly #results = new Set<number>()
  /** Increments whose outcome is unknown. */
  #unknown = 0

  constructor(key: string) {
    this.key = key
  }

  /** An increment was acknowledged with `value`. It must follow whatever has shown `after`. */
  incremented(value: number, after: number): void {
    if (this.#results.has(value)) throw new Violation('Atomicity', `two increments of ${this.key} return ${value}`)
    if (!(value > after)) throw new Violation('Order', `an increment of ${this.key} returns ${value} after ${after}`)
    this.#results.add(value)
    this.seen = Math.max(this.seen, value)
  }

  /** A read has returned `value`. It must follow whatever has shown `after`. */
  read(value: number, after: number): void {
    if (!(value >= after)) throw new Violation('Order', `a read of ${this.key} returns ${value} after ${after}`)
    this.seen = Math.max(this.seen, value)
  }

  /** An increment has failed. */
  failed(isUnknown: boolean): void {
    if (isUnknown) this.#unknown++
  }

  /** Checks the value when no increment is in flight. */
  check(value: number): void {
    const { size } = this.#results
    if (value >= Math.max(size, this.seen) && value <= size + this.#unknown) return
    const increments = `${size} increments were acknowledged, and ${this.#unknown} are unknown`
    throw new Violation('Exactly once', `${this.key} is ${value}: ${increments}`)
  }
}

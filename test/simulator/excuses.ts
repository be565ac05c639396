import type { ErrorCode } from '../../src/consensus/errors.ts'

/** With what a replica may stop by itself now. Two faults may excuse the same, and end one after the other. */
export class Excuses {
  readonly #codes: ErrorCode[] = []

  add(code: ErrorCode): void {
    this.#codes.push(code)
  }

  /** One of the faults is over. */
  delete(code: ErrorCode): void {
    const at = this.#codes.indexOf(code)
    if (at >= 0) this.#codes.splice(at, 1)
  }

  has(code: ErrorCode): boolean {
    return this.#codes.includes(code)
  }

  clear(): void {
    this.#codes.length = 0
  }
}

import type { ErrorCode } from '../../../../src/core/base/errors.ts'

/**
 * The error codes with which a replica may stop now. Two faults may exempt the same code, and end at different times.
 */
export class Exemptions {
  readonly #codes: ErrorCode[] = []

  add(code: ErrorCode): void {
    this.#codes.push(code)
  }

  /** Called when one of the faults ends. */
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

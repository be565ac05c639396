/** The most credit that a long-lived pipeline can save up, in bytes. */
const MAX_BYTES = 32 << 20

/**
 * Limits the bytes that one client's pipeline of commands resends to a constant multiple of its size. A pipeline halts
 * when a command exceeds its resource limits, and the commands from there on must be resent. The credit from their
 * arrival pays for resending all of them a few times. Once that credit is spent, each round may resend twice the bytes
 * that the round before has completed.
 */
export class ResendCredit {
  /** The bytes that may be resent now. The oldest command may always be resent. */
  bytes = 0
  readonly #resends: number

  /** @param resends how often a pipeline may be resent as a whole */
  constructor(resends: number) {
    this.#resends = resends
  }

  arrived(bytes: number): void {
    this.bytes = Math.min(this.bytes + this.#resends * bytes, MAX_BYTES)
  }

  completed(bytes: number): void {
    this.bytes = Math.min(this.bytes + 2 * bytes, MAX_BYTES)
  }

  spend(bytes: number): void {
    this.bytes = Math.max(this.bytes - bytes, 0)
  }
}

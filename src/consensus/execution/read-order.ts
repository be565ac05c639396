import type { CommandError } from '../../core/base/errors.ts'

/** A client whose read was moved would pay twice. So it uses the log until this many reads have followed a write. */
const LOGGED_READS = 64

/**
 * Lets the reads of one client bypass the log, and still take effect after its earlier writes and before its later
 * ones, as they would in the log. A read uses the log while a write is open. A write that follows an open read first
 * moves that into the log, and the result of the first attempt is ignored.
 */
export class ReadOrder {
  #openWrites = 0
  /** The number of coming reads that use the log even if no write is open. */
  #logged = 0
  /** The number of writes whose outcome is unknown, and how many of them a completed read in the log has followed. */
  #unknown = 0
  #followed = 0
  /** For each open read outside the log, the function that sends it there. */
  readonly #movable = new Set<() => void>()

  /** Sends a command that may write. `send` must give it its place in the log before it returns. */
  write<Result>(send: () => Promise<Result>): Promise<Result> {
    if (this.#movable.size > 0 || this.#logged > 0) {
      this.#logged = LOGGED_READS
      for (const move of this.#movable) move()
      this.#movable.clear()
    }
    const result = send()
    this.#openWrites++
    result.then(this.#onWritten, this.#onFailed)
    return result
  }

  /** Sends a read. `send` may be called a second time, for the log. */
  read<Result>(send: (isLogged: boolean) => Promise<Result>): Promise<Result> {
    if (this.#followed < this.#unknown) return this.#following(send(true))
    if (this.#openWrites > 0 || this.#logged > 0) {
      this.#logged = Math.max(0, this.#logged - 1)
      return send(true)
    }
    return new Promise((resolve, reject) => {
      const move = () => void send(true).then(resolve, reject)
      this.#movable.add(move)
      send(false).then(
        (result) => this.#movable.delete(move) && resolve(result),
        (error) => this.#movable.delete(move) && reject(error),
      )
    })
  }

  /** A write whose outcome is unknown may still be on its way. A read in the log follows it, or makes it void. */
  async #following<Result>(read: Promise<Result>): Promise<Result> {
    const unknown = this.#unknown
    const result = await read
    this.#followed = Math.max(this.#followed, unknown)
    return result
  }

  readonly #onWritten = (): void => {
    this.#openWrites--
  }

  readonly #onFailed = ({ outcome }: Partial<CommandError>): void => {
    this.#openWrites--
    if (outcome === 'unknown') this.#unknown++
  }
}

import { union } from '../../consensus/codec/token.ts'

/** The number of connections whose tokens are kept separately. */
const MAX_CONNECTIONS = 8

/**
 * Tracks a client's read token, which names the writes that it has seen. Each response carries its replica's token. A
 * replica's tokens only grow, so the last one per connection is enough; they are merged on demand.
 */
export class Tokens {
  readonly #last = new Map<object, string>()
  /** The merged tokens of earlier connections and of other clients. */
  #others = ''

  /**
   * Records the token of a response.
   * @param min the token that a `min` read has required, or empty; kept because later responses need not cover it
   */
  record(connection: object, token: string, min: string): void {
    if (min !== '') this.#others = union(this.#others, min)
    if (token === '') return
    this.#last.set(connection, token)
    if (this.#last.size > MAX_CONNECTIONS) this.#unite()
  }

  /** Empty before the first response. */
  get token(): string {
    this.#unite()
    return this.#others
  }

  #unite(): void {
    for (const token of this.#last.values()) this.#others = union(this.#others, token)
    this.#last.clear()
  }
}

import { union } from '../consensus/codec/token.ts'

/** Links whose tokens are kept one by one. */
const MAX_LINKS = 8

/**
 * What a client has seen, as a token. Each answer brings the token of its replica. Those of one replica only grow, so
 * the last one of each link is enough; they are put together when somebody asks.
 */
export class Tokens {
  readonly #last = new Map<object, string>()
  /** What else was seen: over links that are gone, or by another client. */
  #others = ''

  /**
   * An answer came over the link.
   * @param min the token that its request had, or empty: the next answers over this link need not name that
   */
  heard(link: object, token: string, min: string): void {
    if (min !== '') this.#others = union(this.#others, min)
    if (token === '') return
    this.#last.set(link, token)
    if (this.#last.size > MAX_LINKS) this.#unite()
  }

  /** Empty before the first answer. */
  get token(): string {
    this.#unite()
    return this.#others
  }

  #unite(): void {
    for (const token of this.#last.values()) this.#others = union(this.#others, token)
    this.#last.clear()
  }
}

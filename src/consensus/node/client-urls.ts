import type { Membership } from '../protocol/membership.ts'

/** Where clients reach the members of the present epoch. */
export class ClientUrls {
  readonly #ownId: () => number | null
  readonly #ownUrl: string
  /** By id; those that are known. */
  readonly #known = new Map<number, string>()
  /** By row of {@link #listed}. Replaced, never changed: servers notice another list. */
  #urls: readonly string[] = []
  #listed: Membership | null = null

  /** @param ownId null while this replica belongs to no cluster */
  constructor(ownId: () => number | null, ownUrl: string) {
    this.#ownId = ownId
    this.#ownUrl = ownUrl
  }

  learn(peer: number, url: string): void {
    if (this.#known.get(peer) === url) return
    this.#known.set(peer, url)
    this.#listed = null
  }

  /** Empty if it is not known. */
  of(id: number): string {
    return id === this.#ownId() ? this.#ownUrl : (this.#known.get(id) ?? '')
  }

  /** By row. Clients take the list for that of the present epoch, and forget the others. */
  list(members: Membership | null): readonly string[] {
    if (this.#listed === members) return this.#urls
    this.#listed = members
    this.#urls = (members?.members ?? []).map(({ id }) => this.of(id))
    return this.#urls
  }
}

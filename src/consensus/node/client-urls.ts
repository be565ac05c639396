import type { Membership } from '../../core/protocol/membership.ts'

/** The URLs at which clients reach the members of the current epoch. */
export class ClientUrls {
  readonly #ownId: () => number | null
  readonly #ownUrl: string
  readonly #known = new Map<number, string>()
  /** The URLs in the order of {@link #listed}. The array is never mutated: servers detect changes by identity. */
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

  /** Returns the URL of a member; empty if it is unknown. */
  of(id: number): string {
    return id === this.#ownId() ? this.#ownUrl : (this.#known.get(id) ?? '')
  }

  /** Returns the URLs in the order of the members. Clients treat them as the membership, and discard all other URLs. */
  list(members: Membership | null): readonly string[] {
    if (this.#listed === members) return this.#urls
    this.#listed = members
    this.#urls = (members?.members ?? []).map(({ id }) => this.of(id))
    return this.#urls
  }
}

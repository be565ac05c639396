/** Only this many bytes of a prefix are indexed. */
const MAX_LENGTH = 1024

/** One step of FNV-1a, cut to 30 bits so that the hash is a small integer. */
const mix = (hash: number, byte: number) => Math.imul(hash ^ byte, 0x01000193) & 0x3fffffff
const SEED = 0x011c9dc5

/** A set of items with prefixes. In one pass over a key, it finds the items whose prefix the key starts with. */
export class PrefixIndex<Item extends { readonly prefix: Uint8Array }> {
  readonly #byHash = new Map<number, Set<Item>>()
  /** The number of items for each length of a prefix. */
  readonly #counts = new Uint32Array(MAX_LENGTH + 1)

  /** Adds an item that is not in the set. */
  add(item: Item): void {
    const hash = this.#count(item, 1)
    this.#byHash.set(hash, (this.#byHash.get(hash) ?? new Set<Item>()).add(item))
  }

  /** Removes an item that is in the set. */
  delete(item: Item): void {
    const hash = this.#count(item, -1)
    const items = this.#byHash.get(hash) as Set<Item>
    items.delete(item)
    if (items.size === 0) this.#byHash.delete(hash)
  }

  /** Visits the items that match the key `bytes[start, end)`, and the rare others whose hash is the same. */
  match(bytes: Uint8Array, start: number, end: number, visit: (item: Item) => void): void {
    for (let length = 0, hash = SEED; length <= Math.min(end - start, MAX_LENGTH); length++) {
      if (length > 0) hash = mix(hash, bytes[start + length - 1] as number)
      if (this.#counts[length] !== 0) this.#byHash.get(hash)?.forEach(visit)
    }
  }

  /** Adjusts the count for the length of a prefix, and returns its hash. */
  #count({ prefix }: Item, change: number): number {
    const indexed = prefix.subarray(0, MAX_LENGTH)
    this.#counts[indexed.length] = (this.#counts[indexed.length] as number) + change
    return indexed.reduce(mix, SEED)
  }
}

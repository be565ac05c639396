import { fromLatin1, latin1 } from '../../core/base/bytes.ts'
import { type ChunkReader, ChunkWriter, type Lanes, lanesOf } from '../../core/base/chunks.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { meter } from '../base/meter.ts'
import { MAX_VALUE_BYTES } from '../encoding/commands.ts'

/** The limit for all entries together. The oldest one is evicted first. */
const MAX_BYTES = 16 << 20

/** What each cached script counts besides its source: its name, its map entry and its objects. */
export const SCRIPT_ENTRY_BYTES = 512

/** The name of a script is its SHA-1. */
export const NAME_BYTES = 20

/** The keys of recent names, by their first byte. Comparing one is faster than building and hashing it again. */
const recentKeys: string[] = new Array(256).fill('')

/** The name of a script as the key of a map, with one character per byte. */
export function keyOfName(name: Uint8Array): string {
  const slot = name[0] ?? 0
  const recent = recentKeys[slot] as string
  let same = 0
  while (same < name.length && recent.charCodeAt(same) === name[same]) same++
  if (same < name.length || same < recent.length) recentKeys[slot] = latin1(name)
  return recentKeys[slot] as string
}

/**
 * The replicated script cache: sources by SHA-1, in insertion order. A 40 kB script goes through the log once, and
 * afterwards only its SHA-1 does. A command that adds a source interferes with all others that add or name one, so all
 * replicas have the same cache.
 */
export class ScriptTexts {
  readonly #texts = new Map<string, Uint8Array>()
  /** The logical size of the cache, in bytes. Only the cache changes it. */
  liveBytes = 0
  /** The names that the current command has added. */
  readonly #added: string[] = []
  /** The sum of the hashes of all names. A name is the SHA-1 of its text, so the sum covers the texts. */
  hash: Lanes = { lo: 0, hi: 0 }

  get size(): number {
    return this.#texts.size
  }

  /** @param name the SHA-1 of the text, as bytes */
  find(name: Uint8Array): Uint8Array | undefined {
    return this.#texts.get(keyOfName(name))
  }

  /** Adds a source. Call {@link commit} or {@link rollBack} when the command ends. */
  keep(name: Uint8Array, text: Uint8Array): void {
    const key = latin1(name)
    if (this.#texts.has(key)) return
    meter.write(text.length)
    // `slice` would not copy a Buffer, and so would retain the whole batch.
    this.#texts.set(key, new Uint8Array(text))
    this.liveBytes += SCRIPT_ENTRY_BYTES + text.length
    this.#addHash(name, 1)
    this.#added.push(key)
  }

  /** Evicts the oldest sources to make room for those that the command has added. */
  commit(): void {
    if (this.#added.length === 0) return
    this.#added.length = 0
    for (const oldest of this.#texts.keys()) {
      if (this.liveBytes <= MAX_BYTES) break
      this.#remove(oldest)
    }
  }

  /** Removes the sources that the command has added. */
  rollBack(): void {
    for (const key of this.#added.splice(0)) this.#remove(key)
  }

  #remove(key: string): void {
    this.liveBytes -= SCRIPT_ENTRY_BYTES + (this.#texts.get(key) as Uint8Array).length
    this.#texts.delete(key)
    this.#addHash(fromLatin1(key), -1)
  }

  #addHash(name: Uint8Array, sign: 1 | -1): void {
    const { lo, hi } = lanesOf([name])
    this.hash = { lo: (this.hash.lo + sign * lo) | 0, hi: (this.hash.hi + sign * hi) | 0 }
  }

  /** Returns the snapshot section for the current sources. The cache may change while the section is being read. */
  snapshot(): Iterable<Uint8Array> {
    return chunksOf([...this.#texts])
  }

  /** Reads what {@link snapshot} wrote. Throws an `EpaxosError` with code `corrupt`. */
  read(source: ChunkReader): void {
    for (let left = source.u32(); left > 0; left--) {
      const name = source.bytes(NAME_BYTES)
      const length = source.u32()
      if (length > MAX_VALUE_BYTES)
        throw new EpaxosError(ErrorCode.corrupt, 'corrupt key-value snapshot: invalid script length')
      this.keep(name, source.view(length))
      this.commit()
    }
  }

  /** Replaces the contents with those of `others`. */
  replaceWith(others: ScriptTexts): void {
    this.#texts.clear()
    for (const [name, text] of others.#texts) this.#texts.set(name, text)
    this.liveBytes = others.liveBytes
    this.hash = others.hash
  }
}

function* chunksOf(texts: readonly (readonly [name: string, text: Uint8Array])[]): Iterable<Uint8Array> {
  const out = new ChunkWriter()
  out.u32(texts.length)
  for (const [name, text] of texts) {
    out.bytes(fromLatin1(name))
    out.u32(text.length)
    out.bytes(text)
    if (out.full) yield out.take()
  }
  yield out.take()
}

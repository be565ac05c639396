import { type Abortable, firstAborted, onAbort, type Signals } from '../../consensus/base/abort.ts'
import { onlySignal } from '../../consensus/execution/arguments.ts'
import { type ChangeBatch, closingOnReturn, type Watch } from '../../consensus/execution/watch.ts'
import { isBytes, latin1 } from '../../core/base/bytes.ts'
import { CommandError, ErrorCode } from '../../core/base/errors.ts'
import { utf8 } from '../../store/encoding/calls.ts'
import type { Bytes } from '../../store/encoding/commands.ts'

export interface MirrorOptions extends Abortable {
  /**
   * A lookup throws a `CommandError` with code `not_ready` if {@link Mirror.ageMs} exceeds this many ms. The mirror
   * stays within the bound while the cluster is healthy, at the price of up to 50 requests a second.
   */
  readonly maxAgeMs?: number
}

/** Keys and values are text if they are UTF-8, so that a lookup decodes nothing. The value is null if it is omitted. */
type Copy = Map<string, readonly [key: Bytes, value: Bytes | null]>

/**
 * A copy of the keys with a prefix in this process, which a watch keeps up to date. It never shows a part of a
 * transaction. Once it is {@link ready}, lookups work even in an outage, while it reloads, and after its end.
 *
 * A lookup throws a `CommandError`: `not_ready` before the mirror is ready or beyond `maxAgeMs`, and `bad_command` for
 * a key without the prefix. Those that return text throw an `EpaxosError` with code `malformed` if it is not UTF-8.
 */
export class Mirror implements Iterable<[key: string, value: string | null]> {
  /**
   * Resolves when the copy includes every write that was acknowledged before the mirror was created. It waits through
   * an outage. Rejects with the `CommandError` that ends the mirror first, or with code `closed`.
   */
  readonly ready: Promise<void>
  readonly #watch: Watch
  /** The bytes of the prefix, as Latin-1. */
  readonly #prefix: string
  readonly #maxAgeMs: number | undefined
  #copy: Copy | null = null
  /** The next copy, until it has all keys. */
  #loading: Copy | null = new Map()
  #ageMs = () => Number.POSITIVE_INFINITY
  /** Counts the changes of the copy. */
  #version = 0
  /** Null while the watch runs. The error is undefined if the watch was closed. */
  #end: { readonly error: unknown } | null = null
  readonly #waiting = new Set<() => void>()

  /** @internal The watch must begin with the existing keys. */
  constructor(watch: Watch, prefix: Bytes, maxAgeMs: number | undefined) {
    this.#watch = watch
    this.#prefix = latin1(bytesOf(prefix))
    this.#maxAgeMs = maxAgeMs
    void this.#follow()
    this.ready = this.#untilReady()
    // Awaiting it is optional, because lookups report the error too.
    this.ready.catch(() => {})
  }

  /**
   * The copy includes every write that was acknowledged more than this many ms ago. It grows while the mirror is cut
   * off, reloads or has ended. Without `maxAgeMs`, the age of an idle mirror reaches about 12 s.
   */
  get ageMs(): number {
    return this.#ageMs()
  }

  get size(): number {
    return this.#covered().size
  }

  has(key: Bytes): boolean {
    return this.#valueOf(key) !== undefined
  }

  /** The value as text; undefined if the key is absent, and null for a collection or a long string changed in parts. */
  get(key: Bytes): string | null | undefined {
    const value = this.#valueOf(key)
    return value && textOf(value)
  }

  /** Like {@link get}, but returns a copy of the bytes. */
  getBytes(key: Bytes): Uint8Array | null | undefined {
    const value = this.#valueOf(key)
    return value == null ? value : bytesOf(value)
  }

  /** The keys as they are at this call, in no particular order. */
  keys(): string[] {
    return Array.from(this.#covered().values(), ([key]) => textOf(key, 'key'))
  }

  /** Like {@link keys}, as bytes. */
  keysBytes(): Uint8Array[] {
    return Array.from(this.#covered().values(), ([key]) => bytesOf(key))
  }

  /** Yields the {@link keys}, each with its value as for {@link get}. */
  *[Symbol.iterator](): Generator<[key: string, value: string | null], void, undefined> {
    for (const [key, value] of [...this.#covered().values()]) yield [textOf(key, 'key'), value && textOf(value)]
  }

  /**
   * Yields this mirror once it is ready, and again whenever it has changed since; iterate with `for await`. The
   * iteration ends on `break`, when the signal aborts, or when the mirror is closed. If an error has ended the mirror,
   * such as `unauthorized`, it rejects with that.
   */
  updates(options?: Abortable): AsyncGenerator<this, void, undefined> {
    const returned = new AbortController()
    const signals = onlySignal('updates', options, [returned.signal])
    return closingOnReturn({ close: () => returned.abort() }, this.#updates(signals))
  }

  async *#updates(signals: Signals): AsyncGenerator<this, void, undefined> {
    for (let seen = 0; firstAborted(signals) === undefined;) {
      if (this.#end?.error !== undefined) throw this.#end.error
      if (this.#end !== null) return
      if (seen < this.#version) {
        seen = this.#version
        yield this
        continue
      }
      const { promise, resolve } = Promise.withResolvers<void>()
      const wake = () => resolve()
      const stopListening = onAbort(signals, wake)
      this.#waiting.add(wake)
      await promise
      this.#waiting.delete(wake)
      stopListening()
    }
  }

  /** Stops updating the copy. */
  close(): void {
    this.#watch.close()
  }

  /** For `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.close()
  }

  async #untilReady(): Promise<void> {
    if ((await this.updates().next()).done)
      throw new CommandError(ErrorCode.closed, 'refused', 'the mirror was closed before it was ready')
  }

  async #follow(): Promise<void> {
    let error: unknown
    try {
      for await (const batch of this.#watch.batches()) this.#apply(batch)
    } catch (thrown) {
      error = thrown
    }
    this.#end = { error }
    this.#loading = null
    for (const wake of this.#waiting) wake()
  }

  #apply({ changes, ageMs }: ChangeBatch): void {
    // The changes before `compacted` may be a part of a transaction.
    const compactedAt = changes.findLastIndex(({ type }) => type === 'compacted')
    if (compactedAt >= 0) this.#loading = new Map()
    const copy = (this.#loading ?? this.#copy) as Copy
    for (const { type, keyBytes, valueBytes } of changes.slice(compactedAt + 1)) {
      const key = compact(keyBytes)
      if (type === 'put') copy.set(idOf(key), [key, valueBytes && compact(valueBytes)])
      else if (type === 'delete') copy.delete(idOf(key))
      else [this.#copy, this.#loading] = [copy, null]
    }
    if (this.#loading !== null) return
    this.#ageMs = ageMs ?? this.#ageMs
    if (changes.length === 0) return
    this.#version++
    for (const wake of this.#waiting) wake()
  }

  #covered(): Copy {
    const [copy, maxAgeMs] = [this.#copy, this.#maxAgeMs]
    if (copy !== null && (maxAgeMs === undefined || this.ageMs <= maxAgeMs)) return copy
    const why = copy === null ? 'is not ready: await mirror.ready' : `may be older than its maxAgeMs of ${maxAgeMs}`
    throw new CommandError(ErrorCode.notReady, 'refused', `the mirror ${why}`, { cause: this.#end?.error })
  }

  #valueOf(key: Bytes): Bytes | null | undefined {
    if (typeof key === 'string' || isBytes(key)) {
      const entry = this.#covered().get(typeof key === 'string' ? key : idOf(compact(key)))
      if (entry !== undefined || latin1(bytesOf(key)).startsWith(this.#prefix)) return entry?.[1]
    }
    const why = 'invalid key: must be a string or a Uint8Array that starts with the prefix of the mirror'
    throw new CommandError(ErrorCode.badCommand, 'refused', why)
  }
}

/** Returns the text, or a copy if the bytes are not UTF-8: a view would retain its whole response. */
function compact(bytes: Uint8Array): Bytes {
  try {
    return utf8(bytes)
  } catch {
    return bytesOf(bytes)
  }
}

/** The id of a key that is not UTF-8 begins with a lone surrogate, which no decoded text contains. */
function idOf(key: Bytes): string {
  return typeof key === 'string' ? key : `\ud800${latin1(key)}`
}

function textOf(given: Bytes, what?: string): string {
  return typeof given === 'string' ? given : utf8(given, what)
}

const encoder = new TextEncoder()

function bytesOf(given: Bytes): Uint8Array {
  return typeof given === 'string' ? encoder.encode(given) : new Uint8Array(given)
}

import { EpaxosError, ErrorCode } from '../errors.ts'
import { isBytes, latin1, readU32, writeU32 } from './bytes.ts'
import { assertNames } from './given.ts'
import { encodeGroup, GROUP_KIND_AT, GroupKind, GroupReader } from './groups.ts'

/**
 * Watching keys: a client asks a replica again and again for what has changed since a token. The question has the
 * layout of a group (groups.ts) with two commands, the prefix and the token, and a kind of its own, so that it never
 * gets into a log. The answer is the result of one command: `u32 length of the token, token`, and per change `u8 type,
 * u32 length of the key, u32 length of the value, key, value`.
 */
const WATCH_KIND = 0x77

export const ChangeType = {
  put: 1,
  delete: 2,
  /** What changed in between is not known any more: all keys that there are follow, as puts. */
  compacted: 3,
  /** All keys that there were have come. */
  current: 4,
  /** Deleted because its deadline had passed. */
  expired: 5,
} as const
export type ChangeType = (typeof ChangeType)[keyof typeof ChangeType]

export const CHANGE_HEADER_BYTES = 9

/** In the place of a token: from now on. */
export const FROM_NOW = ''
/** In the place of a token: all keys that there are, and then what changes. */
export const FROM_PRESENT = 'present'

export function encodeWatch(prefix: Uint8Array, token: string): Uint8Array {
  const group = encodeGroup([prefix, new TextEncoder().encode(token)])
  group[GROUP_KIND_AT] = WATCH_KIND
  return group
}

export function isWatch(group: Uint8Array): boolean {
  return group[GROUP_KIND_AT] === WATCH_KIND
}

/** Throws an `EpaxosError` with code `malformed`. */
export function decodeWatch(group: Uint8Array): { readonly prefix: Uint8Array; readonly token: string } {
  const bytes = group.slice()
  bytes[GROUP_KIND_AT] = GroupKind.commands
  const reader = new GroupReader()
  reader.open(bytes, 0)
  if (reader.end !== bytes.length || reader.count !== 2) throw malformed()
  reader.next()
  const prefix = bytes.subarray(reader.commandStart, reader.commandEnd)
  reader.next()
  return { prefix, token: latin1(bytes, reader.commandStart, reader.commandEnd) }
}

/** What happened to a key, or to the watch. */
export interface RawChange {
  readonly type: ChangeType
  readonly key: Uint8Array
  readonly value: Uint8Array
}

/** Writes the header of a change, whose key and value follow. */
export function writeChangeHeader(bytes: Uint8Array, at: number, type: ChangeType, key: number, value: number): void {
  bytes[at] = type
  writeU32(bytes, at + 1, key)
  writeU32(bytes, at + 5, value)
}

/** Views. Throws an `EpaxosError` with code `malformed`. */
export function readChanges(result: Uint8Array): { readonly token: string; readonly changes: RawChange[] } {
  let at = 4 + readU32(result, 0)
  if (at > result.length) throw malformed()
  const token = latin1(result, 4, at)
  const changes: RawChange[] = []
  while (at < result.length) {
    const keyStart = at + CHANGE_HEADER_BYTES
    const valueStart = keyStart + readU32(result, at + 1)
    const end = valueStart + readU32(result, at + 5)
    const type = result[at] as ChangeType
    if (type < ChangeType.put || type > ChangeType.expired || keyStart > result.length || end > result.length) {
      throw malformed()
    }
    changes.push({ type, key: result.subarray(keyStart, valueStart), value: result.subarray(valueStart, end) })
    at = end
  }
  return { token, changes }
}

function malformed(): EpaxosError {
  return new EpaxosError(ErrorCode.malformed, 'not a watch, or not an answer to one')
}

export interface WatchOptions {
  /** Goes on behind what another watch of the same prefix has seen ({@link Watch.token}), at whichever replica. */
  readonly token?: string
  /** Begins with all keys that there are, and a change of type `current` behind them. By default false. */
  readonly present?: boolean
}

const TYPES = {
  [ChangeType.put]: 'put',
  [ChangeType.delete]: 'delete',
  [ChangeType.compacted]: 'compacted',
  [ChangeType.current]: 'current',
  [ChangeType.expired]: 'delete',
} as const
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/**
 * A change that a watch gives. `put` and `delete` are about a key. `compacted`: too much has changed since the token to
 * tell it; forget the keys that you know, all that there are follow as puts. `current`: now they have all come.
 */
export class Change {
  readonly type: 'put' | 'delete' | 'compacted' | 'current'
  /** The key was deleted because its deadline had passed. */
  readonly expired: boolean
  /** Empty for `compacted` and `current`. */
  readonly keyBytes: Uint8Array
  /** Empty unless it is a put. */
  readonly valueBytes: Uint8Array

  constructor({ type, key, value }: RawChange) {
    this.type = TYPES[type]
    this.expired = type === ChangeType.expired
    this.keyBytes = key
    this.valueBytes = value
  }

  /** Throws an `EpaxosError` with code `malformed` if it is not UTF-8. */
  get key(): string {
    return textOf(this.keyBytes)
  }

  /** Throws an `EpaxosError` with code `malformed` if it is not UTF-8. */
  get value(): string {
    return textOf(this.valueBytes)
  }
}

function textOf(bytes: Uint8Array): string {
  try {
    return decoder.decode(bytes)
  } catch {
    throw new EpaxosError(ErrorCode.malformed, 'not UTF-8: there are keyBytes and valueBytes, too')
  }
}

/**
 * Asks a replica, or one after the other, until one answers. Resolves with the result in bytes of its own; with null if
 * nobody is to be asked any more, which is so when `isOpen` is false.
 */
export type Ask = (group: Uint8Array, isOpen: () => boolean) => Promise<Uint8Array | null>

/** Changes that came together. The token names them and all before. */
export interface Batch {
  readonly changes: readonly Change[]
  readonly token: string
}

/**
 * Has the end of an iteration close its watch at once, as that of a `Readable.from(watch)` must: a generator by itself
 * ends only when the change has come that it waits for.
 */
export function endingWith<T>(watch: Watch, changes: AsyncGenerator<T, void, undefined>): typeof changes {
  const [end, fail] = [changes.return.bind(changes), changes.throw.bind(changes)]
  changes.return = (value) => {
    watch.close()
    return end(value)
  }
  changes.throw = (error) => {
    watch.close()
    return fail(error)
  }
  return changes
}

/**
 * What changes among the keys with a prefix. Every change comes at least once, and the changes of one key in their
 * order. Nothing is asked for, and nothing waits anywhere, until the changes before are taken: a slow reader falls
 * behind, and at last gets `compacted`.
 */
export class Watch implements AsyncIterable<Change> {
  readonly #prefix: Uint8Array
  readonly #ask: Ask
  readonly #ended: () => void
  #token: string
  #closed = false
  #wake: () => void = () => {}

  /** @param ended called once, when nothing is asked any more */
  constructor(prefix: string | Uint8Array, options: WatchOptions, ask: Ask, ended = () => {}) {
    assertNames('a watch', options, ['token', 'present'])
    const bytes = typeof prefix === 'string' ? new TextEncoder().encode(prefix) : prefix
    if (!isBytes(bytes))
      throw new EpaxosError(ErrorCode.badCommand, 'the prefix of a watch is a string or a Uint8Array')
    const { token, present = false } = options
    this.#prefix = bytes.slice()
    this.#token = token ?? (present ? FROM_PRESENT : FROM_NOW)
    this.#ask = ask
    this.#ended = ended
  }

  /** Names all changes that were taken so far. Another watch of the prefix may go on from there. */
  get token(): string {
    return this.#token
  }

  /** Ends the iteration. */
  close(): void {
    if (this.#closed) return
    this.#closed = true
    this.#wake()
    this.#ended()
  }

  [Symbol.asyncIterator](): AsyncGenerator<Change, void, undefined> {
    return endingWith(this, this.#single())
  }

  async *#single(): AsyncGenerator<Change, void, undefined> {
    for await (const { changes } of this.batches()) yield* changes
  }

  /** The changes as they come from a replica. */
  async *batches(): AsyncGenerator<Batch, void, undefined> {
    try {
      while (!this.#closed) {
        const result = await this.#next()
        if (result === null) return
        const { token, changes } = readChanges(result)
        yield { changes: changes.map((change) => new Change(change)), token }
        this.#token = token
      }
    } finally {
      this.close()
    }
  }

  /** Null if it was closed meanwhile. */
  #next(): Promise<Uint8Array | null> {
    return new Promise((resolve, reject) => {
      this.#wake = () => resolve(null)
      this.#ask(encodeWatch(this.#prefix, this.#token), () => !this.#closed).then(resolve, reject)
    })
  }
}

// Only a command in the log may make a key absent, and replicas expire only the keys that a command names. A view may
// read others, but cannot expire them as an `update` does, because no other replica runs it. So if it finds one due,
// it has no result, and its replica repeats it in the log as a call that names those keys.

import { fromLatin1, latin1 } from '../../core/base/bytes.ts'
import { hashTagOf } from '../encoding/namespaces.ts'
import { isReserved } from '../encoding/reserved-keys.ts'
import { deadlineOf, expireDue, nextDeadline } from '../keyspace/due-keys.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'

/** A repeated view names at most this many keys, because every replica looks them up. */
const MAX_NAMED_KEYS = 1024

/** The limit on those names as JSON text, in UTF-16 code units. */
const MAX_NAMED_LENGTH = 1 << 17

/** Notes the keys with a TTL that one run of a view reads. */
export class ViewExpiries {
  /** Whether the view has read a due key that its call does not name. */
  hasMissed = false
  readonly #keyspace: Keyspace
  readonly #timeMs: number
  readonly #named: ReadonlySet<string>
  readonly #deadlines = new Map<string, number>()

  private constructor(keyspace: Keyspace, timeMs: number, named: readonly Uint8Array[]) {
    this.#keyspace = keyspace
    this.#timeMs = timeMs
    this.#named = new Set(named.map((key) => latin1(key)))
  }

  /**
   * Returns null if the view cannot miss a key.
   *
   * @param stampMs the time of the call; 0 if its replica has no estimate of it, so that any key may be due
   * @param given see `SentCall.named`
   */
  static of(keyspace: Keyspace, stampMs: number, declared: readonly Uint8Array[], given: unknown): ViewExpiries | null {
    // Keys with one expiry time are gone together, so a time that has taken effect for others counts too.
    const timeMs = stampMs === 0 ? Number.MAX_SAFE_INTEGER : Math.max(stampMs, keyspace.expired.latestUs / 1000)
    return nextDeadline(keyspace) > timeMs ? null : new ViewExpiries(keyspace, timeMs, withNamed(declared, given))
  }

  /** Called before each access, in an attempt that is rolled back. A missed key is removed, to find those behind it. */
  access(key: Uint8Array): void {
    const deadlineMs = deadlineOf(this.#keyspace, key)
    if (deadlineMs === Number.POSITIVE_INFINITY) return
    const name = latin1(key)
    if (!this.#deadlines.has(name)) this.#deadlines.set(name, deadlineMs)
    if (deadlineMs > this.#timeMs || this.#named.has(name)) return
    this.hasMissed = true
    try {
      expireDue(this.#keyspace, key, this.#timeMs)
    } finally {
      // The store would remember this time, which no rollback undoes.
      this.#keyspace.expiryTimes.expiringMs = 0
    }
  }

  /** The keys for the next attempt, the earliest first. Those that are not due yet may be by then. */
  get names(): string[] {
    const earliest = [...this.#deadlines].sort(([, a], [, b]) => a - b).slice(0, MAX_NAMED_KEYS)
    const names: string[] = []
    let length = 0
    for (const [name] of earliest) {
      length += JSON.stringify(name).length
      if (length > MAX_NAMED_LENGTH) break
      names.push(name)
    }
    return names
  }
}

/** The declared keys of a view, and those that it names within their tags. A client may have named any others. */
export function withNamed(declared: readonly Uint8Array[], given: unknown): readonly Uint8Array[] {
  if (!Array.isArray(given)) return declared
  const tags = new Set(declared.map(tagOf).filter((tag) => tag !== null))
  const names = given.slice(0, MAX_NAMED_KEYS).filter((name) => typeof name === 'string')
  return [...declared, ...names.map(fromLatin1).filter((key) => tags.has(tagOf(key) as string))]
}

/** Null if the key has no tag, or is reserved. */
function tagOf(key: Uint8Array): string | null {
  const tag = isReserved(key) ? null : hashTagOf(key)
  return tag === null ? null : latin1(tag)
}

// biome-ignore-all lint/suspicious/noThenProperty: the branch of a transaction is named so

/**
 * Bounds the keys that unused locks and elections leave. The key of a token may go once the token floor has reached it,
 * because the next increment starts above the floor (reserved-keys.ts). The commands are those of any client, and
 * their conditions alone make them safe, so every replica may propose them at any time.
 */
import { fromLatin1, latin1 } from '../../core/base/bytes.ts'
import { counterOf } from '../commands/handler/counters.ts'
import { compareAndSetCommand, transactionCommand } from '../encoding/commands.ts'
import { RESERVED_PREFIXES } from '../encoding/reserved-keys.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { POSITIONS } from '../keyspace/records/hash-index.ts'
import { MAX_TOKEN_FLOOR } from './token-floor.ts'

/** Up to this many reserved keys, none is deleted. Each further member waits for more, so that usually one acts. */
const MAX_RESERVED_KEYS = 10_000
const STAGGER_KEYS = 2000

/** A round looks at this many keys, or at fewer if they are long. */
const ROUND_KEYS = 512
const ROUND_BYTES = 64 << 10

/** The pause after a round, and after one that has found mostly locks in use. */
const PAUSE_MS = 10
const IDLE_MS = 1000

const TOKEN_SUFFIX = '/token'

/** A lock without a holder. Its keys have one character per byte. */
interface UnusedLock {
  readonly key: string
  readonly holder: string
  readonly token: number
}

/** Finds the keys of unused tokens, a few at a time, and builds the commands that delete them. */
export class UnusedTokens {
  readonly #keyspace: Keyspace
  readonly #reserved: Keyspace
  /** Where the next round starts in the index. */
  #cursor = 0
  #nextMs = 0

  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace
    this.#reserved = keyspace.reserved as Keyspace
  }

  /**
   * Returns the commands of the next round; null if none is due.
   *
   * @param position the index of this replica among the members
   */
  round(nowMs: number, position: number): Uint8Array[] | null {
    if (!this.#keyspace.format.deletesTokens || nowMs < this.#nextMs) return null
    if (this.#reserved.size <= MAX_RESERVED_KEYS + STAGGER_KEYS * position) return null
    const unused = this.#sample().sort((a, b) => a.token - b.token)
    // Deleting a token raises the floor to it, and every new lock starts above the floor. So only tokens up to the
    // median are deleted: otherwise one busy lock could push the tokens of all new locks beyond 32 bits.
    const median = unused[unused.length >> 1]?.token ?? 0
    const commands = RESERVED_PREFIXES.flatMap((prefix) => this.#deletions(prefix, unused, median))
    this.#nextMs = nowMs + (commands.length === 0 ? IDLE_MS : PAUSE_MS)
    return commands.length === 0 ? null : commands
  }

  /** The unused locks among the next keys; none if they are so few that their median means nothing. */
  #sample(): UnusedLock[] {
    const { index, records } = this.#reserved
    const entries: number[] = []
    while (entries.length < ROUND_KEYS) this.#cursor = index.collect(this.#cursor, entries) % POSITIONS
    const unused: UnusedLock[] = []
    let [count, bytes] = [0, 0]
    for (const entry of entries) {
      const key = latin1(records.bytes(entry), records.keyStart(entry), records.valueStart(entry))
      const holder = `${key.slice(0, -TOKEN_SUFFIX.length)}/holder`
      const isLock = key.endsWith(TOKEN_SUFFIX) && holder.length <= this.#keyspace.format.maxKeyBytes
      const token = isLock && this.#find(holder) < 0 ? counterOf(this.#reserved, entry) : 0
      // `epaxos raise-tokens` would overwrite a higher floor, and near 2⁵³ it would stop the locks of all users.
      if (token > 0 && token <= MAX_TOKEN_FLOOR) unused.push({ key, holder, token })
      count++
      bytes += key.length
      if (bytes > ROUND_BYTES) break
    }
    return 4 * unused.length < count ? [] : unused
  }

  /** The commands that delete the keys with this prefix whose tokens are at most `maxToken`, or below the floor. */
  #deletions(prefix: string, unused: readonly UnusedLock[], maxToken: number): Uint8Array[] {
    const entry = this.#find(prefix)
    const present = counterOf(this.#reserved, entry)
    const locks = unused.filter(({ key, token }) => key.startsWith(prefix) && token <= Math.max(maxToken, present))
    if (locks.length === 0) return []
    const floor = Math.max(present, ...locks.map(({ token }) => token))
    const deletions = locks.map(({ key, holder, token }) =>
      transactionCommand({
        if: [
          { key: prefix, equals: `${floor}` },
          { key: fromLatin1(key), equals: `${token}` },
          { key: fromLatin1(holder), absent: true },
        ],
        then: [{ delete: fromLatin1(key) }],
      }),
    )
    if (floor === present) return deletions
    return [compareAndSetCommand(prefix, entry < 0 ? null : `${present}`, `${floor}`), ...deletions]
  }

  #find(key: string): number {
    return this.#reserved.find(fromLatin1(key), 0, key.length)
  }
}

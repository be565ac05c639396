import { randomUUID } from 'node:crypto'
import { hashSlotOf } from '../../store/encoding/hash-slots.ts'
import type { Ask, Line, Reply } from './connection.ts'
import { commandsOf, type Item } from './pieces.ts'

/** The name of a temporary key is this prefix, a UUID, and a hash tag for the slot of its final name. */
export const DRAFT_PREFIX = 'epaxos:unfinished:'
const DRAFT_NAME = new RegExp(`^${DRAFT_PREFIX}[\\da-f-]{36}(\\{\\d+\\})?$`)

/** The TTL of a temporary key, which removes what a killed run has left if no other run follows. */
const DRAFT_TTL_MS = 3_600_000

/** Whether this is the temporary key of a {@link Draft}. */
export function isDraft(key: Buffer): boolean {
  return DRAFT_NAME.test(key.toString('latin1'))
}

const tagsBySlot = new Map<number, number>()
let nextTag = 0

/** Finds a number that has this hash slot. Each slot has one below 110,000. */
function tagOf(slot: number): number {
  for (; !tagsBySlot.has(slot); nextTag++) tagsBySlot.set(hashSlotOf(Buffer.from(String(nextTag))), nextTag)
  return tagsBySlot.get(slot) as number
}

/**
 * The unfinished copy of one key. A collection or a long string is built under a temporary name, and then renamed, so
 * clients never see a part of it. The methods reject with a `ReplyError` if the target refuses a command.
 */
export class Draft {
  readonly #target: Ask
  readonly #key: Buffer
  #temporary: Buffer | undefined
  /** The value of a short string, which needs no temporary key. */
  #value: Buffer | null = null
  /** The command that creates the temporary key, while it is the only one. It can then be sent with the rename. */
  #only: Line | null = null
  #exists = false
  /** Whether the hash has an extra field, which keeps it in existence if all the fields written so far expire. */
  #isPinned = false

  constructor(target: Ask, key: Buffer) {
    this.#target = target
    this.#key = key
  }

  get #name(): Buffer {
    this.#temporary ??= Buffer.from(`${DRAFT_PREFIX}${randomUUID()}{${tagOf(hashSlotOf(this.#key))}}`)
    return this.#temporary
  }

  /** Adds the next piece, which must not be empty. */
  async append(items: readonly Item[]): Promise<void> {
    const first = items[0] as Item
    if (first.command === 'SET') {
      this.#value = first.args[0] as Buffer
      return
    }
    const lines = commandsOf(items, this.#name)
    if (!this.#exists && this.#only === null) {
      this.#isPinned = first.expiryMs !== undefined
      if (this.#isPinned) lines.unshift(['HSET', this.#name, this.#name, ''])
      // A transaction continues after an error, so with several commands it could publish a part of the key.
      if (lines.length === 1) this.#only = lines.pop() as Line
    }
    if (lines.length > 0) await this.#write(lines)
  }

  /**
   * Call this after the last piece. Resolves with false if the temporary key was deleted, or has expired.
   * @param hasTtl the contents are then written before the TTL is computed, so that their transfer does not extend it
   */
  async finish(hasTtl: boolean): Promise<boolean> {
    if (this.#only !== null && hasTtl) await this.#write([])
    if (!this.#exists) return true
    if (this.#isPinned) await this.#target(['HDEL', this.#name, this.#name])
    // If the key was deleted between two pieces, the later one has created it again, without the TTL.
    return ((await this.#target(['PTTL', this.#name])) as number) > 0
  }

  /**
   * Gives the copy its name and TTL atomically. Resolves with false if the key exists and `replace` is not set.
   * @param ttlMs infinite for no TTL
   */
  async publish(ttlMs: number, replace: boolean): Promise<boolean> {
    const key = this.#key
    const hasTtl = Number.isFinite(ttlMs)
    if (this.#value !== null) {
      const options = [...(hasTtl ? ['PX', String(ttlMs)] : []), ...(replace ? [] : ['NX'])]
      return (await this.#target(['SET', key, this.#value, ...options])) !== null
    }
    const ttl = hasTtl ? ['PEXPIRE', this.#name, String(ttlMs)] : ['PERSIST', this.#name]
    const rename = [replace ? 'RENAME' : 'RENAMENX', this.#name, key]
    // A failed RENAMENX leaves the temporary key, which by then has lost its own TTL.
    const lines = [this.#only ?? ttl, rename, ['PEXPIRE', this.#name, String(DRAFT_TTL_MS)]]
    this.#exists = true
    const replies = await this.#send([['MULTI'], ...lines, ['EXEC']])
    const isRenamed = (replies.at(-1) as Reply[])[1] !== 0
    this.#exists = !isRenamed
    return isRenamed
  }

  /** Deletes the temporary key, unless it was published. */
  async discard(): Promise<void> {
    if (this.#exists) await this.#target(['DEL', this.#name])
  }

  /** Sends the command that was held back, and then these. The temporary key gets its TTL as soon as it exists. */
  async #write(lines: Line[]): Promise<void> {
    if (this.#only !== null) lines.unshift(this.#only)
    if (!this.#exists) lines.splice(1, 0, ['PEXPIRE', this.#name, String(DRAFT_TTL_MS)])
    this.#only = null
    this.#exists = true
    await this.#send(lines)
  }

  #send(lines: readonly Line[]): Promise<Reply[]> {
    return Promise.all(lines.map((line) => this.#target(line)))
  }
}

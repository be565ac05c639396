import { CommandError, EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { built } from '../consensus/execution/arguments.ts'
import { done, utf8 } from '../store/calls.ts'
import { collectionCommand } from '../store/collection-command.ts'
import type { Bytes } from '../store/commands.ts'

/** What a collection needs of its client. */
interface Store {
  execute(command: Uint8Array, options?: { readonly reads?: boolean }): Promise<Uint8Array>
}

/** What the store answers: a text is that of bytes in UTF-8. */
type Reply = number | string | null | readonly Reply[]

/** The codes for the first words of refusals. */
const CODES: { readonly [word: string]: ErrorCode } = { WRONGTYPE: ErrorCode.wrongType }

const OTHER_TYPE = 'the key has a string, or a collection of another type: `epaxos keys KEY --values` shows which'

/**
 * The collections of Redis, which clients of Redis see, too. All texts are UTF-8. Every method is one atomic command,
 * and rejects as those of the client do; with code `wrong_type` if the key has something else.
 */
abstract class Collection {
  readonly #store: Store
  readonly #key: Bytes

  constructor(store: Store, key: Bytes) {
    this.#store = store
    this.#key = key
  }

  protected change(name: string, ...args: readonly (Bytes | number)[]): Promise<Reply> {
    return this.#ask(name, args, false)
  }

  protected read(name: string, ...args: readonly (Bytes | number)[]): Promise<Reply> {
    return this.#ask(name, args, true)
  }

  async #ask(name: string, args: readonly (Bytes | number)[], reads: boolean): Promise<Reply> {
    const given = args.map((arg) => (typeof arg === 'number' ? numberText(arg) : arg))
    const command = built(() => collectionCommand(name, [this.#key], given))
    return new ReplyReader(done(await this.#store.execute(command, { reads })).value).next()
  }
}

function numberText(number: number): string {
  if (Number.isNaN(number)) throw new CommandError(ErrorCode.badCommand, 'refused', 'a number is not NaN')
  return Number.isFinite(number) ? String(number) : number > 0 ? 'inf' : '-inf'
}

/** Elements in order, with the first one at 0. A negative place counts from the end. */
export class List extends Collection {
  /** Adds elements behind the last one; resolves with the new length. */
  async push(...elements: readonly Bytes[]): Promise<number> {
    return Number(await this.change('rpush', ...elements))
  }

  /** Adds elements before the first one; the first of them will be the first. Resolves with the new length. */
  async unshift(...elements: readonly Bytes[]): Promise<number> {
    return Number(await this.change('lpush', ...[...elements].reverse()))
  }

  /** Takes the last element; null if there is none. */
  async pop(): Promise<string | null> {
    return (await this.change('rpop')) as string | null
  }

  /** Takes the first element; null if there is none. */
  async shift(): Promise<string | null> {
    return (await this.change('lpop')) as string | null
  }

  async length(): Promise<number> {
    return Number(await this.read('llen'))
  }

  /** The elements from one place to another one, both included; by default all. */
  async range(first = 0, last = -1): Promise<readonly string[]> {
    return (await this.read('lrange', first, last)) as readonly string[]
  }
}

/** Fields with values. */
export class Hash extends Collection {
  async set(field: Bytes, value: Bytes): Promise<void>
  /** Sets several fields at one moment. */
  async set(fields: Readonly<Record<string, Bytes>>): Promise<void>
  async set(given: Bytes | Readonly<Record<string, Bytes>>, value: Bytes = ''): Promise<void> {
    const isOne = typeof given === 'string' || given instanceof Uint8Array
    await this.change('hset', ...(isOne ? [given, value] : Object.entries(given).flat()))
  }

  async get(field: Bytes): Promise<string | null> {
    return (await this.read('hget', field)) as string | null
  }

  /** All fields, in no order. */
  async entries(): Promise<ReadonlyMap<string, string>> {
    return new Map(pairsOf((await this.read('hgetall')) as readonly string[]))
  }

  /** Resolves with how many of the fields were there. */
  async delete(...fields: readonly Bytes[]): Promise<number> {
    return Number(await this.change('hdel', ...fields))
  }

  /** Adds a whole number to a field; an absent one counts as 0. Resolves with the sum, rounded beyond 2⁵³. */
  async increment(field: Bytes, by = 1): Promise<number> {
    return Number(await this.change('hincrby', field, by))
  }

  async size(): Promise<number> {
    return Number(await this.read('hlen'))
  }
}

/** Different members. */
export class MemberSet extends Collection {
  /** Resolves with how many of them are new. */
  async add(...members: readonly Bytes[]): Promise<number> {
    return Number(await this.change('sadd', ...members))
  }

  /** Resolves with how many of them were there. */
  async delete(...members: readonly Bytes[]): Promise<number> {
    return Number(await this.change('srem', ...members))
  }

  async has(member: Bytes): Promise<boolean> {
    return (await this.read('sismember', member)) === 1
  }

  /** All members, in no order. */
  async values(): Promise<ReadonlySet<string>> {
    return new Set((await this.read('smembers')) as readonly string[])
  }

  async size(): Promise<number> {
    return Number(await this.read('scard'))
  }
}

/** Members with scores, from the lowest score on; those with the same one in the order of their bytes. */
export class SortedSet extends Collection {
  /** Adds a member, or gives it another score. Resolves with whether it is new. */
  async set(member: Bytes, score: number): Promise<boolean> {
    return (await this.change('zadd', score, member)) === 1
  }

  async score(member: Bytes): Promise<number | null> {
    return (await this.read('zscore', member)) as number | null
  }

  /** Adds to the score of a member; an absent one has 0. Resolves with the sum. */
  async increment(member: Bytes, by = 1): Promise<number> {
    return Number(await this.change('zincrby', by, member))
  }

  /** How many members are before this one; null if it is not there. */
  async rank(member: Bytes): Promise<number | null> {
    return (await this.read('zrank', member)) as number | null
  }

  /** The members from one rank to another one, both included, with their scores; by default all. */
  async range(first = 0, last = -1): Promise<readonly (readonly [member: string, score: number])[]> {
    return (await this.read('zrange', first, last, 'WITHSCORES')) as unknown as readonly [string, number][]
  }

  /** Takes the member with the lowest score; null if there is none. */
  async shift(): Promise<readonly [member: string, score: number] | null> {
    const taken = (await this.change('zpopmin')) as unknown as readonly [string, number] | readonly []
    return taken.length === 0 ? null : taken
  }

  /** Resolves with how many of them were there. */
  async delete(...members: readonly Bytes[]): Promise<number> {
    return Number(await this.change('zrem', ...members))
  }

  async size(): Promise<number> {
    return Number(await this.read('zcard'))
  }
}

export interface StreamEntry {
  /** `MS-NUMBER`, larger than that of every entry before. */
  readonly id: string
  readonly fields: Readonly<Record<string, string>>
}

/** Entries that stay, in the order in which they came. */
export class Stream extends Collection {
  /**
   * Adds an entry; resolves with its id.
   * @param keep so many entries stay, the last ones; by default all
   */
  async add(fields: Readonly<Record<string, Bytes>>, keep?: number): Promise<string> {
    const trim = keep === undefined ? [] : ['MAXLEN', keep]
    return (await this.change('xadd', ...trim, '*', ...Object.entries(fields).flat())) as string
  }

  /** Up to `limit` entries behind an id, which need not exist; by default from the first one on. */
  async entries(behind = '0-0', limit = 1000): Promise<readonly StreamEntry[]> {
    const found = (await this.read('xrange', `(${behind}`, '+', 'COUNT', limit)) as unknown
    return ((found ?? []) as readonly [string, readonly string[]][]).map(([id, fields]) => ({
      id,
      fields: Object.fromEntries(pairsOf(fields)),
    }))
  }

  async length(): Promise<number> {
    return Number(await this.read('xlen'))
  }
}

function pairsOf(flat: readonly string[]): (readonly [string, string])[] {
  return Array.from({ length: flat.length / 2 }, (_, i) => [flat[2 * i] as string, flat[2 * i + 1] as string])
}

/** Reads version 3 of the protocol of Redis. A map is a list of its keys and values. */
class ReplyReader {
  readonly #bytes: Uint8Array
  #at = 0

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
  }

  /** Throws a `CommandError` for an error. */
  next(): Reply {
    const kind = String.fromCharCode(this.#bytes[this.#at++] ?? 0)
    const end = this.#bytes.indexOf(0x0d, this.#at)
    const line = utf8(this.#bytes.subarray(this.#at, end))
    this.#at = end + 2
    if (kind === ':' || kind === ',') return numberOf(line)
    if (kind === '+') return line
    if (kind === '_') return null
    if (kind === '-') {
      const code = CODES[line.split(' ')[0] as string] ?? ErrorCode.badCommand
      throw new CommandError(code, 'refused', code === ErrorCode.wrongType ? OTHER_TYPE : line.replace(/^[A-Z]+ /, ''))
    }
    const count = Number(line)
    if (kind === '$') {
      const start = this.#at
      this.#at = start + count + 2
      return utf8(this.#bytes.subarray(start, start + count))
    }
    if (!'*~%'.includes(kind)) throw new EpaxosError(ErrorCode.malformed, 'the store answers something unknown')
    return Array.from({ length: kind === '%' ? 2 * count : count }, () => this.next())
  }
}

function numberOf(text: string): number {
  return text.endsWith('inf') ? (text.startsWith('-') ? -Infinity : Infinity) : Number(text)
}

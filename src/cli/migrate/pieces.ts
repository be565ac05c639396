import { type Ask, type Line, type Reply, ReplyError } from './connection.ts'

/** One step in recreating a key, such as adding one element: a command without its key. */
export interface Item {
  /** The words before the key, separated by a blank. */
  readonly command: string
  /** The arguments after the key. */
  readonly args: Line
  /** When a hash field expires, in ms since 1970. */
  readonly expiryMs?: number
}

/** The items of a key, a few at a time. Where one piece ends and the next begins differs between servers. */
export type Pieces = AsyncGenerator<readonly Item[]>

/** The intended size of a reply or a command. It leaves space in a command for one more field and value. */
const PIECE_BYTES = 1 << 20
/** The first piece is short, because the size of the elements is not known yet. */
const FIRST_COUNT = 100
/** The maximum number of elements in a reply or a command. */
export const MAX_COUNT = 1000

/** The commands that accept the arguments of several items at once. */
const VARIADIC = ['RPUSH', 'SADD', 'ZADD', 'HSET', 'XDEL']

/** Reads the pieces of one collection, and adapts their length to the size of its elements. */
export class Pager {
  readonly #ask: Ask
  #count = FIRST_COUNT

  constructor(ask: Ask) {
    this.#ask = ask
  }

  /** Sends the command that `lineOf` builds for `count` elements. Rejects if even one is too large for a reply. */
  async next<T extends Reply>(lineOf: (count: number) => Line): Promise<{ reply: T; count: number }> {
    const count = this.#count
    try {
      const reply = (await this.#ask(lineOf(count))) as T
      this.#count = Math.min(Math.ceil((count * PIECE_BYTES) / sizeOf(reply)), MAX_COUNT)
      return { reply, count }
    } catch (error) {
      if (count === 1 || !(error instanceof ReplyError && error.message.includes('too large'))) throw error
      this.#count = Math.ceil(count / 10)
      return await this.next(lineOf)
    }
  }
}

/** The total length of the strings in a reply or a command, in bytes. */
export function sizeOf(value: Reply | Line | string): number {
  if (value === null || typeof value === 'number') return 0
  if (typeof value === 'string' || Buffer.isBuffer(value)) return value.length
  let size = 0
  for (const part of value) size += sizeOf(part)
  return size
}

/** Splits items into runs that each fit into one command. */
export function batchesOf(items: readonly Item[]): Item[][] {
  const batches: Item[][] = []
  let size = 0
  for (const item of items) {
    const batch = batches.at(-1) ?? []
    const isCompatible = batch[0]?.command === item.command && VARIADIC.includes(item.command)
    if (isCompatible && batch.length < MAX_COUNT && size < PIECE_BYTES) batch.push(item)
    else {
      batches.push([item])
      size = 0
    }
    size += sizeOf(item.args)
  }
  return batches
}

/** The commands that apply the items to a key. */
export function commandsOf(items: readonly Item[], key: Buffer): Line[] {
  const writes = batchesOf(items).map((batch) => {
    return [...(batch[0] as Item).command.split(' '), key, ...batch.flatMap(({ args }) => args)]
  })
  const ttls = items
    .filter(({ expiryMs }) => expiryMs !== undefined)
    .map(({ args, expiryMs }) => ['HPEXPIREAT', key, String(expiryMs), 'FIELDS', '1', args[0] as Buffer])
  return [...writes, ...ttls]
}

/** Groups a flat reply, such as fields and their values, into pairs. */
export function pairs<T>(flat: readonly T[]): [T, T][] {
  return Array.from({ length: flat.length / 2 }, (_, i) => [flat[2 * i] as T, flat[2 * i + 1] as T])
}

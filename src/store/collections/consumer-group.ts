import { latin1, readU32, readU64, writeU32, writeU64 } from '../../consensus/execution/bytes.ts'
import type { Table } from '../table.ts'
import { Collection, typeAt } from './collection.ts'
import { type CommandContext, ReplyError } from './command-context.ts'
import { type Entry, entryOf } from './entries.ts'
import type { Pages } from './pages.ts'
import { scratch } from './spans.ts'
import { Stream } from './stream.ts'
import { compareIds, FIRST_ID, ID_BYTES, type Id, LAST_ID } from './stream-ids.ts'
import type { Tree } from './tree.ts'

const ALL = Number.POSITIVE_INFINITY
const NOTHING = new Uint8Array(0)

export const NO_KEY =
  'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option ' +
  'to create an empty stream automatically.'

export interface Consumer {
  readonly name: Uint8Array
  /** When it asked last, and when it last got something; 0 for never. */
  readonly seenMs: number
  readonly activeMs: number
}

/** An entry that a consumer has got and not acknowledged. */
export interface Pending {
  readonly id: Id
  readonly consumer: Uint8Array
  readonly deliveredMs: number
  readonly deliveries: number
}

export const UNKNOWN = -1

/** Counting ends there. */
export const MAX_DELIVERIES = 0xffff_ffff

/** The names of its group and its consumer are kept with each entry that is pending. */
const MAX_NAME_BYTES = 256

/** Of a group or a consumer that may be new. Throws a {@link ReplyError} if it is too long. */
export function newName({ args }: CommandContext, at: number): Uint8Array {
  const name = args[at] as Uint8Array
  if (name.length <= MAX_NAME_BYTES) return name
  throw new ReplyError(`ERR the name of a group or a consumer has at most ${MAX_NAME_BYTES} bytes`)
}

export function prefixOf(group: Uint8Array): Uint8Array {
  const prefix = new Uint8Array(4 + group.length)
  writeU32(prefix, 0, group.length)
  prefix.set(group, 4)
  return prefix
}

function joined(a: Uint8Array, b: Uint8Array): Uint8Array {
  const both = new Uint8Array(a.length + b.length)
  both.set(a)
  both.set(b, a.length)
  return both
}

/** The places of the keys that begin with a prefix. */
export function ranksWith(tree: Tree, prefix: Uint8Array): [from: number, to: number] {
  const behind = prefix.slice()
  for (let at = behind.length - 1; at >= 0; at--) {
    behind[at] = (behind[at] as number) + 1
    if (behind[at] !== 0) break
  }
  const [from, to] = [tree.find(prefix), tree.find(behind)]
  return [from < 0 ? ~from : from, to < 0 ? ~to : to]
}

const isSame = (a: Uint8Array, b: Uint8Array) => latin1(a) === latin1(b)

export class ConsumerGroup {
  readonly name: Uint8Array
  /** The last id that a consumer has got. */
  last: Id
  /** How many entries they have got, of all that were ever added; {@link UNKNOWN} if that is not known. */
  read: number
  readonly stream: Stream
  readonly #prefix: Uint8Array

  constructor(stream: Stream, name: Uint8Array, last: Id, read: number) {
    this.stream = stream
    this.name = name
    this.last = last
    this.read = read
    this.#prefix = prefixOf(name)
  }

  static of(stream: Stream, { key, value }: Pick<Entry, 'key' | 'value'>): ConsumerGroup {
    return new ConsumerGroup(stream, key.slice(), value.slice(0, ID_BYTES), readU64(value, ID_BYTES) - 1)
  }

  get #tree(): Tree {
    return this.stream.collection.tree(1)
  }

  get #consumers(): Tree {
    return this.stream.collection.tree(2)
  }

  get #pending(): Tree {
    return this.stream.collection.tree(3)
  }

  /** Its keys are those of {@link #pending}, with the name of the consumer before the id. */
  get #ofConsumers(): Tree {
    return this.stream.collection.tree(4)
  }

  #prefixOf(consumer: Uint8Array): Uint8Array {
    return joined(this.#prefix, prefixOf(consumer))
  }

  save(): void {
    const value = new Uint8Array(ID_BYTES + 8)
    value.set(this.last)
    writeU64(value, ID_BYTES, this.read + 1)
    this.#tree.put(this.name, entryOf(this.name, value))
  }

  consumer(name: Uint8Array): Consumer | null {
    const value = this.#consumers.get(joined(this.#prefix, name))
    return value === null ? null : consumerOf(name, value)
  }

  consumers(): Consumer[] {
    return Array.from(this.#consumers.entries(...ranksWith(this.#consumers, this.#prefix)), ({ key, value }) =>
      consumerOf(key.slice(this.#prefix.length), value),
    )
  }

  saveConsumer({ name, seenMs, activeMs }: Consumer): void {
    const value = new Uint8Array(16)
    writeU64(value, 0, seenMs)
    writeU64(value, 8, activeMs)
    const key = joined(this.#prefix, name)
    this.#consumers.put(key, entryOf(key, value))
  }

  deleteConsumer(name: Uint8Array): void {
    this.#consumers.delete(joined(this.#prefix, name))
  }

  /** Of one consumer, or of all. */
  pendingCount(consumer?: Uint8Array): number {
    const [from, to] =
      consumer === undefined
        ? ranksWith(this.#pending, this.#prefix)
        : ranksWith(this.#ofConsumers, this.#prefixOf(consumer))
    return to - from
  }

  /** The last pending entry, if there is one. */
  get lastPending(): Id {
    const [, to] = ranksWith(this.#pending, this.#prefix)
    return this.#pending.at(to - 1).key.slice(this.#prefix.length)
  }

  pending(id: Id): Pending | null {
    const value = this.#pending.get(joined(this.#prefix, id))
    return value === null ? null : pendingOf(id, value)
  }

  /** From an id on; of one consumer, or of all (null). */
  pendingOf(consumer: Uint8Array | null, from: Id, max: number, to: Id = LAST_ID, idleSinceMs = ALL): Pending[] {
    const tree = consumer === null ? this.#pending : this.#ofConsumers
    const prefix = consumer === null ? this.#prefix : this.#prefixOf(consumer)
    const [, end] = ranksWith(tree, prefix)
    const first = tree.find(joined(prefix, from))
    const found: Pending[] = []
    for (const { key, value } of tree.entries(first < 0 ? ~first : first, end)) {
      if (found.length >= max) break
      const id = key.slice(prefix.length)
      if (compareIds(id, to) > 0) break
      const one = consumer === null ? pendingOf(id, value) : (this.pending(id) as Pending)
      if (one.deliveredMs <= idleSinceMs) found.push(one)
    }
    return found
  }

  /** From now on the consumer has it. */
  deliver({ id, consumer, deliveredMs, deliveries }: Pending): void {
    const present = this.pending(id)
    if (present === null || !isSame(present.consumer, consumer)) {
      if (present !== null) this.#ofConsumers.delete(joined(this.#prefixOf(present.consumer), id))
      const own = joined(this.#prefixOf(consumer), id)
      this.#ofConsumers.put(own, entryOf(own, NOTHING))
    }
    const value = new Uint8Array(12 + consumer.length)
    writeU64(value, 0, deliveredMs)
    writeU32(value, 8, Math.min(deliveries, MAX_DELIVERIES))
    value.set(consumer, 12)
    const key = joined(this.#prefix, id)
    this.#pending.put(key, entryOf(key, value))
  }

  /** Removes a pending entry. Returns whether it was pending. */
  acknowledge(id: Id): boolean {
    const present = this.pending(id)
    if (present === null) return false
    this.#pending.delete(joined(this.#prefix, id))
    return this.#ofConsumers.delete(joined(this.#prefixOf(present.consumer), id))
  }
}

function consumerOf(name: Uint8Array, value: Uint8Array): Consumer {
  return { name, seenMs: readU64(value, 0), activeMs: readU64(value, 8) }
}

function pendingOf(id: Id, value: Uint8Array): Pending {
  return { id, consumer: value.slice(12), deliveredMs: readU64(value, 0), deliveries: readU32(value, 8) }
}

export function groupsOf(stream: Stream): ConsumerGroup[] {
  return Array.from(stream.collection.tree(1).entries(), (entry) => ConsumerGroup.of(stream, entry))
}

export function findGroup(
  context: CommandContext,
  key: Uint8Array | undefined,
  name: Uint8Array | undefined,
): { readonly stream: Stream | null; readonly group: ConsumerGroup | null } {
  const found = context.find(key, 'stream')
  if (found === null) return { stream: null, group: null }
  const stream = new Stream(found)
  const value = found.tree(1).get(name as Uint8Array)
  return { stream, group: value === null ? null : ConsumerGroup.of(stream, { key: name as Uint8Array, value }) }
}

/**
 * How many entries of the stream of a key are not yet delivered to a group; null if there is no such stream or group.
 * Call it between commands.
 */
export function undeliveredOf(table: Table, key: Uint8Array, name: Uint8Array): number | null {
  if (typeAt(table, key) !== 'stream') return null
  scratch.clear()
  // Only a write asks for the name of new pages.
  const found = Collection.of(table, table.collections as Pages, key, () => NOTHING, table.find(key, 0, key.length))
  const value = found.tree(1).get(name)
  if (value === null) return null
  const stream = new Stream(found)
  return found.count - stream.ranksOf(FIRST_ID, ConsumerGroup.of(stream, { key: name, value }).last)[1]
}

/** The group that the first argument names. */
export function groupOf(
  context: CommandContext,
  problem = NO_KEY,
): { readonly stream: Stream; readonly group: ConsumerGroup } {
  const { stream, group } = findGroup(context, context.keys[0], context.args[0])
  if (stream === null) throw new ReplyError(problem)
  if (group !== null) return { stream, group }
  throw new ReplyError(`NOGROUP No such consumer group '${context.text(0)}' for key name '${nameOf(context)}'`)
}

export function nameOf({ keys }: CommandContext, at = 0): string {
  return latin1(keys[at] as Uint8Array)
}

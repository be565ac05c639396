/**
 * Tells the writes of a queue's workers from those of its producers, for the reserve above the memory limit. A removal
 * alone does not do that: the script that adds a job may also trim a stream or pop a marker. But only a worker puts
 * what it has removed into another key.
 */
import { hashed, hashKey } from '../../core/engine/footprint.ts'
import type { RespWriter } from '../encoding/resp-writer.ts'
import type { DataCommand } from './handler/definition.ts'

/** Only the first removals of a script or a transaction are remembered. */
const MAX_REMOVED = 64

/** Elements are compared by their length and this many of their first bytes. A mistake only lends some memory. */
const COMPARED_BYTES = 64

/** A copy of an element may need this multiple of its size, with the collection that is created for it. */
const COPY_FACTOR = 4

type Effect = 'moves' | 'delivers' | 'pops' | 'removes' | 'adds'

/** The commands with `CommandDefinition.pops` pop, too. */
const EFFECTS: ReadonlyMap<string, Effect> = new Map(
  Object.entries({
    moves: 'lmove blmove rpoplpush brpoplpush smove',
    delivers: 'xreadgroup xclaim xautoclaim',
    pops: 'spop',
    removes: 'lrem srem zrem',
    adds: 'lpush rpush sadd zadd',
  }).flatMap(([effect, names]) => names.split(' ').map((name) => [name, effect as Effect] as const)),
)

const [BULK, ARRAY, SET, INTEGER, ZERO, MINUS, NEWLINE] = Array.from('$*~:0-\n', (mark) => mark.charCodeAt(0))

/** Observes the data commands of one command, script or transaction. It depends only on their arguments and replies. */
class Moves {
  #hasMoved = false
  #isSingle = false
  /** The hashes of the removed elements, each with the hash of its key. */
  readonly #removed = new Map<number, number>()
  #removedBytes = 0

  /** @param isSingle whether the command is one data command, so that nothing follows a removal */
  begin(isSingle: boolean): void {
    this.#hasMoved = false
    this.#isSingle = isSingle
    this.#removedBytes = 0
    if (this.#removed.size > 0) this.#removed.clear()
  }

  /**
   * Whether the command has moved an element to another key, or delivered stream entries to a consumer. A changed copy
   * of an element counts too, if the command grows the state by a small multiple of what it has removed.
   */
  isMove(growth: number): boolean {
    return this.#hasMoved || growth <= COPY_FACTOR * this.#removedBytes
  }

  /** Call this after each data command that may write. */
  observe({ definition, keys, args }: DataCommand, reply: RespWriter): void {
    const effect = this.#hasMoved ? undefined : definition.pops === null ? EFFECTS.get(definition.name) : 'pops'
    if (effect === undefined || (effect === 'adds' && this.#removed.size === 0)) return
    if (this.#isSingle && (effect === 'pops' || effect === 'removes')) return
    const { written } = reply
    const [key, other] = keys as [Uint8Array, Uint8Array]
    if (written[0] === MINUS) return
    const hasCount = written[0] === INTEGER && written[1] !== ZERO
    if (effect === 'delivers') this.#hasMoved = true
    else if (effect === 'moves') {
      this.#hasMoved = (hasCount || stringAt(written, 0) !== null) && hashOfKey(key) !== hashOfKey(other)
    } else if (effect === 'adds') {
      const from = this.#removed.get(hashOfElement(args.at(-1) as Uint8Array))
      this.#hasMoved = from !== undefined && from !== hashOfKey(key)
    } else if (effect === 'pops') this.#remove(key, stringAt(written, definition.pops?.namesKey === true ? 1 : 0))
    else if (hasCount) this.#remove(key, args.at(-1) as Uint8Array)
  }

  #remove(key: Uint8Array, element: Uint8Array | null): void {
    if (element === null || this.#removed.size === MAX_REMOVED) return
    this.#removed.set(hashOfElement(element), hashOfKey(key))
    this.#removedBytes += element.length
  }
}

/** Commands never overlap within a thread. */
export const moves: Moves = new Moves()

function hashOfKey(key: Uint8Array): number {
  hashKey(key)
  return hashed.lo | 0
}

function hashOfElement(element: Uint8Array): number {
  hashKey(element, 0, Math.min(element.length, COMPARED_BYTES))
  return hashed.lo ^ element.length
}

/** Returns a view of the string with this index in a RESP reply of nested arrays; null if there is none. */
function stringAt(reply: Uint8Array, index: number): Uint8Array | null {
  for (let at = 0, left = index; at < reply.length;) {
    const mark = reply[at]
    if ((mark !== BULK && mark !== ARRAY && mark !== SET) || reply[at + 1] === MINUS) return null
    const start = reply.indexOf(NEWLINE as number, at) + 1
    let length = 0
    for (at++; at < start - 2; at++) length = 10 * length + (reply[at] as number) - (ZERO as number)
    if (mark === BULK && left-- === 0) return reply.subarray(start, start + length)
    at = mark === BULK ? start + length + 2 : start
  }
  return null
}

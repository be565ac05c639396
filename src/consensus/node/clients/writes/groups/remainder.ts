import type { Halt } from '../../../../execution/allowance.ts'
import { GroupReader } from '../../../../execution/group-reader.ts'
import { encodeGroup } from '../../../../execution/groups.ts'
import { MergedResults, type Status } from '../../../../execution/results.ts'

/** If the commands were not allowed to add enough bytes to the state, the next attempt asks for this multiple. */
const GROWTH_FACTOR = 4

/** The size of the length field before each command. */
const LENGTH_BYTES = 4

/**
 * The commands of a group (one request) that have not executed yet, and the results of those that have. An attempt to
 * execute a group halts when it reaches a limit on resources, and the next attempt continues from there.
 */
export class Remainder {
  /** The size of the whole group in bytes, and of its header with the session id. */
  readonly bytes: number
  readonly headerBytes: number
  readonly results = new MergedResults()
  /** The growth of the state that the next command needs at least, in bytes; 0 if unknown. */
  neededGrowth = 0
  /** Whether the last attempt had too little room for a reply. */
  lacksReplyRoom = false
  /** Whether the next command takes a job from a queue, and needs the memory that is reserved for such commands. */
  isMove = false
  readonly #sessionId: Uint8Array
  readonly #first: number
  readonly #acknowledged: number
  readonly #commands: Uint8Array[] = []
  /** By how many bytes the last attempt has grown the state; 0 if it has not. */
  #lastGrowth = 0

  /** @param group a validated group with its timestamps, which must not be modified afterwards */
  constructor(group: Uint8Array) {
    const reader = new GroupReader()
    reader.reopen(group, 0)
    this.#acknowledged = reader.acknowledged
    this.bytes = group.length
    this.headerBytes = reader.sessionEnd
    this.#sessionId = group.subarray(reader.sessionStart, reader.sessionEnd)
    this.#first = reader.first
    while (reader.next()) this.#commands.push(group.subarray(reader.commandStart, reader.commandEnd))
  }

  /** The number of commands without a result. */
  get count(): number {
    return this.#commands.length - this.results.count
  }

  /** Records an attempt that has executed. Returns the size of the commands that got their result. */
  advance(results: Uint8Array, growth: number, halt: Halt | undefined): number {
    const from = this.results.count
    const count = this.results.append(results, this.#commands.length)
    if (count > 0) this.neededGrowth = 0
    if (halt?.reason === 'growth') this.neededGrowth = halt.needed
    const hasRun = halt?.reason !== 'order' && halt?.reason !== 'expiry'
    if (hasRun) this.lacksReplyRoom = halt?.reason === 'reply' || halt?.isLargeRead === true
    if (count > 0 || halt?.reason === 'growth') this.isMove = halt?.isMove === true
    if (hasRun) this.#lastGrowth = Math.max(growth, 0)
    return this.#commands.slice(from, from + count).reduce((sum, { length }) => sum + LENGTH_BYTES + length, 0)
  }

  /** Returns how many of the next commands fit into this many bytes. */
  countWithin(bytes: number): number {
    let count = 0
    for (let left = bytes; count < this.count; count++) {
      left -= LENGTH_BYTES + (this.#commands[this.results.count + count] as Uint8Array).length
      if (left < 0) break
    }
    return count
  }

  /**
   * Returns a group of the next `count` commands. They keep their timestamps, so that they behave as in the last
   * attempt and need the same resources.
   *
   * @param acknowledged the highest request number that the client has acknowledged in another group of the session
   */
  next(count = this.count, acknowledged = 0): Uint8Array {
    const commands = this.#commands.slice(this.results.count, this.results.count + count)
    if (this.#sessionId.length === 0) return encodeGroup(commands)
    const first = this.#first + this.results.count
    const upTo = Math.min(Math.max(acknowledged, this.#acknowledged), first - 1)
    return encodeGroup(commands, { session: this.#sessionId, first, acknowledged: upTo })
  }

  /** The bytes that the next attempt asks to add to the state, beyond what a first attempt asks for. */
  get extraGrowth(): number {
    return GROWTH_FACTOR * (this.#lastGrowth + this.neededGrowth)
  }

  /** Returns the results of the whole group. The commands that have not executed get the status `rest`. */
  finish(rest: Status): Uint8Array {
    return this.results.finish(this.#commands.length, rest)
  }
}

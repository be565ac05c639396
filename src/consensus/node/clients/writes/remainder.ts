import type { Halt } from '../../../execution/allowance.ts'
import { GroupReader } from '../../../execution/group-reader.ts'
import { encodeGroup } from '../../../execution/groups.ts'
import { MergedResults, type Status } from '../../../execution/results.ts'

/** After a halt, an attempt asks for this multiple of the growth that is known to be needed. */
const GROWTH_FACTOR = 4

/** The commands of a group that have not executed yet, and the results of those that have. */
export class Remainder {
  /** The session id, one character per byte; empty for none. */
  readonly session: string
  /** See `GroupOptions.acknowledged`. */
  readonly acknowledged: number
  /** The size of the whole group in bytes. */
  readonly bytes: number
  readonly results = new MergedResults()
  /** The growth that the next command needs at least; 0 if unknown. */
  neededGrowth = 0
  readonly #sessionId: Uint8Array
  readonly #first: number
  readonly #commands: Uint8Array[] = []
  /**
   * The number of commands in the next attempt: twice as many as the last one executed. So a long group that halts
   * often is journaled a few times in all, instead of once per halt.
   */
  #span: number
  /** The net growth of the last attempt, if it was positive. */
  #lastGrowth = 0

  /** @param group a validated and stamped group, which must not be modified afterwards */
  constructor(group: Uint8Array) {
    const reader = new GroupReader()
    reader.reopen(group, 0)
    this.session = reader.session()
    this.acknowledged = reader.acknowledged
    this.bytes = group.length
    this.#sessionId = group.subarray(reader.sessionStart, reader.sessionEnd)
    this.#first = reader.first
    this.#span = reader.count
    while (reader.next()) this.#commands.push(group.subarray(reader.commandStart, reader.commandEnd))
  }

  /** The request number of the next command. */
  get number(): number {
    return this.#first + this.results.count
  }

  get isDone(): boolean {
    return this.results.count === this.#commands.length
  }

  /** Whether the next attempt contains all commands that are left. */
  get isLastAttempt(): boolean {
    return this.results.count + this.#span >= this.#commands.length
  }

  /** Records an attempt that has executed. Returns whether any command got its result. */
  advance(results: Uint8Array, growth: number, halt: Halt | undefined): boolean {
    const count = this.results.append(results)
    if (halt?.reason === 'order') return false
    if (count > 0) this.neededGrowth = 0
    if (halt?.reason === 'growth') this.neededGrowth = halt.needed
    this.#span = 2 * Math.max(count, 1)
    this.#lastGrowth = Math.max(growth, 0)
    return count > 0
  }

  /**
   * Returns the group of the next attempt. Its commands keep their stamps, as if they had been delayed,
   * so they need the same resources again.
   *
   * @param acknowledged the highest number that the client has acknowledged in any group of the session
   */
  next(acknowledged: number): Uint8Array {
    return this.#encode(acknowledged, this.#span)
  }

  /** Returns a group of all commands that are left. */
  whole(): Uint8Array {
    return this.#encode(this.acknowledged, this.#commands.length)
  }

  #encode(acknowledged: number, span: number): Uint8Array {
    const commands = this.#commands.slice(this.results.count, this.results.count + span)
    if (this.session === '') return encodeGroup(commands)
    const first = this.number
    return encodeGroup(commands, { session: this.#sessionId, first, acknowledged: Math.min(acknowledged, first - 1) })
  }

  /** The growth to ask for in the next attempt, in addition to the usual amount. */
  get extraGrowth(): number {
    return GROWTH_FACTOR * (this.#lastGrowth + this.neededGrowth)
  }

  /** Returns the results of the whole group. The commands that have not executed get the status `rest`. */
  finish(rest: Status): Uint8Array {
    return this.results.finish(this.#commands.length, rest)
  }
}

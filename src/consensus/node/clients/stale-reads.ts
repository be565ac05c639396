import { FootprintBuilder } from '../../engine/footprint.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../errors.ts'
import type { Budget } from '../../execution/batch-execution.ts'
import { GroupReader } from '../../execution/groups.ts'
import { addFootprint, addTime } from '../../execution/machine.ts'
import { ResultBuffer } from '../../execution/result-buffer.ts'
import { NO_HALT } from '../../execution/results.ts'
import { type GroupResponse, type Respond, refusalBy } from '../requests.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'
import { AppliedReads, isOneGroup, Line, MAX_OPEN_READS } from './read-groups.ts'

interface StaleReadsOptions extends PartOptions {
  /** Of each turn, and of these reads alone: they starve nobody, and nobody starves them. */
  readonly budget: Budget
}

/**
 * Reads from the state of this replica as it is, also while the disk is full. They may see the state between two
 * commands of a batch, never half a command.
 */
export class StaleReads implements TurnPart {
  readonly #options: StaleReadsOptions
  readonly #reader = new GroupReader()
  readonly #keys = new FootprintBuilder()
  readonly #applied: AppliedReads
  /** Those for which a turn had no time. */
  readonly #waiting = new Line('reads', MAX_OPEN_READS)
  /** Something was asked for since the last {@link run}. */
  hasWork = false

  constructor(options: StaleReadsOptions) {
    this.#options = options
    this.#applied = new AppliedReads(options.machine)
  }

  /**
   * Answers a group of commands from the state as it is, at once if the turn still has time for it. An empty group asks
   * whether the replica is there and ready.
   */
  submit(bytes: Uint8Array, respond: Respond): void {
    const { budget, arm } = this.#options
    this.hasWork = true
    if (this.#waiting.groups.size === 0 && !budget.spent) return this.#answer(bytes, respond)
    try {
      this.#waiting.add(bytes, 0, respond)
      arm()
    } catch (error) {
      respond(refusalBy(error))
    }
  }

  /** A new turn: answers what waits, until the budget is spent. */
  run(): void {
    const { budget, arm } = this.#options
    budget.renew()
    for (const group of this.#waiting.groups) {
      if (budget.spent) break
      this.#waiting.close(group)
      this.#answer(group.bytes, group.respond)
    }
    this.hasWork = this.#waiting.groups.size > 0
    if (this.hasWork) arm()
  }

  #answer(bytes: Uint8Array, respond: Respond): void {
    let answer: GroupResponse
    try {
      answer = { outcome: 'done', results: this.#results(bytes) }
    } catch (error) {
      answer = refusalBy(error)
    }
    respond(answer)
    this.#options.budget.spend(bytes.length + this.#applied.work)
  }

  #results(bytes: Uint8Array): Uint8Array {
    const reader = this.#reader
    if (!isOneGroup(reader, bytes)) throw new EpaxosError(ErrorCode.malformed, 'not one group of commands')
    const notReady = reader.count === 0 ? this.#options.notReady() : null
    if (notReady !== null) throw new EpaxosError(ErrorCode.notReady, notReady)
    while (reader.next()) this.#check(bytes, reader.commandStart, reader.commandEnd)
    return this.#applied.apply(bytes, null)
  }

  /** Throws an `EpaxosError` for a command that may not be read here, and fills in the time. */
  #check(bytes: Uint8Array, start: number, end: number): void {
    const { machine, time } = this.#options
    const keys = this.#keys
    keys.clear()
    addFootprint(machine, bytes, start, end, keys)
    if (keys.writes > 0) throw new EpaxosError(ErrorCode.badCommand, 'a stale read must not write')
    addTime(machine, bytes, start, end, time)
  }

  /**
   * Applies one command to the state as it is, and returns its result. Throws a `CommandError` (`refused`) if something
   * is wrong with the command, which must not write, and what the machine throws.
   */
  read(command: Uint8Array): Uint8Array {
    try {
      this.#check(command, 0, command.length)
    } catch (error) {
      const { code, message } = refusalBy(error)
      throw new CommandError(code, 'refused', message)
    }
    const result = new ResultBuffer()
    result.begin()
    this.#options.machine.apply(command, 0, command.length, result)
    if (result.isHalted) throw new CommandError(ErrorCode.badCommand, 'refused', NO_HALT)
    return result.copy()
  }

  /** They have changed nothing: another replica may be asked. */
  abandon(_: ErrorCode, message: string): void {
    for (const group of [...this.#waiting.groups]) {
      this.#waiting.close(group)
      group.respond({ outcome: 'refused', code: ErrorCode.notReady, message })
    }
  }
}

import { CommandError, EpaxosError, ErrorCode } from '../../../../core/base/errors.ts'
import { FootprintBuilder } from '../../../../core/engine/footprint.ts'
import { ProtocolError } from '../../../../core/protocol/assert.ts'
import { assertBytes, built } from '../../../execution/arguments.ts'
import type { Budget } from '../../../execution/batch-execution.ts'
import { GroupReader } from '../../../execution/group-reader.ts'
import { ResultBuffer } from '../../../execution/result-buffer.ts'
import { excessError, NO_HALT } from '../../../execution/results.ts'
import { addFootprint, addTime, callApply, isInUserCode } from '../../../execution/user-code.ts'
import { ANY_REQUESTER, type GroupResponse, type Respond, refusalBy } from '../../base/requests.ts'
import type { MemberParts, TurnPart } from '../../base/turn-part.ts'
import { AppliedReads, awaitRoom, GONE, isOneGroup, MAX_OPEN_READS, type ReadGroup, ReadQueue } from './read-groups.ts'
import type { ReadsParts, ToLog } from './reads.ts'

const REENTERED = 'invalid stale read: must not be called by a state machine or a logger, which run inside a replica'

type StaleRead = Pick<ReadGroup, 'bytes' | 'respond' | 'requester' | 'room' | 'mayLag'>

export interface StaleReadsParts extends Pick<ReadsParts, 'options' | 'arm'>, Pick<MemberParts, 'notReady'> {
  readonly expiries: ReadsParts['expiries'] & {
    latestMs(): number
    dueIn(group: Uint8Array, timeMs: number): ReadonlySet<number> | null
  }
}

/**
 * Serves reads from the current local state, even while the disk is full. They may see the state between two commands
 * of a batch, but never a partly applied command.
 */
export class StaleReads implements TurnPart {
  readonly #member: StaleReadsParts
  /** Stale reads have their own budget per turn (main loop pass), so they neither starve other work nor are starved. */
  readonly #budget: Budget
  readonly #toLog: ToLog
  readonly #reader = new GroupReader()
  readonly #keys = new FootprintBuilder()
  readonly #applied: AppliedReads
  /** The groups, each the commands of one request, that did not fit in the budget of their turn. */
  readonly #waiting = new ReadQueue('reads', MAX_OPEN_READS)
  /** The groups whose results did not fit in the memory budget, and those of them that have room now. */
  readonly #large = new ReadQueue('large reads', MAX_OPEN_READS)
  readonly #granted: ReadGroup[] = []
  /** Whether a read has arrived since the last {@link run}. */
  hasWork = false

  constructor(member: StaleReadsParts, budget: Budget, toLog: ToLog) {
    this.#member = member
    this.#budget = budget
    this.#toLog = toLog
    this.#applied = new AppliedReads(member.options)
  }

  /**
   * Serves a group of commands from the current state, immediately if the budget of the turn allows. An empty group is
   * a health check: it asks whether the replica is ready.
   *
   * @param mayLag whether the group may see keys whose expiry time has passed. If not, and the group is a single read,
   *   the caller has checked that it has no such key. Among several reads, one with such a key gets the status
   *   `crowded`, so its client sends it again, alone
   */
  submit(bytes: Uint8Array, respond: Respond, requester = ANY_REQUESTER, mayLag = true): void {
    const budget = this.#budget
    const { clock } = this.#member.options
    // The budget includes elapsed time. It starts again after a pause, which was not spent on stale reads.
    if (!this.hasWork && !budget.spent) budget.renew()
    this.hasWork = true
    if (this.#waiting.groups.size === 0 && !budget.spent)
      return this.#serve({ bytes, respond, requester, room: null, mayLag })
    try {
      this.#waiting.add(bytes, clock.now(), respond, requester).mayLag = mayLag
      this.#member.arm()
    } catch (error) {
      respond(refusalBy(error))
    }
  }

  /** Starts a new turn: serves waiting groups until the budget is spent. */
  run(): void {
    const budget = this.#budget
    budget.renew()
    while (this.#granted.length > 0 && !budget.spent) this.#resume(this.#granted.shift() as ReadGroup)
    for (const group of this.#waiting.groups) {
      if (budget.spent) break
      this.#resume(group)
    }
    this.hasWork = this.#waiting.groups.size + this.#granted.length > 0
    if (this.hasWork) this.#member.arm()
    else this.#applied.drained()
  }

  #resume(group: ReadGroup): void {
    group.queue.close(group)
    this.#serve(group, group.mayLag ? null : group)
  }

  /** @param waited the same read, if it has waited and must not see a key whose expiry time has passed meanwhile */
  #serve(read: StaleRead, waited: ReadGroup | null = null): void {
    if (read.requester.account?.isClosed === true) return read.respond(GONE)
    const budget = this.#budget
    const { expiries } = this.#member
    let response: GroupResponse | null = null
    budget.resume()
    this.#applied.work = 0
    try {
      // The check comes first, because a client's group may be malformed, or may contain a write.
      this.#checkGroup(read.bytes)
      const latestMs = read.mayLag ? 0 : expiries.latestMs()
      const due = latestMs > 0 && this.#reader.count > 1 ? expiries.dueIn(read.bytes, latestMs) : null
      if (due === null && waited !== null && expiries.seesDue(waited)) return this.#toLog(waited)
      const reads = due && Array.from({ length: this.#reader.count }, (_, index) => ({ done: !due.has(index) }))
      const results = this.#applied.apply(read, reads, undefined, latestMs)
      if (results === null) this.#awaitRoom(read)
      else response = { outcome: 'done', results }
    } catch (error) {
      response = refusalBy(error)
    }
    budget.spend(read.bytes.length + this.#applied.work)
    if (response !== null) read.respond(response)
  }

  /** Throws an `EpaxosError` with code `busy` if too many groups wait. */
  #awaitRoom({ bytes, respond, requester, mayLag }: StaleRead): void {
    const group = this.#large.add(bytes, this.#member.options.clock.now(), respond, requester)
    group.mayLag = mayLag
    awaitRoom(group, this.#member.options.memoryBudget, () => {
      this.#granted.push(group)
      this.hasWork = true
      this.#member.arm()
    })
  }

  #checkGroup(bytes: Uint8Array): void {
    const reader = this.#reader
    if (!isOneGroup(reader, bytes))
      throw new EpaxosError(ErrorCode.malformed, 'malformed request: expected a list of commands, and nothing after it')
    const notReady = reader.count === 0 ? this.#member.notReady : null
    if (notReady !== null) throw new EpaxosError(ErrorCode.notReady, notReady.text)
    while (reader.next()) this.#check(bytes, reader.commandStart, reader.commandEnd)
  }

  /** Stamps the command with the time. Throws an `EpaxosError` if it is not valid as a stale read. */
  #check(bytes: Uint8Array, start: number, end: number): void {
    const { expiries } = this.#member
    const { machine } = this.#member.options
    const keys = this.#keys
    keys.clear()
    addFootprint(machine, bytes, start, end, keys)
    if (keys.writes > 0)
      throw new EpaxosError(ErrorCode.badCommand, 'a stale read must not write: send this command with call or propose')
    addTime(machine, bytes, start, end, expiries.stampTime)
  }

  /**
   * Applies one read-only command to the current state, and returns its result. Throws a `CommandError` (`refused`) if
   * the command is invalid, writes or exceeds a limit, or if the state machine throws. The caller owns the result.
   */
  read(given: Uint8Array): Uint8Array {
    const command = built(() => {
      assertBytes(given)
      if (isInUserCode()) throw new EpaxosError(ErrorCode.badCommand, REENTERED)
      // Stamping modifies the command.
      const copy = new Uint8Array(given)
      this.#check(copy, 0, copy.length)
      return copy
    })
    const result = new ResultBuffer()
    const allowance = this.#member.options.maxAllowances.of(ANY_REQUESTER)
    result.begin()
    result.allow(allowance)
    const budget = this.#budget
    const { machine } = this.#member.options
    budget.resume()
    try {
      callApply(machine, command, 0, command.length, result)
    } catch (cause) {
      if (cause instanceof ProtocolError) throw cause
      throw new CommandError(ErrorCode.badCommand, 'refused', (cause as Error).message, { cause })
    }
    this.hasWork = true
    budget.spend(result.work)
    if (result.excess !== null) throw excessError(result.excess.resource, allowance[result.excess.resource])
    if (result.isHalted) throw new CommandError(ErrorCode.badCommand, 'refused', NO_HALT)
    return result.all.slice(0, result.end)
  }

  /** Refuses the waiting reads. They have no effects, so clients can retry on another replica. */
  abandon(_: ErrorCode, message: string): void {
    this.#granted.length = 0
    for (const group of [...this.#large.groups, ...this.#waiting.groups]) {
      group.queue.close(group)
      group.respond({ outcome: 'refused', code: ErrorCode.notReady, message })
    }
  }
}

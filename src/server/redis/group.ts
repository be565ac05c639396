import { latin1 } from '../../consensus/execution/bytes.ts'
import { encodeGroup } from '../../consensus/execution/groups.ts'
import { ResultReader, Status } from '../../consensus/execution/results.ts'
import type { GroupResponse } from '../../consensus/node/requests.ts'
import { type CommandResult, Outcome, readResult, readTransactionResult } from '../../store/command-results.ts'
import { Code, MAX_VALUE_BYTES } from '../../store/commands.ts'
import type { StoreRequests } from '../../store/requests.ts'
import { MAX_SCRIPT_REPLY_BYTES, roomyScript, wideScript, withText } from '../../store/script-command.ts'
import type { Principal } from '../auth/accounts.ts'
import { asOne, type Plan, replyOf } from './plan.ts'
import type { PutBacks } from './put-backs.ts'
import { failed, missing, NO_TIME, notDone } from './refusals.ts'
import type { Reply } from './reply.ts'

/** A group has at most so many commands, and is closed by so many bytes: what follows goes in the next one. */
const MAX_COMMANDS = 4096
const MAX_BYTES = 1 << 20

/** A group is answered as a whole, in the time of one request, and a script may take some ms. */
const MAX_SCRIPTS = 100

/**
 * The values that the results of one group hold for sure (MAX_GROUP_RESULT_BYTES). Whatever changes something and
 * returns a value must find room: nobody can ask for it again.
 */
const MAX_ROOM = 7 * MAX_VALUE_BYTES

const NONE: readonly CommandResult[] = []

/** Commands of one client that go to the replica at once, and whose replies are written in their order. */
export class Group {
  readonly #plans: Plan[] = []
  readonly #commands: Uint8Array[] = []
  #bytes = 0
  #scripts = 0
  #room = 0
  #isUnbounded = false
  #reads = true
  #isLong = false
  readonly #isSlow: boolean
  /** Who asks the replica; null while nothing is asked. */
  #asker: Principal | null = null
  /** They did not fit, and are asked next. */
  readonly #later: readonly Plan[]

  /** @param isSlow goes through the log although it only reads */
  constructor(plans: readonly Plan[] = [], asker: Principal | null = null, isSlow = false) {
    this.#isSlow = isSlow
    const end = plans.findIndex((plan) => !this.add(plan, asker))
    this.#later = end < 0 ? [] : plans.slice(end)
  }

  get isEmpty(): boolean {
    return this.#plans.length === 0
  }

  get isFull(): boolean {
    const { length } = this.#plans
    if (length >= MAX_COMMANDS || this.#bytes >= MAX_BYTES || this.#scripts >= MAX_SCRIPTS) return true
    return this.#plans[length - 1]?.isAlone === true
  }

  /** Its replies may take more than one turn. */
  get isLong(): boolean {
    return this.#isLong
  }

  get hasPops(): boolean {
    return this.#plans.some(({ isPop }) => isPop)
  }

  /** The replies can be written at once. */
  get isReady(): boolean {
    return this.#commands.length === 0 && this.#plans[0]?.wait === undefined
  }

  /**
   * Adds the next command, as {@link asOne} returned it; false if it must wait until the group has been answered.
   * @param asker who the client was when the plan was made
   */
  add(plan: Plan, asker: Principal | null): boolean {
    if (plan.isAlone && !this.isEmpty) return false
    const command = commandOf(plan)
    // Somebody has to ask what comes next.
    if (plan.next !== undefined) this.#asker = asker
    if (command !== undefined) {
      if (this.#asker !== null && this.#asker !== asker) return false
      const lacksRoom = this.#room + plan.room > MAX_ROOM || (this.#isUnbounded && plan.room > 0)
      const isTooMuch = this.#bytes + command.length > 2 * MAX_BYTES || (!plan.reads && lacksRoom)
      if (isTooMuch && this.#commands.length > 0) return false
      this.#asker = asker
      this.#commands.push(command)
      this.#bytes += command.length
      if (command[0] === Code.script) this.#scripts++
      this.#room += plan.room
      this.#isUnbounded ||= plan.isUnbounded === true
      this.#reads &&= plan.reads
    }
    this.#plans.push(plan)
    this.#isLong ||= plan.isLong === true
    return true
  }

  /** Calls `respond` once, with null if the replica was not asked. */
  submit(replica: StoreRequests, respond: (answer: GroupResponse | null) => void): void {
    const wait = this.#plans[0]?.wait
    // Another client may end the wait in the midst of its own replies, and all are written into one buffer.
    if (wait !== undefined) return wait(() => queueMicrotask(() => respond(null)))
    const group = encodeGroup(this.#commands)
    // Its reply leaves out what the client may not read.
    const isFiltered = this.#plans[0]?.isFiltered === true
    const asked = isFiltered ? replica : (this.#asker as Principal)
    if (this.#reads) asked.read(group, this.#isSlow ? 'log' : 'ordered', respond)
    else asked.submit(group, respond)
  }

  /** The client never gets these results of the group: puts back what its pops have removed. */
  putBack(groupResults: Uint8Array, putBacks: PutBacks): void {
    const results = new ResultReader(groupResults)
    for (const plan of this.#plans) {
      const command = commandOf(plan)
      if (command === undefined) continue
      results.next()
      if (plan.isPop && results.status === Status.applied) putBacks.add(command, results.result)
    }
  }

  /**
   * Writes the replies. Returns what has to be asked before the others: the rest of a long read; or reads whose results
   * did not fit beside those before them, took longer, or would be out of order, with everything behind them; or a
   * script that has to run in another way: the replicas refused everything behind it. Pauses after what {@link isLong}.
   */
  *reply(answer: GroupResponse | null, out: Reply): Generator<void, Group | null> {
    const isBegun = this.#plans[0]?.isBegun === true
    const error =
      answer === null || answer.outcome === 'done' ? '' : notDone(isBegun ? { ...answer, outcome: 'unknown' } : answer)
    const results = answer?.outcome === 'done' ? new ResultReader(answer.results) : null
    for (let at = 0; at < this.#plans.length; at++) {
      const plan = this.#plans[at] as Plan
      if (commandOf(plan) === undefined) {
        const next = plan.next?.() ?? null
        if (next !== null) return new Group([asOne(next), ...this.#plans.slice(at + 1), ...this.#later], this.#asker)
        replyOf(plan, NONE, out)
      } else if (results === null) {
        fail(plan, error, out)
        continue
      } else {
        results.next()
        const { status, result } = results
        if (status !== Status.applied && status !== Status.kept) {
          const rest = this.#plans.slice(at)
          if (rest.every(({ reads }) => reads) && (at > 0 || !this.#isSlow)) {
            return new Group([...rest, ...this.#later], this.#asker, true)
          }
          fail(plan, missing(status, plan.reads), out)
          continue
        }
        const next = write(plan, result, out)
        if (next !== null) {
          return new Group([next, ...this.#plans.slice(at + 1), ...this.#later].map(asWide), this.#asker)
        }
      }
      if (plan.rest !== undefined) yield* plan.rest(out)
      else if (plan.isLong) yield
    }
    return this.#later.length === 0 ? null : new Group(this.#later, this.#asker)
  }
}

/** Where others with the same script have touched undeclared keys, it is asked so at once. */
function asWide(plan: Plan): Plan {
  return asOne(plan.isWide?.() ? { ...plan, operations: plan.operations.map(wideScript) } : plan)
}

/** What the store is asked; undefined for nothing. */
export function commandOf({ command, operations }: Plan): Uint8Array | undefined {
  return command ?? operations[0]
}

/** Writes the reply, or returns what has to be asked before that. */
export function write(plan: Plan, result: Uint8Array, out: Reply): Plan | null {
  const isOne = plan.command === undefined
  if (result[0] === Outcome.undeclared) {
    plan.repeated?.(isOne ? 0 : readTransactionResult(result).failedAt)
    return { ...plan, operations: plan.operations.map(wideScript) }
  }
  if (result[0] === Outcome.unknownScript) {
    const brought = new Set<string>()
    const textOf = (name: Uint8Array) => {
      const key = latin1(name)
      // The first script brings a text for all behind it.
      if (brought.has(key)) return undefined
      brought.add(key)
      return plan.textOf?.(name)
    }
    const operations = plan.operations.map((command) => withText(command, textOf) ?? command)
    if (operations.some((command, at) => command !== plan.operations[at])) return { ...plan, operations }
    out.error('NOSCRIPT No matching script. Please use EVAL.')
    return null
  }
  if (result[0] === Outcome.noTime) {
    fail(plan, NO_TIME, out)
    return null
  }
  if (result[0] === Outcome.cramped) {
    return { ...plan, operations: plan.operations.map(roomyScript), room: MAX_SCRIPT_REPLY_BYTES }
  }
  const { outcome, results } = isOne
    ? { outcome: Outcome.done, results: [readResult(result)] }
    : readTransactionResult(result)
  const next = outcome === Outcome.done ? (plan.more?.(result, results) ?? null) : null
  if (next !== null) return next
  if (outcome === Outcome.done) replyOf(plan, results, out, result)
  else if (outcome === Outcome.unmet && plan.unmet !== undefined) plan.unmet(out)
  else fail(plan, failed(outcome), out)
  return null
}

function fail(plan: Plan, message: string, out: Reply): void {
  plan.failed?.()
  out.error(message)
}

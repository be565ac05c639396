import { COMMAND_LIMITS } from '../../../consensus/execution/allowance.ts'
import { latin1 } from '../../../consensus/execution/bytes.ts'
import { encodeGroup } from '../../../consensus/execution/groups.ts'
import { ResultReader, Status } from '../../../consensus/execution/results.ts'
import type { GroupResponse, Requester } from '../../../consensus/node/base/requests.ts'
import type { CommandProfile } from '../../../store/base/profiler.ts'
import {
  type CommandResult,
  ResultOutcome,
  readResult,
  readTransactionResult,
} from '../../../store/encoding/command-results.ts'
import { Code, MAX_VALUE_BYTES } from '../../../store/encoding/commands.ts'
import type { RespWriter } from '../../../store/encoding/resp-writer.ts'
import { missingScope, type Scope, withScope, withText } from '../../../store/encoding/script-command.ts'
import type { StoreRequests } from '../../../store/requests.ts'
import type { Principal } from '../../auth/accounts.ts'
import type { PutBacks } from '../blocking/put-backs.ts'
import { discarded, failed, missing, NO_TIME, notDone, OUT_OF_MEMORY, RedisError } from '../resp/errors.ts'
import type { CallRecorder } from './call-recorder.ts'
import { asOne, type Plan, replyOf } from './plan.ts'

/** A group is closed at this many commands or bytes; later commands go into the next group. */
const MAX_COMMANDS = 4096
const MAX_BYTES = 1 << 20

/**
 * A read whose result does not fit cannot be repeated once a later write has been applied. So a write starts a new
 * group after this many string reads, whose values always fit into half of the largest response.
 */
const MAX_GETS_BEFORE_WRITE = COMMAND_LIMITS.maxReplyBytes / 2 / MAX_VALUE_BYTES - 1

/** This retry of a script with undeclared keys may access all keys, so it is the last one. */
const LAST_RETRY = 3

const NONE: readonly CommandResult[] = []

/** Commands of one client that are submitted to the replica together, and whose replies are written in order. */
export class PlanGroup {
  /** A later group that writes is in flight. It may have been applied, so no read of this one can be repeated. */
  hasLaterWrite = false
  readonly #plans: Plan[] = []
  readonly #commands: Uint8Array[] = []
  /** The replica fills in the profile of each store command that it executes. */
  readonly #profiles: (CommandProfile | undefined)[] = []
  #bytes = 0
  /** The number of strings that the read-only plans get. */
  #gets = 0
  #reads = true
  #isLong = false
  readonly #isSlow: boolean
  /** The principal that submits the group; null while no command needs the replica. */
  #principal: Principal | null = null
  /** The plans that did not fit; they go into the next group. */
  #later: readonly Plan[]

  /** @param isSlow sends the group through the log even if it only reads */
  constructor(plans: readonly Plan[] = [], principal: Principal | null = null, isSlow = false) {
    this.#isSlow = isSlow
    const end = plans.findIndex((plan) => !this.add(plan, principal))
    this.#later = end < 0 ? [] : plans.slice(end)
  }

  get isEmpty(): boolean {
    return this.#plans.length === 0
  }

  get isFull(): boolean {
    const { length } = this.#plans
    if (length >= MAX_COMMANDS || this.#bytes >= MAX_BYTES) return true
    return this.#plans[length - 1]?.isAlone === true
  }

  /** Whether writing the replies may take more than one turn. */
  get isLong(): boolean {
    return this.#isLong
  }

  get hasPops(): boolean {
    return this.#plans.some(({ isPop }) => isPop)
  }

  /** The size of the store commands. */
  get bytes(): number {
    return this.#bytes
  }

  get writes(): boolean {
    return !this.#reads
  }

  /** Whether a later group may be in flight with this one. */
  get mayLead(): boolean {
    return this.#isPlain && this.#gets <= MAX_GETS_BEFORE_WRITE
  }

  /** Whether this group may be in flight behind that one. Pops may not: they must be put back if the client leaves. */
  mayFollow(previous: PlanGroup): boolean {
    return this.#isPlain && !this.hasPops && (this.isReady || this.#principal === previous.#principal)
  }

  /** Whether the group takes one step, and changes nothing about how later commands are handled. */
  get #isPlain(): boolean {
    return !this.isFull && this.#later.length === 0 && this.#plans[0]?.leadsReads !== true
  }

  /** Appends the plans of later groups of the same principal, which have had no effect. */
  append(groups: readonly PlanGroup[]): void {
    const plans = [...this.#later, ...groups.flatMap((group) => group.#plans)]
    const end = plans.findIndex((plan) => this.isFull || !this.add(plan, this.#principal))
    this.#later = end < 0 ? [] : plans.slice(end)
  }

  /** Whether the replies can be written without waiting. */
  get isReady(): boolean {
    return this.#commands.length === 0 && this.#plans[0]?.wait === undefined
  }

  /**
   * Adds the next plan, as returned by {@link asOne}. Returns false if it must wait for the next group.
   * @param principal the client's identity when the plan was made
   */
  add(plan: Plan, principal: Principal | null): boolean {
    if ((plan.isAlone || plan.leadsReads) && !this.isEmpty) return false
    if (!plan.reads && this.#plans[0]?.leadsReads) return false
    const command = commandOf(plan)
    // The follow-up plan will need a principal.
    if (plan.next !== undefined) this.#principal = principal
    if (command !== undefined) {
      if (this.#principal !== null && this.#principal !== principal) return false
      if (this.#bytes + command.length > 2 * MAX_BYTES && this.#commands.length > 0) return false
      if (!plan.reads && this.#gets > MAX_GETS_BEFORE_WRITE) return false
      if (plan.reads && plan.operations[0]?.[0] === Code.get) this.#gets += plan.operations.length
      this.#principal = principal
      this.#commands.push(command)
      this.#bytes += command.length
      this.#reads &&= plan.reads
    }
    this.#plans.push(plan)
    this.#isLong ||= plan.isLong === true
    return true
  }

  /** Calls `respond` once; with null if the group did not go to the replica. */
  submit(replica: StoreRequests, requester: Requester, respond: (response: GroupResponse | null) => void): void {
    const wait = this.#plans[0]?.wait
    // Defer the response: another client may end the wait while writing its own replies into the shared buffer.
    if (wait !== undefined) return wait(() => queueMicrotask(() => respond(null)))
    const group = encodeGroup(this.#commands)
    // A filtered plan bypasses authorization: its reply omits the keys that the client may not read.
    const isFiltered = this.#plans[0]?.isFiltered === true
    const asked = isFiltered ? replica : (this.#principal as Principal)
    const mode = this.#isSlow || requester.step !== undefined ? 'log' : 'ordered'
    const { acceptsLargeReplies, credit, step } = requester
    const profiled = { acceptsLargeReplies, credit, step, profiles: this.#profiles }
    if (this.#reads) asked.read(group, mode, respond, '', profiled)
    else asked.submit(group, respond, profiled)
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
   * Writes the replies, yielding after each plan that {@link isLong}. Returns a follow-up group that must run before
   * any later command, or null. A follow-up starts with the next step of a multi-step command, with reads that must be
   * retried (their results did not fit, took too long, or would be out of order), or with a script that must be retried
   * in another form. It includes all later plans; after such a script, the replicas have refused them.
   */
  *reply(response: GroupResponse | null, out: RespWriter, recorder: CallRecorder): Generator<void, PlanGroup | null> {
    const isBegun = this.#plans[0]?.isBegun === true
    const error =
      response === null || response.outcome === 'done'
        ? ''
        : notDone(isBegun ? { ...response, outcome: 'unknown' } : response)
    const results = response?.outcome === 'done' ? new ResultReader(response.results) : null
    for (let at = 0, executed = 0; at < this.#plans.length; at++) {
      const plan = this.#plans[at] as Plan
      const replyStart = out.length
      if (commandOf(plan) === undefined) {
        const next = plan.next?.() ?? null
        if (next !== null)
          return new PlanGroup([asOne(next), ...this.#plans.slice(at + 1), ...this.#later], this.#principal)
        replyOf(plan, NONE, out)
      } else if (results === null) {
        recorder.executed(null, false)
        fail(plan, error, out)
      } else {
        results.next()
        recorder.executed(this.#profiles[executed++] ?? null, results.status === Status.applied)
        const followUp = this.#writeResult(at, results, out)
        if (followUp !== null) return followUp
      }
      const errorPrefix = out.errorPrefixAt(replyStart)
      if (plan.rest !== undefined) yield* plan.rest(out, recorder)
      recorder.replied(errorPrefix)
      if (plan.isLong) yield
    }
    return this.#later.length === 0 ? null : new PlanGroup(this.#later, this.#principal)
  }

  /** Writes the reply of the plan at an index, or returns the follow-up group that starts with that plan. */
  #writeResult(at: number, { status, result }: ResultReader, out: RespWriter): PlanGroup | null {
    const plan = this.#plans[at] as Plan
    if (status === Status.applied || status === Status.kept) {
      const next = write(plan, result, out)
      if (next === null) return null
      const rest = [...this.#plans.slice(at + 1), ...this.#later].map((later) => widened(later, []))
      return new PlanGroup([asOne(next), ...rest], this.#principal)
    }
    const rest = this.#plans.slice(at)
    if (status === Status.deferred) return new PlanGroup([...rest, ...this.#later], this.#principal)
    const mayRepeat = !this.hasLaterWrite && rest.every(({ reads }) => reads)
    if (status !== Status.exceeded && mayRepeat && (at > 0 || !this.#isSlow)) {
      return new PlanGroup([...rest, ...this.#later], this.#principal, true)
    }
    fail(plan, missing(status, plan.reads, result), out)
    return null
  }
}

/**
 * Adds a scope to the scripts of a plan, and also what the port has learned about each since the plan was made, which
 * saves failed attempts. Takes and returns a plan as returned by {@link asOne}.
 */
function widened(plan: Plan, scope: Scope): Plan {
  const { scripts } = plan
  if (scripts === undefined) return plan
  const operations = plan.operations.map((command, at) => {
    const script = scripts[at]
    return script ? withScope(withScope(command, scope), script.scopes.predict(script.input)) : command
  })
  try {
    return asOne({ ...plan, operations })
  } catch (error) {
    if (!(error instanceof RedisError)) throw error
    // The namespaces made the command too large. Access to all keys takes no space.
    return asOne({ ...plan, operations: plan.operations.map((command) => withScope(command, 'everything')) })
  }
}

/** The plan's store command; undefined if it has none. */
export function commandOf({ command, operations }: Plan): Uint8Array | undefined {
  return command ?? operations[0]
}

/** Writes the reply, or returns the follow-up plan that must run first. */
export function write(plan: Plan, result: Uint8Array, out: RespWriter): Plan | null {
  const isOne = plan.command === undefined
  if (result[0] === ResultOutcome.undeclared) {
    const missing = missingScope(result, !isOne)
    const retries = (plan.retries ?? 0) + 1
    const script = plan.scripts?.[isOne ? 0 : readTransactionResult(result).failedAt]
    script?.scopes.learn(script.input, missing, retries === LAST_RETRY)
    return widened({ ...plan, retries }, retries < LAST_RETRY ? missing : 'everything')
  }
  if (result[0] === ResultOutcome.unknownScript) {
    const brought = new Set<string>()
    const textOf = (name: Uint8Array) => {
      const key = latin1(name)
      // Only the first use of a script needs to carry its text.
      if (brought.has(key)) return undefined
      brought.add(key)
      return plan.textOf?.(name)
    }
    const operations = plan.operations.map((command) => withText(command, textOf) ?? command)
    if (operations.some((command, at) => command !== plan.operations[at])) return { ...plan, operations }
    out.error('NOSCRIPT No matching script. Please use EVAL.')
    return null
  }
  if (result[0] === ResultOutcome.noTime) {
    fail(plan, NO_TIME, out)
    return null
  }
  const { outcome, results } = isOne
    ? { outcome: ResultOutcome.done, results: [readResult(result)] }
    : readTransactionResult(result)
  const next = outcome === ResultOutcome.done ? (plan.more?.(result, results) ?? null) : null
  if (next !== null) return next
  if (outcome === ResultOutcome.done) replyOf(plan, results, out, result)
  else if (outcome === ResultOutcome.unmet && plan.unmet !== undefined) plan.unmet(out)
  else fail(plan, failed(outcome), out)
  return null
}

function fail(plan: Plan, message: string, out: RespWriter): void {
  plan.failed?.()
  out.error(plan.isExec && message === OUT_OF_MEMORY ? discarded(message) : message)
}

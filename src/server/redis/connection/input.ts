import { MIN_QUANTUM_WORK } from '../../../consensus/flow/work.ts'
import type { CallContext } from '../planning/call.ts'
import { PendingCall } from '../planning/call-recorder.ts'
import { planOf } from '../planning/execute.ts'
import { PlanGroup } from '../planning/group.ts'
import { alone, type Plan, refused } from '../planning/plan.ts'
import { type Args, CHUNK_BYTES, RespProtocolError, SKIPPED } from '../resp/parser.ts'
import { type Accounting, GROUP_BYTES, READ_AHEAD_BYTES } from './accounting.ts'
import type { ConnectionParts } from './parts.ts'

/** This much input needs no quantum before the client has logged in. */
const LOGIN_BYTES = 4 << 10

const MESSAGE = /^s?publish$/i

const NO_REPLY: Plan = alone(() => {})

/** Turns the input of one connection into plans, as far as the scheduler and the memory budget allow. */
export class Input {
  /** Whether the next command waits for the budget. */
  lacksMemory = false
  receivedBytes = 0
  readonly #parts: ConnectionParts
  readonly #accounting: Accounting
  readonly #resume: () => void
  /** The contexts for the first command of a group, for those behind a write, and for the others. */
  readonly #first: CallContext
  readonly #logging: CallContext
  readonly #other: CallContext
  /** The next command, if it cannot be planned until the earlier ones have their replies. */
  #pendingArgs: Args | null = null
  /** The work of the quantum that the scheduler has just granted; 0 if there is none. */
  #quantumWork = 0
  /** Since when the connection waits for a quantum, in ms; null if it does not. */
  #askedMs: number | null = null

  /** @param resume called when the quantum has come for which {@link takeQuantum} had to wait */
  constructor(parts: ConnectionParts, accounting: Accounting, resume: () => void) {
    this.#parts = parts
    this.#accounting = accounting
    this.#resume = resume
    this.#first = { session: parts.session, port: parts.port, isFirst: true, isQueued: false, logsMessages: false }
    this.#other = { ...this.#first, isFirst: false }
    this.#logging = { ...this.#other, logsMessages: true }
  }

  /** Whether input has arrived that is not planned yet. */
  get isWaiting(): boolean {
    return !this.#parts.parser.isEmpty || this.#pendingArgs !== null
  }

  /** Returns the work that the next group may have, or 0 if the connection must wait for its quantum. */
  takeQuantum(): number {
    const { session, account, parser, pipeline } = this.#parts
    const { pending, retries } = pipeline
    const { flow } = account
    const granted = this.#quantumWork
    this.#quantumWork = 0
    if (granted > 0) return granted
    // A large command was admitted when it began, and others wait behind a blocking command that has begun.
    if (parser.isLarge || session.endWait !== null) return MIN_QUANTUM_WORK
    const work = flow.ask(parser.waiting + pending.bytes, this.#onQuantum)
    if (work === 0 && parser.waiting <= LOGIN_BYTES && !session.isAdmitted) {
      flow.cancel()
      return MIN_QUANTUM_WORK
    }
    retries.isPipeline ||= flow.isHeavy
    retries.hasWaited ||= work === 0
    this.#askedMs = work === 0 ? (this.#askedMs ?? this.#parts.port.runtime.now()) : null
    return work
  }

  readonly #onQuantum = (work: number): void => {
    const { pipeline, port } = this.#parts
    // If the wait of the input does not count, neither does that of the plans which are sent again.
    if (pipeline.chunks.length === 0) pipeline.pending.discount(this.#askedMs ?? 0, port.runtime.now())
    this.#askedMs = null
    this.#quantumWork = work
    this.#resume()
    this.#quantumWork = 0
  }

  /** While the budget is spent, a large session needs a reservation to grow. A blocked client never waits for one. */
  get mayCollect(): boolean {
    const { session, budget, parser, pipeline } = this.#parts
    if (!budget.isSpent || session.heldBytes <= budget.smallBytes || session.endWait !== null) return true
    const hasNext = pipeline.first === undefined && (parser.waiting > 0 || !pipeline.pending.isEmpty)
    // The parser asks for the memory of a large command.
    if (!hasNext || parser.isLarge) return true
    this.lacksMemory = !this.#accounting.reserve(GROUP_BYTES)
    return !this.lacksMemory
  }

  /** The memory that the next group may take. Before AUTH, or while the budget is spent, groups are small. */
  get #groupRoom(): number {
    const { session, budget, parser } = this.#parts
    const { isSpent, smallBytes } = budget
    if (!session.isAdmitted) return smallBytes / 2
    if (!isSpent) return Number.POSITIVE_INFINITY
    return !parser.isLarge && this.#accounting.hasMuchInput && this.#accounting.reserve(GROUP_BYTES)
      ? GROUP_BYTES
      : smallBytes / 2
  }

  /** Plans the commands that have arrived, as far as the group has room. */
  fill(group: PlanGroup): void {
    const { session, parser, pipeline } = this.#parts
    if (group.isFirst && group.isEmpty) session.commandBytes = 0
    const { pending, chunks } = pipeline
    const [restBytes, oldBytes] = [parser.waiting - READ_AHEAD_BYTES, group.bytes]
    const roomBytes = this.#groupRoom
    try {
      while (this.isWaiting && !group.isFull && !session.isClosing && parser.waiting > restBytes) {
        const plan = this.#nextPlan(group, group.isFirst && group.isEmpty)
        while (chunks.length > 1 && (chunks[0]?.endBytes ?? 0) < this.receivedBytes - parser.waiting) chunks.shift()
        if (plan === null) break
        const arrivedMs = chunks[0]?.atMs
        if (!group.add(plan, session.principal, arrivedMs)) {
          pending.prepend({ plans: [plan], principal: session.principal, arrivalsMs: [arrivedMs] })
          break
        }
        if (roomBytes < Number.POSITIVE_INFINITY && group.heldBytes >= roomBytes) break
      }
    } catch (error) {
      if (!(error instanceof RespProtocolError)) throw error
      session.isClosing = true
      this.#parts.recorder.enqueue(new PendingCall())
      group.add(refused(`ERR ${error.message}`), session.principal)
    }
    pending.credit.arrived(group.bytes - oldBytes)
  }

  /** Plans the messages that precede all other waiting commands, for a connection that has broken. */
  takeMessages(): PlanGroup {
    const { session, pipeline } = this.#parts
    const group = new PlanGroup()
    group.onlyMessages = true
    pipeline.pending.fill(group)
    while (pipeline.pending.isEmpty && !group.isFull) {
      const args = this.#nextReceived()
      if (args?.[0] === undefined || !MESSAGE.test(args[0].toString('latin1', 0, 16))) break
      const plan = planOf(args, this.#parts.parser.isTooLong, this.#logging)
      if (plan === null || (plan.isMessage && !group.add(plan, session.principal))) break
    }
    return group
  }

  /** The next command if it is complete and well-formed. A closed account can reserve nothing for a large one. */
  #nextReceived(): Args | null {
    const { parser } = this.#parts
    try {
      let args = this.#pendingArgs ?? parser.next()
      this.#pendingArgs = null
      for (; args === null && parser.lackingBytes > 0; args = parser.next()) parser.allow(parser.lackingBytes)
      return args
    } catch (error) {
      if (error instanceof RespProtocolError) return null
      throw error
    }
  }

  /**
   * Whether a message now goes through the log. Across regions it does so behind a read too: a plain one would wait for
   * that, and the next script or transaction for its notice, which is a second round trip.
   */
  #logsMessages(group: PlanGroup): boolean {
    const { port, pipeline } = this.#parts
    if (group.writes || pipeline.hasWrites) return true
    const { replica } = port
    const hasReads = (group.commands.length > 0 && !group.isLocal) || pipeline.first?.group.isLocal === false
    return hasReads && replica.isWideArea && replica.acceptsWrites
  }

  #nextPlan(group: PlanGroup, isFirst: boolean): Plan | null {
    const { session, budget, account, parser } = this.#parts
    parser.isUnauthenticated = !session.isAdmitted
    const args = this.#pendingArgs ?? parser.next() ?? this.#nextLarge(group)
    if (args === null) return null
    if (parser.size > budget.smallBytes) account.uploaded()
    const call = new PendingCall()
    const context = isFirst ? this.#first : this.#logsMessages(group) ? this.#logging : this.#other
    const plan = args === SKIPPED ? NO_REPLY : planOf(args, parser.isTooLong, context, call)
    if (plan !== null) this.#parts.recorder.enqueue(call)
    if (plan?.operations.length === 0) for (const { length } of args) group.argumentBytes += length
    group.argumentCount += args.length
    this.#pendingArgs = plan === null ? args : null
    return plan
  }

  /** Continues to parse a command that needs a reservation. Returns null if it is incomplete, or has to wait. */
  #nextLarge(group: PlanGroup): Args | null {
    const { parser } = this.#parts
    while (parser.lackingBytes > 0) {
      // A command with many arguments would otherwise make a reservation for each.
      const bytes = parser.lackingBytes + (parser.hasReservation ? CHUNK_BYTES : 0)
      this.lacksMemory = !this.#accounting.reserve(group.heldBytes + bytes, parser.size)
      if (this.lacksMemory) break
      parser.allow(bytes)
      const args = parser.next()
      if (args !== null) return args
    }
    return null
  }
}

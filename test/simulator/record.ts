import { latin1 } from '../../src/consensus/execution/bytes.ts'
import { GroupKind, GroupReader } from '../../src/consensus/execution/groups.ts'
import { Code } from '../../src/store/commands.ts'
import { Violation } from './violation.ts'
import type { WeakRead } from './weak-reads.ts'
import type { ClientInput } from './workload.ts'

/** An operation as a client sees it, so far. */
export interface Recorded {
  readonly process: number
  readonly input: ClientInput
  /** The name of the group in which the operation was sent; the same for every retry. */
  readonly group: string
  /** The session and request number of a write in a session; otherwise null. */
  readonly request: string | null
  /** A read neither checks nor changes its session, so a retry is executed again. */
  readonly onlyReads: boolean
  /** Whether the read is served without the log, so that no execution gives its time. */
  readonly unlogged: boolean
  /** The hashes of the keys that it writes. */
  readonly writes: readonly string[]
  readonly calledAt: number
  output: string | null
  /** The operation was applied, but its result is no longer available. */
  isGone: boolean
  returnedAt: number
  /** The time of the response in virtual ms; infinite if there is none. */
  respondedMs: number
}

/**
 * An operation at an execution of its group. A read may be executed more than once, and get its result from any of the
 * executions.
 */
export interface Executed {
  readonly operation: Recorded
  readonly executedAt: number
}

/** The name of an instance. */
export interface Slot {
  readonly epoch: number
  readonly row: number
  readonly slot: number
}

/** What is known of an operation when it is called. */
export type Called = Pick<Recorded, 'process' | 'input' | 'group' | 'request' | 'onlyReads' | 'writes'>

/** The name of a group that is sent as part of a session, by the number of its first command. */
export function sessionGroup(session: string, first: number): string {
  return `${session}:${first}`
}

/** All that clients saw, and when their groups were first executed anywhere. */
export class Record {
  readonly operations: Recorded[] = []
  readonly weakReads: WeakRead[] = []
  /** The number of operations that got a response. */
  responses = 0
  /** By group: each instance that it was part of, by when that was first executed anywhere. */
  readonly #executedAt = new Map<string, number[]>()
  /** By group: the ids of those instances. */
  readonly #instances = new Map<string, Slot[]>()
  /** Requests of sessions that were applied anywhere. */
  readonly #applied = new Set<string>()
  readonly #reader = new GroupReader()
  readonly #unstamped: (command: string) => string
  #moment = 0
  /**
   * Called with each group, one character per byte, when it is first executed. Returns true for a group of other
   * clients, which is not recorded.
   */
  isForeign: ((group: string) => boolean) | null = null

  /** @param unstamped see `Workload.unstamped` */
  constructor(unstamped = (command: string) => command) {
    this.#unstamped = unstamped
  }

  /** The last moment so far. */
  get now(): number {
    return this.#moment
  }

  call(called: Called): Recorded {
    const operation: Recorded = {
      ...called,
      unlogged: false,
      calledAt: ++this.#moment,
      output: null,
      isGone: false,
      returnedAt: Number.POSITIVE_INFINITY,
      respondedMs: Number.POSITIVE_INFINITY,
    }
    this.operations.push(operation)
    return operation
  }

  /** Records the call of a read without the log. */
  read(process: number, input: ClientInput): Recorded {
    const operation = this.call({ process, input, group: '', onlyReads: true, request: null, writes: [] })
    return this.#replaceLast({ ...operation, unlogged: true })
  }

  #replaceLast(operation: Recorded): Recorded {
    this.operations[this.operations.length - 1] = operation
    return operation
  }

  /** Records the result of a read that contacted no quorum. */
  weak(read: Omit<WeakRead, 'returnedAt'>): void {
    this.weakReads.push({ ...read, returnedAt: ++this.#moment })
  }

  /** Returns when a write was first executed anywhere; null if that is not known. */
  firstExecuted(operation: Recorded): number | null {
    return this.#momentsOf(operation)[0] ?? null
  }

  /** Returns the latest first execution of a write to the key that was acknowledged before `ms`; 0 if there is none. */
  acknowledgedBefore(ms: number, key: string): number {
    let last = 0
    for (const operation of this.operations) {
      if (operation.respondedMs >= ms || operation.isGone || !operation.writes.includes(key)) continue
      last = Math.max(last, this.firstExecuted(operation) ?? 0)
    }
    return last
  }

  /** The reads without the log that got a response. */
  get reads(): readonly Recorded[] {
    return this.operations.filter(({ unlogged, output }) => unlogged && output !== null)
  }

  responded(operation: Recorded, output: string, nowMs: number): void {
    this.responses++
    operation.output = output
    operation.respondedMs = nowMs
    operation.returnedAt = ++this.#moment
  }

  /** Records that the operation was applied, but its result is no longer available. */
  gone(operation: Recorded): void {
    operation.isGone = true
    operation.returnedAt = ++this.#moment
  }

  /** A request of a session is applied, at some replica. */
  applied(request: string): void {
    this.#applied.add(request)
  }

  /** Records that the operation was refused, and so must never be applied. */
  refused(operation: Recorded): void {
    this.operations.splice(this.operations.lastIndexOf(operation), 1)
    if (this.#executedAt.has(operation.group))
      throw new Violation('Responses', `${operation.group} was refused, but was executed`)
  }

  /** A batch is executed, for the first time at any replica. */
  executed(commands: Uint8Array, instance: Slot): void {
    const reader = this.#reader
    for (let at = 0; at < commands.length; at = reader.end) {
      reader.open(commands, at)
      // Members that notice the same condition at the same time propose the same change.
      if (reader.count === 0 || reader.kind === GroupKind.reconfigure) continue
      if (this.isForeign?.(latin1(commands, at, reader.end))) continue
      const { hasSession, first } = reader
      reader.next()
      // Several replicas may propose the same expiry of a key. No command of another state machine starts with this
      // byte.
      if (!hasSession && commands[reader.commandStart] === Code.deleteExpired) continue
      const name = hasSession
        ? sessionGroup(reader.session(), first)
        : this.#unstamped(latin1(commands, reader.commandStart, reader.commandEnd))
      const moments = this.#executedAt.get(name) ?? []
      if (moments.length > 0 && !hasSession) throw new Violation('Exactly once', `${name} is executed twice`)
      moments.push(++this.#moment)
      this.#executedAt.set(name, moments)
      this.#instances.set(name, [...(this.#instances.get(name) ?? []), instance])
    }
  }

  /** Returns all executed writes, with the instances that they were part of. */
  updates(): { readonly operation: Recorded; readonly instances: readonly Slot[] }[] {
    return this.operations
      .filter((operation) => operation.writes.length > 0 && this.#momentsOf(operation).length > 0)
      .map((operation) => ({ operation, instances: this.#instances.get(operation.group) ?? [] }))
  }

  /** A group may be executed and its request not applied, where its session had lost it before. */
  #momentsOf({ group, request }: Recorded): number[] {
    if (request !== null && !this.#applied.has(request)) return []
    return this.#executedAt.get(group) ?? []
  }

  /** Returns all executed operations in execution order. An operation that was not executed must not have a result. */
  executedOperations(): Executed[] {
    const executed: Executed[] = []
    for (const operation of this.operations.filter(({ unlogged }) => !unlogged)) {
      const moments = this.#momentsOf(operation)
      if ((operation.output !== null || operation.isGone) && moments.length === 0) {
        throw new Violation('Responses', `${operation.input.text} has a result, but was not executed`)
      }
      for (const executedAt of operation.onlyReads ? moments : moments.slice(0, 1)) {
        executed.push({ operation, executedAt })
      }
    }
    // Operations of one group keep their order.
    return executed.sort((a, b) => a.executedAt - b.executedAt)
  }
}

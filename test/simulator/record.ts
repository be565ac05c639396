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
  /** Of the group that it went out in: the same however often that is sent. */
  readonly group: string
  /** Its session and number, where it updates something in a session; null where it does not. */
  readonly request: string | null
  /** It tests and changes nothing of its session: sent again, it is executed again. */
  readonly onlyReads: boolean
  /** Answered without the log: no execution says when. */
  readonly unlogged: boolean
  /** The hashes of the keys that it writes. */
  readonly writes: readonly string[]
  readonly calledAt: number
  output: string | null
  /** It is done, and what came of it is not known any more. */
  isGone: boolean
  returnedAt: number
  /** In virtual ms; infinite without an answer. */
  respondedMs: number
}

/**
 * An operation at an execution of its group. What only reads may be executed more than once, and be answered from any
 * of them.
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
  /** How many operations were answered. */
  responses = 0
  /** By group: each instance that it was part of, by when that was first executed anywhere. */
  readonly #executedAt = new Map<string, number[]>()
  /** The same instances. */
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
      ...{ ...called, unlogged: false, calledAt: ++this.#moment, output: null, isGone: false },
      ...{ returnedAt: Number.POSITIVE_INFINITY, respondedMs: Number.POSITIVE_INFINITY },
    }
    this.operations.push(operation)
    return operation
  }

  /** A read without the log is called. */
  read(process: number, input: ClientInput): Recorded {
    const operation = this.call({ process, input, group: '', onlyReads: true, request: null, writes: [] })
    return this.#replaceLast({ ...operation, unlogged: true })
  }

  #replaceLast(operation: Recorded): Recorded {
    this.operations[this.operations.length - 1] = operation
    return operation
  }

  /** A read that asked no quorum is answered. */
  weak(read: Omit<WeakRead, 'returnedAt'>): void {
    this.weakReads.push({ ...read, returnedAt: ++this.#moment })
  }

  /** When an update was first executed anywhere; null if that is not known. */
  firstExecuted(operation: Recorded): number | null {
    return this.#momentsOf(operation)[0] ?? null
  }

  /** The last first execution of an update of the key that was answered before this time; 0 if there is none. */
  acknowledgedBefore(ms: number, key: string): number {
    let last = 0
    for (const operation of this.operations) {
      if (operation.respondedMs >= ms || operation.isGone || !operation.writes.includes(key)) continue
      last = Math.max(last, this.firstExecuted(operation) ?? 0)
    }
    return last
  }

  /** Reads without the log that were answered. */
  get reads(): readonly Recorded[] {
    return this.operations.filter(({ unlogged, output }) => unlogged && output !== null)
  }

  responded(operation: Recorded, output: string, nowMs: number): void {
    this.responses++
    operation.output = output
    operation.respondedMs = nowMs
    operation.returnedAt = ++this.#moment
  }

  /** It is done, and its result is not kept any more. */
  gone(operation: Recorded): void {
    operation.isGone = true
    operation.returnedAt = ++this.#moment
  }

  /** A request of a session is applied, at some replica. */
  applied(request: string): void {
    this.#applied.add(request)
  }

  /** It was refused, and so never happens. */
  refused(operation: Recorded): void {
    this.operations.splice(this.operations.lastIndexOf(operation), 1)
    if (this.#executedAt.has(operation.group))
      throw new Violation('Answers', `${operation.group} was refused, and done`)
  }

  /** A batch is executed, for the first time at any replica. */
  executed(commands: Uint8Array, instance: Slot): void {
    const reader = this.#reader
    for (let at = 0; at < commands.length; at = reader.end) {
      reader.open(commands, at)
      // Members who notice the same at the same time ask for the same change.
      if (reader.count === 0 || reader.kind === GroupKind.reconfigure) continue
      if (this.isForeign?.(latin1(commands, at, reader.end))) continue
      const { hasSession, first } = reader
      reader.next()
      // Several replicas may propose the same expiry of a key. Other machines have no command that begins so.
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

  /** All updates that were executed, with the instances that they were part of. */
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

  /**
   * All that happened, in the order of execution. What was not executed must not have been answered, and never
   * happened.
   */
  executedOperations(): Executed[] {
    const executed: Executed[] = []
    for (const operation of this.operations.filter(({ unlogged }) => !unlogged)) {
      const moments = this.#momentsOf(operation)
      if ((operation.output !== null || operation.isGone) && moments.length === 0) {
        throw new Violation('Answers', `${operation.input.text} is answered, and was not executed`)
      }
      for (const executedAt of operation.onlyReads ? moments : moments.slice(0, 1)) {
        executed.push({ operation, executedAt })
      }
    }
    // Operations of one group keep their order.
    return executed.sort((a, b) => a.executedAt - b.executedAt)
  }
}

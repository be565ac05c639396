import type { StreamPlace } from '../../../../src/consensus/execution/allowance.ts'
import { GroupReader } from '../../../../src/consensus/execution/group-reader.ts'
import { GroupKind } from '../../../../src/consensus/execution/groups.ts'
import { streamName } from '../../../../src/consensus/execution/streams.ts'
import { latin1 } from '../../../../src/core/base/bytes.ts'
import type { ClientInput } from '../workloads/workload.ts'
import { checkStreamOrder, type StreamCommand } from './stream-order.ts'
import { Violation } from './violation.ts'
import type { WeakRead } from './weak-reads.ts'

/** An operation as a client sees it, so far. */
export interface Recorded {
  readonly process: number
  readonly input: ClientInput
  /** Identifies the command in every group that carries it: see {@link sessionName} and {@link markedName}. */
  readonly name: string
  /** Whether the operation is a write in a session. */
  readonly isOnce: boolean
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
export type Called = Pick<Recorded, 'process' | 'input' | 'name' | 'isOnce' | 'onlyReads' | 'writes'>

/** The name of a command in a session. */
export function sessionName(session: string, number: number): string {
  return `${session}#${number}`
}

/** The name of a command without a session: the next marker in its group, and the distance to that marker. */
export function markedName(marker: string, distance: number): string {
  return `${marker}-${distance}`
}

/** Identifies the command that starts at an offset in the batch of an instance. */
export function positionOf({ epoch, row, slot }: Slot, start: number): string {
  return `${epoch}:${row}.${slot}@${start}`
}

/** One occurrence of a command in the log. A halted group and a retried request have several. */
interface Attempt {
  readonly name: string
  readonly instance: Slot
  /** When its instance was first executed anywhere. */
  readonly moment: number
  /** Whether the command may take effect in several attempts: it is a read in a session. */
  readonly isRepeatable: boolean
  /** Whether a state machine has applied the command here, without rolling it back. */
  isApplied: boolean
}

interface Copy {
  isFirst: boolean
}

/** All that clients saw, and when their commands were first executed anywhere. */
export class Record {
  readonly operations: Recorded[] = []
  readonly weakReads: WeakRead[] = []
  /** The number of operations that got a response. */
  responses = 0
  /** The attempts of each command by its name, in order, and each attempt by its position. */
  readonly #attempts = new Map<string, Attempt[]>()
  readonly #byPosition = new Map<string, Attempt>()
  readonly #markers = new Set<string>()
  /** The names under which each command without a session has occurred before a marker. */
  readonly #namesOf = new Map<string, Set<string>>()
  readonly #refused: Recorded[] = []
  /** By stream: the attempts of its commands, in order. */
  readonly #streams = new Map<string, (StreamCommand & { readonly copy: Copy })[]>()
  /** The copies of forwarded batches, by their instance and their index in it. Only a first copy is an attempt. */
  readonly #copies = new Map<string, Copy>()
  readonly #reader = new GroupReader()
  readonly #unstamped: (command: string) => string
  #moment = 0
  /** Called with each group of commands, one character per byte, when it is first executed. */
  onExecuted: ((group: string) => void) | null = null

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
    const operation = this.call({ process, input, name: '', onlyReads: true, isOnce: false, writes: [] })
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
    return this.#appliedAttempts(operation)[0]?.moment ?? null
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

  /** Records that the operation was refused, and so must never be applied. A retry of a read may be. */
  refused(operation: Recorded): void {
    this.operations.splice(this.operations.lastIndexOf(operation), 1)
    if (!operation.onlyReads) this.#refused.push(operation)
  }

  /** Registers a command that occurs only once, and returns it, one character per byte. */
  marker(command: Uint8Array): string {
    const marker = latin1(command)
    this.#markers.add(marker)
    return marker
  }

  /** A batch is executed, for the first time at any replica. */
  executed(commands: Uint8Array, instance: Slot): void {
    const reader = this.#reader
    let [copy, copies]: [Copy, number] = [{ isFirst: true }, 0]
    for (let at = 0; at < commands.length; at = reader.end) {
      reader.open(commands, at)
      if (reader.kind === GroupKind.forwarded) {
        copy = { isFirst: false }
        this.#copies.set(positionOf(instance, copies++), copy)
      }
      if (reader.kind !== GroupKind.commands) continue
      this.onExecuted?.(latin1(commands, at, reader.end))
      const place = reader.readAllowance()?.stream
      if (reader.hasSession || place !== undefined) this.#addNumberedGroup(instance, copy, place)
      else this.#addMarkedGroup(commands, instance)
    }
  }

  /** The copy with this index in the instance is the first of its forwarded batch. */
  firstCopy(instance: Slot, index: number): void {
    const copy = this.#copies.get(positionOf(instance, index))
    if (copy !== undefined) copy.isFirst = true
  }

  /** Adds a group of a session or of a pooled stream. */
  #addNumberedGroup(instance: Slot, copy: Copy, place: StreamPlace | undefined): void {
    const reader = this.#reader
    const [first, abandoned] =
      typeof place === 'object' ? [place.number, place.after] : [reader.first, reader.acknowledged]
    const name = streamName(place ?? 'session', reader.session())
    const commands = this.#streams.get(name) ?? []
    this.#streams.set(name, commands)
    while (reader.next()) {
      const { index, commandStart, onlyReads } = reader
      const number = first + index
      const attempt = this.#add(sessionName(name, number), instance, commandStart, onlyReads)
      if (place !== undefined) commands.push({ number, abandoned, onlyReads, attempt, copy })
    }
  }

  /** Groups without a marker come from the replicas and from the applications, and are not recorded. */
  #addMarkedGroup(commands: Uint8Array, instance: Slot): void {
    const reader = this.#reader
    let unmarked: (readonly [start: number, command: string])[] = []
    while (reader.next()) {
      const command = this.#unstamped(latin1(commands, reader.commandStart, reader.commandEnd))
      unmarked.push([reader.commandStart, command])
      if (!this.#markers.has(command)) continue
      for (const [i, [start, text]] of unmarked.entries()) {
        const { name } = this.#add(markedName(command, unmarked.length - 1 - i), instance, start)
        this.#namesOf.set(text, (this.#namesOf.get(text) ?? new Set<string>()).add(name))
      }
      unmarked = []
    }
    // A resend may end before the marker. An earlier attempt then identifies the command, unless that is ambiguous.
    // If two open writes have the same bytes, it is not recorded, and the run may fail although the replicas are right.
    for (const [start, text] of unmarked) {
      const open = [...(this.#namesOf.get(text) ?? [])].filter((name) => this.#appliedAttempts({ name }).length === 0)
      if (open.length === 1) this.#add(open[0] as string, instance, start)
    }
  }

  #add(name: string, instance: Slot, start: number, isRepeatable = false): Attempt {
    const attempt = { name, instance, moment: ++this.#moment, isRepeatable, isApplied: false }
    this.#attempts.set(name, [...(this.#attempts.get(name) ?? []), attempt])
    this.#byPosition.set(positionOf(instance, start), attempt)
    return attempt
  }

  /** The command at a position of the log has taken effect, at some replica. */
  applied(position: string): void {
    const attempt = this.#byPosition.get(position)
    if (attempt === undefined || attempt.isApplied) return
    if (!attempt.isRepeatable && this.#appliedAttempts(attempt).length > 0) {
      throw new Violation('Exactly once', `${attempt.name} is applied twice`)
    }
    attempt.isApplied = true
  }

  /** Returns all applied writes, with the instances that applied them. */
  updates(): { readonly operation: Recorded; readonly instance: Slot }[] {
    return this.operations
      .filter(({ writes }) => writes.length > 0)
      .flatMap((operation) => this.#appliedAttempts(operation).map(({ instance }) => ({ operation, instance })))
  }

  #appliedAttempts({ name }: { readonly name: string }): Attempt[] {
    return (this.#attempts.get(name) ?? []).filter(({ isApplied }) => isApplied)
  }

  /**
   * Returns all applied operations in execution order. Checks that every operation with a result is among them, that no
   * refused one is, and that every stream has kept its order.
   */
  executedOperations(): Executed[] {
    for (const operation of this.#refused) {
      if (this.#appliedAttempts(operation).length === 0) continue
      throw new Violation('Responses', `${operation.input.text} was refused, but was applied`)
    }
    for (const [name, commands] of this.#streams) {
      const attempts = commands.filter(({ copy }) => copy.isFirst)
      checkStreamOrder(name, attempts)
    }
    const executed: Executed[] = []
    for (const operation of this.operations.filter(({ unlogged }) => !unlogged)) {
      const attempts = this.#appliedAttempts(operation)
      if ((operation.output !== null || operation.isGone) && attempts.length === 0) {
        throw new Violation('Responses', `${operation.input.text} has a result, but was not executed`)
      }
      for (const { moment } of attempts) executed.push({ operation, executedAt: moment })
    }
    return executed.sort((a, b) => a.executedAt - b.executedAt)
  }
}

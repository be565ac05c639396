import { isOutOfMemory } from '../../consensus/errors.ts'
import { GROUP_HEADER_BYTES, MAX_GROUP_BYTES } from '../../consensus/execution/groups.ts'
import { type CommandResult, Outcome } from '../../store/command-results.ts'
import { type Condition, sequenceCommand } from '../../store/commands.ts'
import { failed } from './refusals.ts'
import type { Reply } from './reply.ts'

/**
 * What a command asks of the key-value store, and how its reply is written. Plans are made in the order in which the
 * commands arrive, and answered in that order: what a command does beside the store, it does when it is answered.
 */
export interface Plan {
  /** Commands of the store (machine/commands.ts) that take effect at one moment; none if the port knows the reply. */
  readonly operations: readonly Uint8Array[]
  /** Unless all of them hold, nothing is done, and {@link unmet} writes the reply. */
  readonly conditions?: readonly Condition[]
  unmet?(out: Reply): void
  /** All of this as one command, unless it is a single operation: see {@link asOne}. */
  readonly command?: Uint8Array
  /** Nothing is changed: it can be asked again. */
  readonly reads: boolean
  /** Bytes of the results, at most, without those that are always short. */
  readonly room: number
  /** It reads, and its results may take all the room of its group. */
  readonly isUnbounded?: boolean
  /** Nothing else is in flight with it. */
  readonly isAlone?: boolean
  /** Its results are about all keys, and the reply only about those that the client may read. */
  readonly isFiltered?: boolean
  /** Of comparing each byte that it finds: 1 by default. */
  readonly effort?: number
  /** Steps before it have changed something. */
  readonly isBegun?: boolean
  /** It has a reply also where a key has a collection, and no string. */
  readonly ofAnyType?: boolean
  /** Its reply may take a millisecond or more: the replica has turns between such ones. */
  readonly isLong?: boolean
  /** Without operations: calls `done` when the reply can be written, or {@link next} is known. */
  wait?(done: () => void): void
  /** After {@link wait}: what is asked next, before there is a reply; null for nothing. */
  next?(): Plan | null
  /** Its reply is an error of the replica: neither {@link more} nor {@link reply} follows. */
  failed?(): void
  /** Its only operation is a pop (pops.ts): the elements are put back if the reply is never sent. */
  readonly isPop?: boolean
  /** What has to be asked next, before there is a reply; null for nothing. For plans that are alone. */
  more?(result: Uint8Array, results: readonly CommandResult[]): Plan | null
  /** One of its scripts has touched an undeclared key since the plan was made. */
  readonly isWide?: () => boolean
  /** The texts of scripts whose names its operations have. */
  readonly textOf?: (name: Uint8Array) => Uint8Array | undefined
  /** This operation is a script that touched an undeclared key: it will be asked again, and may touch all keys. */
  repeated?(at: number): void
  /**
   * @param results by operation; valid during the call
   * @param result the only one as it is in bytes, if there is one operation
   */
  reply(out: Reply, results: readonly CommandResult[], result: Uint8Array): void
  /** Goes on with the reply, and pauses after each part that {@link isLong}. */
  rest?(out: Reply): Iterable<void>
}

/** An answer for people and programs: `CODE text`, as Redis words it. */
export class Refusal extends Error {}

export const SYNTAX = 'ERR syntax error'
export const NO_INTEGER = 'ERR value is not an integer or out of range'

const NONE: readonly Uint8Array[] = []
const NOTHING: Uint8Array = new Uint8Array(0)

/** A reply that does not need the store. */
export function answer(reply: (out: Reply) => void): Plan {
  return { operations: NONE, reads: true, room: 0, reply }
}

/**
 * The same for what changes how the next commands are taken, or which messages come: they wait until the client has
 * this reply.
 */
export function alone(reply: (out: Reply) => void): Plan {
  return { ...answer(reply), isAlone: true }
}

export const OK: Plan = answer((out) => out.ok())

export function refused(message: string): Plan {
  return answer((out) => out.error(message))
}

/**
 * Reads something of the store, at one moment.
 * @param room see {@link Plan.room}
 */
export function reading(operations: readonly Uint8Array[], room: number, reply: Plan['reply']): Plan {
  return { operations, reads: true, room, reply }
}

/** As long as a command of the store may be, alone in its group. */
const MAX_STORE_BYTES = MAX_GROUP_BYTES - GROUP_HEADER_BYTES - 4

/** The same plan, ready for a {@link Group}. Throws an error if it asks more of the store than one group may. */
export function asOne(plan: Plan): Plan {
  const { operations, conditions } = plan
  if (operations.length < 2 && conditions === undefined) return plan
  const command = sequenceCommand(operations, conditions)
  if (command.length <= MAX_STORE_BYTES) return { ...plan, command }
  throw new Refusal(
    `ERR atomic operation too large: must be at most ${MAX_STORE_BYTES} bytes, including per-command overhead`,
  )
}

/** Changes something, at one moment. */
export function writing(operations: readonly Uint8Array[], reply: Plan['reply'], room = 0): Plan {
  return { operations, reads: false, room, reply }
}

/**
 * Has the plan write its reply, or an error in its place: nothing may throw within the turn of a replica. What cannot
 * be read came from another state machine. Only in a script does it throw a lack of memory, which stops the replica.
 */
export function replyOf(plan: Plan, results: readonly CommandResult[], out: Reply, result: Uint8Array = NOTHING): void {
  const { length } = out
  try {
    const isWrong = results.length === 1 && results[0]?.outcome === Outcome.wrongType && plan.ofAnyType !== true
    if (isWrong) out.error(failed(Outcome.wrongType))
    else plan.reply(out, results, result)
  } catch (error) {
    if (out.isReplicated && isOutOfMemory(error)) throw error
    out.rewind(length)
    out.error(error instanceof Refusal ? error.message : `ERR ${(error as Error).message}`)
  }
}

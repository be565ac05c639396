import type { FootprintBuilder } from '../engine/footprint.ts'
import { EpaxosError, ErrorCode } from '../errors.ts'
import type { Level } from '../protocol/level.ts'
import type { ResultBuffer } from './result-buffer.ts'

/**
 * A deterministic state machine, which is what the cluster replicates. The same commands in the same order give the
 * same results and the same state at every replica. So `apply` uses nothing but the command and the state: no clock, no
 * randomness, no file.
 *
 * A command is a range of a larger array, `bytes[start, end)`. The array is valid only during the call, and what is
 * around the range belongs to others.
 */
export interface StateMachine {
  /**
   * Raise it when the machine gets commands that an earlier program does not know; 0 where absent. Such a command may
   * be sent as soon as all replicas run the new program and the cluster has risen to the version
   * (`Replica.machineVersion`). What a command does never changes: another effect is another command.
   */
  readonly version?: number
  /**
   * The commands by name, each with the {@link version} that brought it. Replicas refuse each other if they differ in
   * the commands of a version that both know: then the same command would do something else, or nothing. A machine
   * without it is not compared.
   */
  readonly names?: Readonly<Record<string, number>>
  /**
   * Called before anything of an epoch is restored or applied, with the level of that epoch. Footprints, images, hashes
   * and results that a later version has in another form follow it, so that all replicas have the same.
   */
  useLevel?(level: Level): void
  /**
   * Names every key that `apply` may read or write for this command, in any state: commands whose footprints do not
   * interfere are applied in different orders at different replicas. Called at the replica that received the command,
   * and again wherever somebody looks at the command. Throws for a command that cannot be applied: the client is told
   * `bad_command`, and nothing happens.
   */
  footprint(bytes: Uint8Array, start: number, end: number, keys: FootprintBuilder): void
  /**
   * Writes the time into a command, in place, whatever was there: `apply` has no clock. Called for each command after
   * {@link footprint}, at the replica that received it. Throws an `EpaxosError` with code `clock` for a command that
   * cannot do without: then nothing happens.
   *
   * @param now gives the time on which the replicas agree, a whole number of ms since 1970, or null while this one does
   *   not know it
   */
  stamp?(bytes: Uint8Array, start: number, end: number, now: () => number | null): void
  /**
   * Applies the command and writes its result, piece by piece. A command whose footprint names no written key changes
   * nothing: it is applied only at the replica that answers it, and refused if this throws. For any other command it
   * must not throw. Often nobody gets the result, or there is room for a short one only: then the buffer drops it. A
   * machine whose results are expensive looks at `result.room` first. The effects of the command must not depend on the
   * room.
   */
  apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void
  /**
   * Announces commands that are probably applied next: `bytes[ranges[2i], ranges[2i + 1])` for `i` below `count`. A
   * machine with a large state can touch everything that they need at once; applied one after the other, each would
   * wait for memory. Changes nothing. Must not throw.
   */
  loadAhead?(bytes: Uint8Array, ranges: Int32Array, count: number): void
  /** The whole state, in chunks; equal states give equal bytes. */
  snapshot(): Iterable<Uint8Array>
  /**
   * Begins an image of the state as of this call, which is read in pieces while commands go on. A machine without this
   * method stops for its whole {@link snapshot} each time a checkpoint is taken. At most one image is open.
   */
  capture?(): MachineImage
  /**
   * Replaces the state by that of a snapshot or of an image. Throws an `EpaxosError` with code `corrupt` for anything
   * else; nothing changes then.
   */
  restore(chunks: Iterable<Uint8Array>): void
  /**
   * The same in steps, at a restart, and while the replica goes on taking part: then it reads the chunks of a peer's
   * checkpoint beside its present state. A machine without this method stops for its whole {@link restore}.
   */
  restoring?(chunks: Iterable<Uint8Array>): Restoring
  /** A hash of the state, equal for equal states. If it is absent, the snapshot is hashed. */
  stateHash?(): string
  /**
   * A 32-bit hash of the state that is the sum, modulo 2³², of one hash for each key and its value. With it, replicas
   * detect divergence under load; without it, only while nothing executes. It is called twice for each batch, so keep
   * it up to date in `apply`.
   *
   * A command must change it by the same amount at every replica, in whichever order commands that do not interfere are
   * applied. Otherwise healthy replicas stop. To add or change it in a running cluster, raise {@link version} and
   * follow {@link useLevel}: a machine without this method counts as one that returns 0.
   */
  stateSum?(): number
  /**
   * A listener for the keys that commands change. A machine that can be watched has this property, null until somebody
   * listens; then `apply` calls it after each change of a key. A restore does not: everything may have changed.
   * Nor does a command that removes very many keys: it takes the listener away.
   */
  changed?: ChangeListener | null
  /** What can be asked about any number of keys at once; a machine without it answers single commands only. */
  readonly queries?: Queries
  /** What ends by itself in the state; a machine without it knows no time. */
  readonly deadlines?: MachineDeadlines
}

/**
 * Deadlines in the state, in ms since 1970. `apply` has no clock, so nothing ends by itself: the replicas propose
 * commands for it when the time has come. They may come late, and more than once.
 */
export interface MachineDeadlines {
  /** The next one; infinity if there is none. Read very often. */
  readonly nextMs: number
  /**
   * Looks at what was due at `timeMs`: each step gives a command that ends one thing, or null if that is not wanted.
   * Commands may be applied between two steps, and a walk may leave some things out. The hash is the same at all
   * replicas.
   */
  due(timeMs: number, isWanted: (hash: number, deadlineMs: number) => boolean): Iterable<Uint8Array | null>
  /** Whether the command that begins there is one of {@link due} or of {@link before}. */
  ends(bytes: Uint8Array, start: number): boolean
  /**
   * The same for everything that the command `bytes[start, end)` touches: they are applied before it. It was not
   * checked yet, and there is nothing to do for one that is malformed.
   */
  before(bytes: Uint8Array, start: number, end: number, timeMs: number): Uint8Array[]
}

/**
 * Questions about any part of the state. A replica answers them from its own state, when that is new enough. They never
 * go through the log, so answers may depend on how this replica keeps its state.
 */
export interface Queries {
  /** Whether `bytes[start]` begins a query. Any other command is one for {@link StateMachine.apply}. */
  has(bytes: Uint8Array, start: number): boolean
  /**
   * What has to be done before the query `bytes[start, end)` is answered, in small steps between which commands are
   * applied; null if there is nothing (more) to do. Throws an `EpaxosError` for a malformed one.
   */
  prepare(bytes: Uint8Array, start: number, end: number): Iterable<unknown> | null
  /** Writes the answer. Called only when there is nothing to prepare. */
  answer(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void
  /** What has to be done before {@link each}, as {@link prepare} says it. */
  order(): Iterable<unknown> | null
  /**
   * Calls `visit` for the keys with the prefix that come behind `after`, in an order of their bytes that is the same at
   * all replicas, until it returns false. An empty `after` is before all keys. Returns whether all keys were visited.
   */
  each(prefix: Uint8Array, after: Uint8Array, visit: (...entry: Parameters<EntryListener>) => boolean): boolean
  /**
   * Whether {@link each} leaves out the key `bytes[start, end)` although it begins with the prefix. Watches of that
   * prefix then leave out its changes, too.
   */
  hides?(prefix: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean
}

/** A state that is read from chunks, beside the present one. */
export interface Restoring {
  /**
   * Iterated to its end, once; each step does a small amount of work. Throws an `EpaxosError` with code `corrupt`. The
   * present state may be read meanwhile, and does not change.
   */
  readonly steps: Iterable<unknown>
  /** Replaces the present state, in a moment. Called when all steps are done, or not at all. */
  finish(): void
}

/** The state of a machine as of one moment. */
export interface MachineImage {
  /**
   * What `restore` takes, in any order of its parts, iterated once. Each step does a small amount of work, and may give
   * an empty chunk; commands may be applied between two steps.
   */
  readonly chunks: Iterable<Uint8Array>
  /** Bytes that were copied because they changed, and are not read yet: what the image takes in memory. */
  readonly waitingBytes: number
  /** The rest is not read, or everything was: from now on changes cost nothing extra. Releasing twice is releasing. */
  release(): void
}

/** A key, `bytes[start, end)`, and its value, `value[valueStart, valueEnd)`, valid only during the call. */
export type EntryListener = (
  bytes: Uint8Array,
  start: number,
  end: number,
  value: Uint8Array,
  valueStart: number,
  valueEnd: number,
) => void

/**
 * Called for a key that was written or removed: `bytes[start, end)`, with its value if the machine has one to show, or
 * null if it was removed; `hasExpired` says why. All is valid only during the call. It may read the machine, and must
 * neither change it nor throw.
 */
export type ChangeListener = (
  bytes: Uint8Array,
  start: number,
  end: number,
  value?: Uint8Array | null,
  valueStart?: number,
  valueEnd?: number,
  hasExpired?: boolean,
) => void

/**
 * Adds the keys of a command, as the machine names them. Throws an `EpaxosError`, `bad_command` for whatever a machine
 * throws that is no such error: a client that sends nonsense must not stop the replica.
 */
export function addFootprint(
  machine: StateMachine,
  bytes: Uint8Array,
  start: number,
  end: number,
  keys: FootprintBuilder,
): void {
  try {
    machine.footprint(bytes, start, end, keys)
  } catch (cause) {
    throw refusalOf(cause)
  }
}

/** Has the machine write the time into a command; see `StateMachine.stamp`. Throws like {@link addFootprint}. */
export function addTime(
  machine: StateMachine,
  bytes: Uint8Array,
  start: number,
  end: number,
  now: () => number | null,
): void {
  try {
    machine.stamp?.(bytes, start, end, now)
  } catch (cause) {
    throw refusalOf(cause)
  }
}

/** What a client is told whose command the machine refused by throwing `cause`. */
export function refusalOf(cause: unknown): EpaxosError {
  if (cause instanceof EpaxosError) return cause
  const why = cause instanceof Error ? cause.message : String(cause)
  return new EpaxosError(ErrorCode.badCommand, `the state machine refuses the command: ${why}`, { cause })
}

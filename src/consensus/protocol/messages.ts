import type { InstanceId, Vector } from '../engine/engine.ts'
import type { Footprint } from '../engine/footprint.ts'
import type { Executed } from './executed.ts'

/**
 * The messages between replicas. `docs/internals/consensus/core.md` has a table of all messages and their answers.
 * Sources: protocol.md §3 and §4; every message about an instance names its epoch, row and slot.
 */

/** Keys of one Probe: bounds the work of answering one message. */
export const MAX_PROBE_KEYS = 1 << 13

/** A batch of commands: proposed as one instance, the same bytes at every replica, never changed. */
export interface Batch {
  readonly footprint: Footprint
  /** Opaque to the protocol. */
  readonly commands: Uint8Array
}

export function batchBytes({ commands, footprint }: Batch): number {
  return commands.length + footprint.byteLength
}

export const Phase = { none: 0, preAccepted: 1, accepted: 2, committed: 3 } as const
export type Phase = (typeof Phase)[keyof typeof Phase]

/** Which command an instance carries. An instance has one batch for ever, so its outcome is that batch or a no-op. */
export const CommandKind = { unknown: 0, batch: 1, noop: 2 } as const
export type CommandKind = (typeof CommandKind)[keyof typeof CommandKind]

/**
 * Whom the fast path needs: enough of `all` (protocol.md §3), or exactly those that were chosen, `thrifty` (§12). With
 * `outside` a replica hears of a thrifty instance that does not need it.
 */
export const Mode = { all: 0, thrifty: 1, outside: 2 } as const
export type Mode = (typeof Mode)[keyof typeof Mode]

export const MessageType = {
  preAccept: 1,
  preAcceptOk: 2,
  accept: 3,
  acceptOk: 4,
  commit: 5,
  recover: 6,
  recoverOk: 7,
  validate: 8,
  validateOk: 9,
  waiting: 10,
  nack: 11,
  tryRecover: 12,
  ask: 13,
  truncated: 14,
  heartbeat: 15,
  probe: 16,
  probeOk: 17,
  checkpointAsk: 18,
  checkpointChunk: 19,
  notYet: 20,
  logAsk: 21,
  logEntry: 22,
  logEnd: 23,
  notice: 24,
  versionRequired: 25,
} as const
export type MessageType = (typeof MessageType)[keyof typeof MessageType]

interface About {
  readonly epoch: number
  readonly row: number
  readonly slot: number
}

export interface PreAccept extends About {
  readonly type: typeof MessageType.preAccept
  readonly mode: Mode
  readonly initDeps: Vector
  readonly batch: Batch
}

export interface PreAcceptOk extends About {
  readonly type: typeof MessageType.preAcceptOk
  /** In mode `thrifty`: whether the fast path may count this answer (protocol.md §12); always true in mode `all`. */
  readonly ok: boolean
  readonly deps: Vector
}

/** `command` is never `unknown`; `batch` is null for a no-op, and if the receiver is assumed to have it. */
interface Proposed extends About {
  readonly ballot: number
  readonly command: CommandKind
  readonly deps: Vector
  readonly batch: Batch | null
}

export interface Accept extends Proposed {
  readonly type: typeof MessageType.accept
}

export interface AcceptOk extends About {
  readonly type: typeof MessageType.acceptOk
  readonly ballot: number
}

export interface Commit extends Proposed {
  readonly type: typeof MessageType.commit
}

export interface Recover extends About {
  readonly type: typeof MessageType.recover
  readonly ballot: number
}

export interface RecoverOk extends About {
  readonly type: typeof MessageType.recoverOk
  readonly ballot: number
  readonly voteBallot: number
  readonly phase: Phase
  readonly command: CommandKind
  readonly mode: Mode
  readonly ok: boolean
  /** Known exactly if the initial command is known. */
  readonly initDeps: Vector | null
  readonly deps: Vector | null
  /** The batch, if it is known; also with `command: noop`. */
  readonly batch: Batch | null
  /** The initial coordinator was restarted, and may have committed this on the fast path before (protocol.md §4). */
  readonly maybeCommitted: boolean
}

export interface Validate extends About {
  readonly type: typeof MessageType.validate
  readonly ballot: number
  /** The dependencies with which the fast path may have committed it. */
  readonly deps: Vector
  readonly initDeps: Vector
  readonly batch: Batch
}

export interface Conflict {
  readonly row: number
  readonly slot: number
  readonly phase: Phase
}

export interface ValidateOk extends About {
  readonly type: typeof MessageType.validateOk
  readonly ballot: number
  readonly conflicts: readonly Conflict[]
}

/** `count` is |R| without the initial coordinator, called k in protocol.md §4. */
export interface Waiting extends About {
  readonly type: typeof MessageType.waiting
  readonly count: number
  /** On which R agrees. */
  readonly deps: Vector
}

export interface Nack extends About {
  readonly type: typeof MessageType.nack
  readonly ballot: number
}

export interface TryRecover extends About {
  readonly type: typeof MessageType.tryRecover
}

/**
 * Asks for the Commits, including payloads, of those of the `count` slots from `slot` on that are committed at the
 * receiver.
 */
export interface Ask extends About {
  readonly type: typeof MessageType.ask
  readonly count: number
}

/**
 * The instance is forgotten, or its batch is gone (then its Commit follows): the sender has executed it, and durably
 * everything up to `executed`.
 */
export interface Truncated extends About {
  readonly type: typeof MessageType.truncated
  readonly executed: Vector
}

/** What a replica refuses its clients. The core only carries it. */
export const Refuses = { nothing: 0, writes: 1, everything: 2 } as const

/**
 * Sent to every peer at an interval, whatever else is sent. Times are of the sender's clock, in ms, and only return to
 * the sender.
 */
export interface Heartbeat {
  readonly type: typeof MessageType.heartbeat
  readonly epoch: number
  readonly sentMs: number
  /** `sentMs` of the newest heartbeat from the receiver, plus the ms that it was held here; 0 for none. */
  readonly echoMs: number
  /** Per row: every slot up to here is committed at the sender. */
  readonly committed: Vector
  /** Per row: every slot up to here has executed, durably, at the sender. */
  readonly executed: Vector
  /** Per row: every slot up to here has executed, durably, at every member, as far as the sender knows. */
  readonly floor: Vector
  /** The number of the sender's last durable journal value. */
  readonly journal: number
  /** A hash of the state after `executed`, below 2^53; 0 for none. */
  readonly state: number
  /** Per row: 1 plus the unsigned sum of the changes of the slots up to `executed` (change-sums.ts); 0 for none. */
  readonly sums: Vector
  /** The sender names every own slot up to here in all that it computes (protocol.md §9). */
  readonly rowFloor: number
  /** When it was sent, since 1970, as the machine of the sender believes; 0 if the sender has no such clock. */
  readonly wallMs: number
  /** One of {@link Refuses}. */
  readonly refuses: number
}

/**
 * Asks which instances write some keys, for quorum reads of these keys (protocol.md §7). `start` and `number` name the
 * probe for ever: no other probe has the same, not even after a restart.
 */
export interface Probe {
  readonly type: typeof MessageType.probe
  readonly epoch: number
  /** Names the start of the sender: random, below 2^53. */
  readonly start: number
  /** Counts the probes of that start, from 1. */
  readonly number: number
  /** Two lanes for each key. No keys: everything that an instance can write. */
  readonly keys: Uint32Array
  /** Per row: every slot up to here has executed at the sender. It does not ask for these. */
  readonly executed: Vector
}

/** The highest slot of a row whose instance writes a key of a Probe, whatever its phase. */
export interface Writer {
  /** The position of the key in the Probe, from 0. */
  readonly key: number
  readonly row: number
  readonly slot: number
}

/** The answer to the Probe with the same `start` and `number`. */
export interface ProbeOk {
  readonly type: typeof MessageType.probeOk
  readonly epoch: number
  readonly start: number
  readonly number: number
  /** Per row: up to here instances may be missing in the index of the sender, because all have executed them. */
  readonly floor: Vector
  /** Those beyond what has executed at the receiver. */
  readonly writers: readonly Writer[]
}

/**
 * Asks for `count` chunks of a checkpoint, from `chunk` on; chunk 0 is the seal, which names the others (protocol.md
 * §10). Answered with a {@link CheckpointChunk} for each, or with {@link NotYet}.
 */
export interface CheckpointAsk {
  readonly type: typeof MessageType.checkpointAsk
  readonly epoch: number
  /** What the sender cannot get otherwise: a checkpoint without it is of no use. */
  readonly lacking: InstanceId
  /** What has executed at the sender: only a checkpoint that contains all of it is of use. */
  readonly executed: Executed
  /** Of the checkpoint of the receiver that the sender has begun to fetch; 0 for whichever is there. */
  readonly number: number
  readonly chunk: number
  readonly count: number
}

/** If the asker asked for another `number`, that one is gone: this is the seal of a newer one. */
export interface CheckpointChunk {
  readonly type: typeof MessageType.checkpointChunk
  readonly epoch: number
  readonly number: number
  readonly chunk: number
  readonly bytes: Uint8Array
}

/**
 * The sender has no checkpoint that contains what has executed at the receiver, or nothing to teach it. Between members
 * of one epoch, in a frame between epochs: the epoch must not be renewed yet, because the sender knows of a state that
 * is on its way.
 */
export interface NotYet {
  readonly type: typeof MessageType.notYet
  readonly epoch: number
  /** How much of the checkpoint that the receiver waits for is written; 0 if that is not known. */
  readonly percent: number
}

/** Messages that carry a checkpoint from one replica to another: they are none of the core's. */
export type CheckpointMessage = CheckpointAsk | CheckpointChunk | NotYet

/**
 * A joiner has loaded a checkpoint of the receiver, and asks for what that has executed since (protocol.md §11,
 * Joining). Also says how far it is: everything before `place` is applied.
 */
export interface LogAsk {
  readonly type: typeof MessageType.logAsk
  readonly epoch: number
  /** The number of the checkpoint. */
  readonly checkpoint: number
  /** Counts the batches since the checkpoint, in the order in which the receiver has executed them, from 0. */
  readonly index: number
  /** A later one has come: the one at `place` is lost, or was overtaken. */
  readonly gap: boolean
}

/** One batch that the sender has executed since the checkpoint. */
export interface LogEntry {
  readonly type: typeof MessageType.logEntry
  readonly epoch: number
  readonly checkpoint: number
  readonly index: number
  /** Of the replica that proposed it. */
  readonly row: number
  readonly commands: Uint8Array
}

/** The members have changed: after the entries before this place nothing of the epoch executes. */
export interface LogEnd {
  readonly type: typeof MessageType.logEnd
  readonly epoch: number
  readonly checkpoint: number
  readonly index: number
  /** How the next epoch begins, and what is known of its members: two sections of its first checkpoint. */
  readonly start: Uint8Array
  readonly members: Uint8Array
}

/** Messages between a joiner and the member that teaches it. */
export type LogMessage = LogAsk | LogEntry | LogEnd

/** What the servers of clients tell each other, such as a published message. Nobody needs it, and it may be lost. */
export interface Notice {
  readonly type: typeof MessageType.notice
  readonly epoch: number
  /** Opaque to the replicas. */
  readonly bytes: Uint8Array
}

/**
 * Between members, in a frame between epochs: from now on only a program that knows this level opens the data directory
 * of the sender (protocol.md §11, Levels).
 */
export interface VersionRequired {
  readonly type: typeof MessageType.versionRequired
  readonly epoch: number
  readonly format: number
  readonly machine: number
}

export type InstanceMessage =
  | PreAccept
  | PreAcceptOk
  | Accept
  | AcceptOk
  | Commit
  | Recover
  | RecoverOk
  | Validate
  | ValidateOk
  | Waiting
  | Nack
  | TryRecover
  | Ask
  | Truncated

/** What the core sends and receives. */
export type Message = InstanceMessage | Heartbeat | Probe | ProbeOk

/** All that replicas say to each other. */
export type AnyMessage = Message | CheckpointMessage | LogMessage | Notice | VersionRequired

export function isCoreMessage(message: AnyMessage): message is Message {
  return message.type < MessageType.checkpointAsk
}

export function isLogMessage(message: AnyMessage): message is LogMessage {
  return message.type >= MessageType.logAsk && message.type <= MessageType.logEnd
}

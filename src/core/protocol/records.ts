import type { Vector } from '../engine/engine.ts'
import type { Footprint } from '../engine/footprint.ts'
import type { Batch, CommandKind, Mode } from './messages.ts'

/**
 * The records that a replica journals before it sends a message (protocol.md §9). A batch is journaled once, in the
 * first record that needs it; later records of the same instance have `batch: null` with `command: batch`.
 */
export const RecordType = {
  pre: 1,
  acc: 2,
  bal: 3,
  val: 4,
  com: 5,
  peer: 6,
  met: 7,
  start: 8,
  row: 9,
  idx: 10,
  sum: 11,
} as const
export type RecordType = (typeof RecordType)[keyof typeof RecordType]

interface About {
  readonly epoch: number
  readonly row: number
  readonly slot: number
}

/** The replica has pre-accepted the instance. Holds the initial dependencies and those that this replica computed. */
export interface PreRecord extends About {
  readonly type: typeof RecordType.pre
  readonly mode: Mode
  readonly ok: boolean
  readonly initDeps: Vector
  readonly deps: Vector
  readonly batch: Batch
}

interface Vote extends About {
  readonly ballot: number
  readonly command: CommandKind
  readonly deps: Vector
  readonly batch: Batch | null
}

export interface AccRecord extends Vote {
  readonly type: typeof RecordType.acc
}

export interface BalRecord extends About {
  readonly type: typeof RecordType.bal
  readonly ballot: number
}

/** The replica has handled a Validate. Holds the initial command and dependencies, as the recoverer sent them. */
export interface ValRecord extends About {
  readonly type: typeof RecordType.val
  readonly initDeps: Vector
  readonly batch: Batch | null
}

export interface ComRecord extends Vote {
  readonly type: typeof RecordType.com
}

/** The replica has indexed the footprint of a batch that it does not have yet. This is not a vote. */
export interface IdxRecord extends About {
  readonly type: typeof RecordType.idx
  readonly footprint: Footprint
}

/** One run of a replica on a data directory. A later run has a higher start number (protocol.md §9). */
export interface Start {
  /** The start number, from 1. */
  readonly number: number
  /** 16 random bytes, which differ between copies of a directory. */
  readonly nonce: Uint8Array
}

/**
 * What is known about a peer. Another incarnation with the same id is rejected permanently, and so is an older start
 * (protocol.md §9). The id identifies the peer in every epoch, whereas its row may change.
 */
export interface PeerRecord {
  readonly type: typeof RecordType.peer
  readonly id: number
  /** 16 random bytes. */
  readonly incarnation: Uint8Array
  readonly start: Start
  /** The highest durable journal value that the peer has reported. */
  readonly heard: number
}

/** The peer has durably recorded the same incarnations of all members as this replica. */
export interface MetRecord {
  readonly type: typeof RecordType.met
  readonly id: number
}

/**
 * Reserves this replica's own slots up to `limit`, because a PreAccept is sent before its PRE record is durable
 * (protocol.md §9).
 */
export interface RowRecord {
  readonly type: typeof RecordType.row
  readonly epoch: number
  readonly limit: number
}

/** What the executed instances have done to the state, so that a replay can be checked (protocol.md §9, Replay). */
export interface SumRecord {
  readonly type: typeof RecordType.sum
  readonly epoch: number
  /** For each row, the slot up to which all instances have executed. */
  readonly executed: Vector
  /** For each row, `ChangeSums.report` of that slot. If all are 0, the record voids the earlier ones. */
  readonly sums: Vector
}

/** A replica was started on this data directory. */
export interface StartRecord extends Start {
  readonly type: typeof RecordType.start
}

export type InstanceRecord = PreRecord | AccRecord | BalRecord | ValRecord | ComRecord | IdxRecord
/** The records about members rather than instances. */
export type MemberRecord = PeerRecord | MetRecord | StartRecord
/** The records that the core of an epoch replays. */
export type CoreRecord = InstanceRecord | RowRecord | SumRecord
export type JournalRecord = CoreRecord | MemberRecord

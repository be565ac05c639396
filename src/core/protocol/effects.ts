import type { Instance } from './instance.ts'
import type { Message } from './messages.ts'
import type { Read } from './open-reads.ts'
import type { JournalRecord } from './records.ts'

/** What a driver may read of an instance. */
export interface InstanceView
  extends Readonly<Pick<Instance, 'row' | 'slot' | 'phase' | 'ballot' | 'command' | 'initDeps' | 'deps'>>,
    Readonly<Pick<Instance, 'committed' | 'committedMs' | 'known' | 'batch' | 'batchNumber' | 'batchIndex'>> {}

export interface Envelope {
  readonly to: number
  /** The same object for every receiver of a broadcast, so that it is encoded once. */
  readonly message: Message
}

/**
 * What the driver must do after its calls into the core. The core holds back whatever must wait for the journal. The
 * driver appends `records`, calls `durable(number)` once they are durable, and takes the effects that this releases.
 */
export interface Effects {
  /** The records to append as ONE journal value, whose number must be `number`. Empty if there are none. */
  readonly records: readonly JournalRecord[]
  /** The number of the journal value that holds `records`. */
  readonly number: number
  /** The messages to send, in order for each receiver. Every record that they depend on is durable. */
  readonly messages: readonly Envelope[]
  /** The committed instances to execute, in order and each once. Every record that they depend on is durable. */
  readonly commits: readonly InstanceView[]
  /** Own instances that became no-ops. Their batches were certainly not executed, and may be proposed again. */
  readonly rejected: readonly InstanceView[]
  /** The reads that may now use the local state: it reflects every write acknowledged before they started. */
  readonly reads: readonly Read[]
}

/**
 * The progress of an instance on one replica. `recovering` means that the replica has promised a ballot above 0 to a
 * member that is recovering the instance; its previous phase, which may be none, is unchanged.
 */
export type InstanceStep = 'preaccepted' | 'accepted' | 'recovering' | 'committed' | 'executed'

/** How an instance was decided: in one round trip, in two, or by a recovery. */
export type CommitPath = 'fast' | 'slow' | 'recovered'

/**
 * An observer that is called for each step of each instance. It must not modify anything or throw. After a restart, the
 * only step reported for instances from the journal is their re-execution.
 *
 * @param path set for `committed` on the replica that made the decision, and null otherwise
 */
export type Progress = (instance: InstanceView, step: InstanceStep, path: CommitPath | null) => void

/**
 * Why a message was dropped: it belongs to another epoch, its slot is beyond the reach of its row, another field is out
 * of range, it is an inconsistent heartbeat, or its ballot is implausibly high.
 */
export type DropReason = 'epoch' | 'slot' | 'field' | 'heartbeat' | 'ballot'

export class ProtocolCounts {
  /** Own instances committed in one round trip. */
  fast = 0
  /** Own instances that needed Accept in ballot 0. */
  slow = 0
  /** Instances that this replica committed by recovering them. */
  recovered = 0
  /** Instances committed here as no-ops, whichever replica decided them. */
  noop = 0
  recoveries = 0
  /** Peers that were suspected to be down but were only slow. */
  falseSuspicions = 0
  readonly drops: Record<DropReason, number> = { epoch: 0, slot: 0, field: 0, heartbeat: 0, ballot: 0 }
  /** Peer requests that exceeded their quota and got no response. */
  deferred = 0
  /** Keys read without the log: by a quorum, or up to a given vector. */
  reads = 0
  /** Reads that waited for an instance to execute, and those among them that first waited for an unknown payload. */
  readsWaited = 0
  readsBlocked = 0
  /** Instances that were truncated because every member has executed them. */
  truncatedInstances = 0
  /** Requests that got a Truncated response. */
  truncatedResponses = 0

  /** Messages that no correct peer sends, or that refer to slots beyond the reach of their row. */
  get dropped(): number {
    return Object.values(this.drops).reduce((sum, count) => sum + count, 0)
  }
}

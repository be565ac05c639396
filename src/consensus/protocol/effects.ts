import type { Instance } from './instance.ts'
import type { Message } from './messages.ts'
import type { Read } from './open-reads.ts'
import type { JournalRecord } from './records.ts'

export interface Envelope {
  readonly to: number
  /** The same object for every receiver of a broadcast, so that it is encoded once. */
  readonly message: Message
}

/**
 * What the driver must do after its calls into the core. The core holds back what must wait for the journal. The driver
 * appends `records`, calls `durable(number)` when they are durable, and takes the effects that this releases.
 */
export interface Effects {
  /** To be journaled as ONE value, whose number must be `number`; empty if there is nothing to journal. */
  readonly records: readonly JournalRecord[]
  /** The number of the journal value that holds `records`. */
  readonly number: number
  /** May be sent at once: everything that they rest on is durable. In order for each receiver. */
  readonly messages: readonly Envelope[]
  /** Committed, and may be executed at once: everything that this rests on is durable. In order, each once. */
  readonly commits: readonly Instance[]
  /** Own instances that became no-ops: their batches were certainly not executed and may be proposed again. */
  readonly rejected: readonly Instance[]
  /** The state may be read for them: it contains everything that was answered before they began. */
  readonly reads: readonly Read[]
}

/**
 * How far an instance has come at one replica. `recovering`: the replica has promised a ballot above 0 to a member that
 * recovers the instance; the phase that it had before still stands, and may be none.
 */
export type InstanceStep = 'preaccepted' | 'accepted' | 'recovering' | 'committed' | 'executed'

/** One round trip, two, or decided by a replica that recovered the instance. */
export type CommitPath = 'fast' | 'slow' | 'recovered'

/**
 * Called for each step of each instance, for those who watch the protocol. It must change nothing, and must not throw.
 * After a restart, what the journal holds says only that it executes again.
 *
 * @param path said with `committed` by the replica that decided, and null otherwise
 */
export type Progress = (instance: Instance, step: InstanceStep, path: CommitPath | null) => void

/**
 * Why a message is dropped: it is of another epoch, its slot is beyond the reach of its row, another field is out of
 * its range, it is a heartbeat that contradicts itself, or its ballot is from too far above.
 */
export type DropReason = 'epoch' | 'slot' | 'field' | 'heartbeat' | 'ballot'

export class ProtocolCounts {
  /** Own instances committed in one round trip. */
  fast = 0
  /** Own instances that needed Accept in ballot 0. */
  slow = 0
  /** Instances that this replica committed by recovering them. */
  recovered = 0
  /** Instances committed as no-ops here, by whomever. */
  noop = 0
  recoveries = 0
  /** Peers that were suspected although they only had been silent for long. */
  falseSuspicions = 0
  readonly drops: Record<DropReason, number> = { epoch: 0, slot: 0, field: 0, heartbeat: 0, ballot: 0 }
  /** Requests of peers beyond their allowance, which were not answered. */
  deferred = 0
  /** Keys read without the log: by a quorum, or up to a given vector. */
  reads = 0
  /** Those that had to wait for the execution of an instance, and those that waited for an unknown payload first. */
  readsWaited = 0
  readsBlocked = 0
  /** Instances that were forgotten because every member has executed them. */
  truncatedInstances = 0
  /** Requests that were answered with Truncated. */
  truncatedResponses = 0

  /** Messages that no correct peer sends, or that name slots beyond their row's reach. */
  get dropped(): number {
    return Object.values(this.drops).reduce((sum, count) => sum + count, 0)
  }
}

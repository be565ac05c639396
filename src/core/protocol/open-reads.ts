import type { Vector } from '../engine/engine.ts'
import type { KeyHash } from '../engine/footprint.ts'
import type { Probe, Writer } from './messages.ts'
import type { Votes } from './quorums.ts'

/** A read of one key. The same object is returned in `Effects.reads` once the local state is recent enough. */
export interface Read {
  /** The hash of the key, as in footprints. */
  readonly lo: number
  readonly hi: number
  /** The namespace of the key, whose writers may write the key too; null if the key has none. */
  readonly namespace: KeyHash | null
  /** Whether the read covers all keys, and so waits for every instance. `lo` and `hi` are then ignored. */
  readonly everything: boolean
  /** False once the caller no longer needs the read, which the core then discards. */
  readonly wanted: boolean
}

/** A probe that does not have a quorum of responses yet. */
export interface OpenProbe {
  readonly probe: Probe
  /** The reads, by key index. All arrived before the probe was sent: a later read could miss an acknowledged write. */
  readonly reads: readonly Read[]
  /** Per read, the key index of its namespace in the probe; -1 for none. */
  readonly namespaces: readonly number[]
  readonly writers: Writer[]
  floor: Vector
  responded: Votes
  /** The peers that get the probe only if the others are slow. */
  spared: Votes
  sentMs: number
}

/** A read whose probe is complete: it must see every write to its key up to `upTo`. */
export interface WaitingRead {
  readonly read: Read
  readonly upTo: Vector
  /** The instance that the read waits for. All lower rows, and all lower slots of this row, are settled. */
  row: number
  slot: number
}

/** The pending quorum reads of one replica. None survives a restart. */
export class OpenReads {
  /** The open probes, by number. */
  readonly probes = new Map<number, OpenProbe>()
  /** Per row and slot: the reads that wait for this instance. */
  readonly waiting: readonly Map<number, WaitingRead[]>[]
  /** The number of the last probe. */
  number = 0
  /** The peers that the last probe to all did not need, and until when probes spare them, in ms. */
  spared: Votes = 0
  sparedUntilMs = 0
  /** When incomplete probes are next resent, and unwanted reads discarded. */
  nextCheckMs = 0
  /** False only if no read is in {@link waiting}. */
  mayBeWaiting = false

  constructor(replicas: number) {
    this.waiting = Array.from({ length: replicas }, () => new Map())
  }
}

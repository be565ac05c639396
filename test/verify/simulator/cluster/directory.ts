import { epochStartOf, newestEpochStart } from '../../../../src/consensus/node/checkpoints/epoch-start.ts'
import type { CheckpointStore } from '../../../../src/consensus/storage/checkpoints.ts'
import { decodeRecords } from '../../../../src/core/codec/core.ts'
import { MIN_CLUSTER_VERSION } from '../../../../src/core/protocol/cluster-version.ts'
import type { Membership } from '../../../../src/core/protocol/membership.ts'
import { type JournalRecord, type PeerRecord, RecordType } from '../../../../src/core/protocol/records.ts'
import type { MemoryCheckpoints } from '../../../../src/testing/memory/memory-checkpoints.ts'
import type { MemoryDisk } from '../../../../src/testing/memory/memory-disk.ts'
import type { DirectoryEpochs } from '../checks/epochs.ts'
import type { ReplicaRun } from './replica-run.ts'
import { DiskSpace } from './simulated-space.ts'

export interface Disks {
  readonly disk: MemoryDisk
  readonly checkpoints: MemoryCheckpoints
}

/** The owner of a directory. */
export interface DirectoryOf {
  readonly incarnation: Uint8Array
  /** Set for an initial member; null for a replica that joins later. */
  readonly initialMember: { readonly id: number; readonly members: Membership } | null
}

/** A data directory: a disk, its incarnation, and what its durable records say about the members. */
export class Directory implements DirectoryEpochs {
  readonly of: DirectoryOf
  durableEpoch = -1
  epoch = -1
  readonly disk: MemoryDisk
  readonly checkpoints: MemoryCheckpoints
  /** Repairs injected corruption. */
  undo: () => void = () => {}
  readonly space: DiskSpace
  /** The cluster version that a binary must support to open the directory. */
  requiredVersion = MIN_CLUSTER_VERSION
  /** Whether that is no longer the version with which the directory was created. */
  hasNewVersion = false
  /** Recording a version takes this much longer than a write. */
  addedVersionMs = 0
  /** The process that uses the directory. */
  run: ReplicaRun | null = null
  /** The number of recorded starts. */
  starts = 0
  readonly peers = new Map<number, PeerRecord>()
  readonly met = new Set<number>()
  /** The members of the directory's epoch; null until it belongs to a member. */
  #members: Membership | null = null
  #readUpTo = 0

  constructor(of: DirectoryOf, makeDisks: (directory: () => Directory) => Disks) {
    this.of = of
    if (of.initialMember !== null) {
      this.#members = of.initialMember.members
      this.durableEpoch = 0
      this.epoch = 0
    }
    const { disk, checkpoints } = makeDisks(() => this)
    this.disk = disk
    this.checkpoints = checkpoints
    this.space = new DiskSpace(() => disk.bytes + checkpoints.bytes)
  }

  get incarnation(): Uint8Array {
    return this.of.incarnation
  }

  /** The id of an initial member; null for a replica that joins later. */
  get initialMember(): number | null {
    return this.of.initialMember?.id ?? null
  }

  /** Whether its replica is a quorum by itself, in the epoch of the directory. */
  get isAlone(): boolean {
    return this.#members?.members.length === 1
  }

  /** Makes this a copy of `other`, including what the trimmed part of its journal contained. */
  inherit(other: Directory): this {
    other.refresh()
    for (const [row, peer] of other.peers) this.peers.set(row, peer)
    for (const row of other.met) this.met.add(row)
    this.starts = other.starts
    this.durableEpoch = other.durableEpoch
    this.epoch = other.epoch
    this.#members = other.#members
    this.#readUpTo = other.#readUpTo
    this.requiredVersion = other.requiredVersion
    this.hasNewVersion = other.hasNewVersion
    return this
  }

  /** Bootstraps a new cluster, after all disks of the old one were lost. */
  bootstrap(members: Membership): void {
    this.#members = members
    this.durableEpoch = 0
  }

  /** Reads what became durable since the last call. */
  refresh(): this {
    if (this.#members === null) return this
    for (const { number, value } of this.disk.durable(this.#readUpTo + 1)) {
      this.#readUpTo = number
      decodeRecords(value, this.#members, (record) => this.#learn(record))
    }
    return this
  }

  /** Opens the directory for a starting process. Throws an `EpaxosError` if corruption hides the checkpoint's epoch. */
  open(): {
    readonly store: CheckpointStore
    readonly newest: ReturnType<typeof newestEpochStart>
    /** The members of a later epoch whose start no process on this directory has seen. */
    readonly unseen: Membership | null
  } {
    const store = this.checkpoints.open()
    const newest = newestEpochStart(store)
    // The crash may have left a checkpoint that was just being completed.
    return { store, newest, unseen: this.enter(store) }
  }

  /** Returns the members of the newest complete checkpoint, if that is of a later epoch; otherwise null. */
  enter(store: CheckpointStore): Membership | null {
    const reader = store.latest()
    if (reader === null) return null
    try {
      const members = epochStartOf(reader)?.members ?? null
      if (members === null || members.epoch <= this.durableEpoch) return null
      // If the records are corrupt this throws, and the epoch is entered after the directory is repaired.
      const records = Buffer.concat([...reader.chunks('members')])
      this.durableEpoch = members.epoch
      this.#members = members
      // The checkpoint contains everything in the journal before it.
      this.#readUpTo = reader.header.journal
      this.peers.clear()
      decodeRecords(records, members, (record) => this.#learn(record))
      return members
    } finally {
      reader.close()
    }
  }

  #learn(record: JournalRecord): void {
    if (record.type === RecordType.peer) this.peers.set(record.id, record)
    else if (record.type === RecordType.met) this.met.add(record.id)
    else if (record.type === RecordType.start) this.starts = record.number
  }

  get isBootstrapped(): boolean {
    if (this.durableEpoch !== 0) return this.durableEpoch > 0
    return this.met.size === (this.#members as Membership).members.length - 1 && this.starts > 0
  }

  knows(row: number, incarnation: Uint8Array): boolean {
    return isSame(this.peers.get(row)?.incarnation, incarnation)
  }
}

export function isSame(a: Uint8Array | undefined, b: Uint8Array): boolean {
  return a !== undefined && Buffer.compare(a, b) === 0
}

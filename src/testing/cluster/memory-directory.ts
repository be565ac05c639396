import type { Disk } from '../../consensus/node/disk.ts'
import type { IdentityFile, Owner } from '../../consensus/storage/directory.ts'
import type { PendingUpgrade } from '../../consensus/storage/pending-upgrade.ts'
import { INCARNATION_BYTES } from '../../core/codec/primitives/limits.ts'
import { clusterVersionOf, maxClusterVersion, versionsOf } from '../../core/protocol/cluster-version.ts'
import type { Random } from '../base/random.ts'
import { MemoryCheckpoints } from '../memory/memory-checkpoints.ts'
import { MemoryDisk } from '../memory/memory-disk.ts'
import type { DemandTime } from './demand-time.ts'

const TOTAL_BYTES = 2 ** 40

const SPACE: Disk['space'] = {
  totalBytes: TOTAL_BYTES,
  free: async () => TOTAL_BYTES,
  nearlyFullBytes: 0,
  fullBytes: 0,
}

/** The data directory of a replica, in memory. A write takes 0.2 to 1 ms. */
export class MemoryDirectory {
  readonly #random: Random
  readonly #options: { readonly schedule: (written: () => void) => void }
  #journal: MemoryDisk
  #checkpoints: MemoryCheckpoints
  #initialState: MemoryCheckpoints
  /** Null until the first start. */
  #identity: { owner: IdentityFile } | null = null
  #pendingUpgrade: PendingUpgrade | null = null

  constructor(time: DemandTime, random: Random) {
    this.#random = random
    this.#options = { schedule: (written) => time.after(0.2 + 0.8 * random.next(), written) }
    this.#journal = new MemoryDisk(this.#options)
    this.#checkpoints = new MemoryCheckpoints(this.#options)
    this.#initialState = new MemoryCheckpoints(this.#options)
  }

  /** Opens the directory, which is new or has crashed. */
  open(path: string, owner: Owner): Disk {
    this.#identity ??= { owner: { ...owner, incarnation: this.#random.bytes(INCARNATION_BYTES).toString('hex') } }
    const [journal, checkpoints, initialState] = [this.#journal.open(), this.#checkpoints.open(), this.#initialState]
    return {
      directory: directoryOf(path, this.#identity),
      journal,
      checkpoints,
      openInitialState: async () => initialState.open(),
      space: SPACE,
      pendingUpgrade: {
        read: () => this.#pendingUpgrade,
        write: (pending) => {
          this.#pendingUpgrade = pending
        },
      },
      isNew: journal.last === 0 && checkpoints.complete.length === 0,
    }
  }

  /** Power loss. The replica that had the directory open can write no more, and the next start gets a copy. */
  crash(): void {
    this.#journal.crash({ kept: this.#random.next })
    this.#checkpoints.full = true
    this.#journal = this.#journal.copy(this.#options)
    this.#checkpoints = this.#checkpoints.copy(this.#options)
    this.#initialState = this.#initialState.copy(this.#options)
    this.#identity &&= { ...this.#identity }
  }
}

/** Returns a directory that keeps its identity file in `identity.owner`. */
export function directoryOf(path: string, identity: { owner: IdentityFile }): Disk['directory'] {
  return {
    path,
    incarnation: Buffer.from(identity.owner.incarnation, 'hex'),
    origin: null,
    get owner() {
      return identity.owner
    },
    get requiredVersion() {
      return clusterVersionOf(identity.owner)
    },
    get initialVersion() {
      return identity.owner.level ?? this.requiredVersion
    },
    async raiseVersion(version) {
      const needed = maxClusterVersion([this.requiredVersion, version])
      identity.owner = { ...identity.owner, ...versionsOf(needed), level: this.initialVersion }
    },
    // The format, the id and the addresses are the same at every start.
    async setOwner() {},
    async close() {},
  }
}

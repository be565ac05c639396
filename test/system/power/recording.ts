/** One run of replicas in the guest. It records their disk requests and their acknowledgements in a single order. */
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { Random } from '../../support/random.ts'
import { HANG_MS } from '../../support/until.ts'
import type { Options } from './agent-program.ts'
import type { Disk } from './disk.ts'
import { type FileSystem, format } from './file-systems.ts'
import { afterCut, type DiskRequest, type Image, type Tear } from './image.ts'
import type { Rig } from './rig.ts'

/** On a disk of this size, a segment of the file journal has about 0.8 MB. */
export const DISK_MIB = 120
export const ABOVE_A_SEGMENT_BYTES = 1 << 20

/** The journal of the first replica, in the guest. */
export const JOURNAL = '/d0/lib/data/journal'

export interface Setup {
  readonly rig: Rig
  readonly random: Random
  readonly fileSystem: FileSystem
  readonly journal: 'file' | 'lmdb'
  /** The number of initial members; 1 by default. Replicas on further disks wait to be added. */
  readonly members?: number
  readonly options?: Options
}

/** The disks after a power cut, and what must be found on them. */
export interface Cut {
  readonly images: readonly Image[]
  /** The last acknowledged version of each key. */
  readonly versions: ReadonlyMap<string, number>
  /** The replicas that are certain to be members. */
  readonly members: readonly number[]
}

type RecordedEvent =
  | (DiskRequest & { readonly disk: number })
  | { readonly kind: 'acknowledgement'; readonly key: string; readonly version: number }
  | { readonly kind: 'membership'; readonly members: readonly number[] }

/** Returns the options of the replica on disk `n`, which is mounted below `root`. */
export function optionsOf({ rig, journal, members = 1, options }: Setup, n: number, root: string): Options {
  return {
    ...(n < members ? { id: n, peers: rig.addresses.slice(0, members) } : { join: rig.addresses[n] as string }),
    data: join(root, `d${n}/lib/data`),
    journal,
    server: 'node',
    requestTimeoutMs: 20_000,
    memoryLimitBytes: 64 << 20,
    ...options,
  }
}

/** Repeats a call until it succeeds: under emulation, a replica may take its own slowness for a process pause. */
export async function retry(call: () => Promise<unknown>): Promise<void> {
  for (const deadline = performance.now() + HANG_MS; ; await pause(500)) {
    try {
      await call()
      return
    } catch (error) {
      if (performance.now() > deadline) throw error
    }
  }
}

let lastVersion = 0

export class Recording {
  readonly setup: Setup
  readonly events: RecordedEvent[] = []
  readonly #base: Cut

  /** Begins on empty file systems. */
  static begin(setup: Setup, { disks = 1, mib = DISK_MIB } = {}): Promise<Recording> {
    const { rig, fileSystem, members = 1 } = setup
    const images = Array.from({ length: disks }, () => format(fileSystem, mib, join(rig.directory, 'image')))
    return Recording.after(setup, { images, versions: new Map(), members: [...Array(members).keys()] })
  }

  /** Begins when the power returns, so it includes the recovery of the file systems. */
  static async after(setup: Setup, cut: Cut): Promise<Recording> {
    const { rig, fileSystem } = setup
    await rig.unmount()
    const recording = new Recording(setup, cut)
    for (const [n, disk] of rig.guest.disks.entries()) {
      disk.record = (request) => recording.events.push({ ...request, disk: n })
    }
    await rig.mount(fileSystem, cut.images)
    return recording
  }

  private constructor(setup: Setup, base: Cut) {
    this.setup = setup
    this.#base = base
  }

  get firstDisk(): Disk {
    return this.setup.rig.guest.disks[0] as Disk
  }

  /** The positions of the flushes among the events. Just before one completes, the most data is at risk. */
  get flushes(): number[] {
    return this.events.flatMap(({ kind }, position) => (kind === 'flush' ? position : []))
  }

  async start(replicas = [0]): Promise<void> {
    const { inGuest } = this.setup.rig
    for (const n of replicas) await inGuest.call('open', n, optionsOf(this.setup, n, '/'))
    for (const n of replicas) if (this.#base.members.includes(n)) await inGuest.call('ready', n)
  }

  /** Writes a new key, or the next version of `key`, which must have one writer at a time. */
  async putOnce(bytes: number, replica = 0, key = `key${lastVersion}`): Promise<void> {
    const version = ++lastVersion
    await this.setup.rig.inGuest.call('put', replica, key, version, bytes)
    this.events.push({ kind: 'acknowledgement', key, version })
  }

  put(bytes: number, replica = 0, key?: string): Promise<void> {
    return retry(() => this.putOnce(bytes, replica, key))
  }

  expectMembers(members: readonly number[]): void {
    this.events.push({ kind: 'membership', members })
  }

  /** Returns the state after a power cut just before the event at `position`. */
  cut(position = this.events.length, tear: Tear = 'nothing'): Cut {
    const versions = new Map(this.#base.versions)
    let { members } = this.#base
    const disks = this.#base.images.map((image) => ({ image, requests: [] as DiskRequest[] }))
    for (const event of this.events.slice(0, position)) {
      if (event.kind === 'acknowledgement') versions.set(event.key, event.version)
      else if (event.kind === 'membership') members = event.members
      else disks[event.disk]?.requests.push(event)
    }
    const images = disks.map(({ image, requests }) => afterCut(image, requests, tear, this.setup.random))
    return { images, versions, members }
  }
}

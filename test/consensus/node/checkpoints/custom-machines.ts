import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { LISTEN_MS } from '../../../../src/consensus/node/identity/bootstrap-guard.ts'
import type { ReplicaOptions } from '../../../../src/consensus/node/options.ts'
import { PLATFORM, platformOf } from '../../../../src/consensus/node/platform.ts'
import { Replica } from '../../../../src/consensus/node/replica.ts'
import { withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'

const KEY = Uint8Array.of(1)

/**
 * A list of texts; a command appends one, unless it starts with `!`. It does with chunks all that the contract permits:
 * it yields each text as one chunk in the same buffer, reads them twice in a restore, keeps them, and modifies them.
 */
export class Notes implements StateMachine {
  #notes: Uint8Array[] = []

  get texts(): string[] {
    return this.#notes.map((note) => Buffer.from(flipped(note.slice())).toString())
  }

  footprint: StateMachine['footprint'] = (_bytes, _start, _end, keys) => keys.write(KEY, 0, 1)

  apply(bytes: Uint8Array, start: number, end: number): void {
    if (bytes[start] !== '!'.charCodeAt(0)) this.#notes.push(flipped(new Uint8Array(bytes.subarray(start, end))))
  }

  snapshot(): Iterable<Uint8Array> {
    return refilled(this.texts)
  }

  restore(chunks: Iterable<Uint8Array>): void {
    if ([...chunks].some((chunk) => chunk.length !== chunk.buffer.byteLength)) throw new Error('a chunk is a view')
    this.#notes = [...chunks].map(flipped)
  }
}

export class IncrementalNotes extends Notes {
  readonly incremental = {
    capture: () => ({ chunks: refilled(this.texts), waitingBytes: 0, release() {} }),
    beginRestore: (chunks: Iterable<Uint8Array>) => ({ steps: [], finish: () => this.restore(chunks) }),
  }
}

function flipped(bytes: Uint8Array): Uint8Array {
  for (let i = 0; i < bytes.length; i++) bytes[i] = ~(bytes[i] as number)
  return bytes
}

function* refilled(texts: readonly string[]): Iterable<Uint8Array> {
  const buffer = Buffer.alloc(Math.max(0, ...texts.map(({ length }) => length)))
  for (const text of texts) yield buffer.subarray(0, buffer.write(text))
}

/** A balance in a file, which outlives the process; a command is the amount to deposit, as text. */
export function account(file: string, initial = 0): StateMachine & { balance(): number } {
  if (!existsSync(file)) writeFileSync(file, `${initial}`)
  const balance = () => Number(readFileSync(file, 'utf8'))
  return {
    balance,
    footprint: (_bytes, _start, _end, keys) => keys.write(KEY, 0, 1),
    apply: (bytes, start, end) => writeFileSync(file, `${balance() + Number(Buffer.from(bytes.subarray(start, end)))}`),
    snapshot: () => [readFileSync(file)],
    restore: ([chunk]) => writeFileSync(file, chunk as Uint8Array),
  }
}

/** Replicas in this process, on real data directories. */
export class Site {
  /** The messages of the warnings and errors, each with its `error` field. */
  readonly problems: string[] = []
  readonly folder: string
  /** Four free peer addresses. */
  readonly addresses: readonly string[]
  /** How far the clock of the replicas from {@link single} is ahead. */
  skippedMs = 0
  readonly #opened: Replica[] = []

  static run(body: (site: Site) => Promise<void>): Promise<void> {
    return withFolder(async (folder) => {
      const site = new Site(folder, await freePorts(4))
      try {
        await body(site)
      } finally {
        await site.closeAll()
      }
    })
  }

  private constructor(folder: string, ports: readonly number[]) {
    this.folder = folder
    this.addresses = ports.map((port) => `127.0.0.1:${port}`)
  }

  async closeAll(): Promise<void> {
    await Promise.all(this.#opened.map((replica) => replica.close()))
  }

  path(name: string): string {
    return join(this.folder, name)
  }

  /** The options of the initial member `id` of a cluster of `count`; a higher id joins. */
  options(machine: StateMachine, id = 0, count = 1): ReplicaOptions {
    const log = ({ error }: { error?: string }, message: string) => void this.problems.push(`${message}: ${error}`)
    return {
      ...(id < count ? { id, peers: this.addresses.slice(0, count) } : { join: this.addresses[id] as string }),
      data: this.path(`${id}`),
      machine,
      requestTimeoutMs: 60_000,
      logger: { info() {}, warn: log, error: log },
    }
  }

  async open(options: ReplicaOptions): Promise<Replica> {
    const replica = await Replica.open(options)
    this.#opened.push(replica)
    return replica
  }

  /** Opens the only member of a cluster, and waits until it is ready. */
  async single(machine: StateMachine, more: Partial<ReplicaOptions> = {}): Promise<Replica> {
    const options = { ...this.options(machine), ...more }
    const system = platformOf(options)
    const platform = {
      [PLATFORM]: { ...system, clock: { ...system.clock, now: () => system.clock.now() + this.skippedMs } },
    }
    const replica = await this.open({ ...options, ...platform })
    // A new replica first listens for an existing cluster.
    if (replica.id === null) this.skippedMs += LISTEN_MS
    await replica.ready()
    return replica
  }

  /** Writes a backup, which takes a checkpoint, and returns its path. */
  async backUp(replica: Replica): Promise<string> {
    const backup = await replica.backup()
    writeFileSync(this.path('backup'), Buffer.concat([...backup.pieces]))
    backup.close()
    return this.path('backup')
  }
}

export async function proposeAll(replica: Replica, texts: readonly string[]): Promise<void> {
  for (const text of texts) await replica.propose(Buffer.from(text))
}

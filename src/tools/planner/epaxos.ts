import type { Engine } from '../../core/engine/engine.ts'
import { Core } from '../../core/protocol/core.ts'
import type { Effects } from '../../core/protocol/effects.ts'
import { initialMembership, type Membership } from '../../core/protocol/membership.ts'
import { type Batch, CommandKind, type Message } from '../../core/protocol/messages.ts'
import { DEFAULT_TIMING, type Timing } from '../../core/protocol/timing.ts'
import type { Protocol, World, Write } from './world.ts'

/** A replica has a turn at least this often, as in `epaxos replica`. */
const TURN_MS = 10

const NO_BYTES = new Uint8Array(0)

export interface EpaxosOptions {
  /** The replica at this site never runs. */
  readonly down?: number | null
  readonly timing?: Timing
  /** See `CoreOptions.isThrifty`. */
  readonly isThrifty?: (isFrequent: boolean) => boolean
}

/** The shipped cores and engines, connected to the simulated links, disks and clock. */
export class Epaxos implements Protocol {
  readonly #replicas: readonly Replica[]

  /** Takes one engine per site, and resets it. */
  constructor(world: World, engines: readonly Engine[], options: EpaxosOptions = {}) {
    const { down = null } = options
    const members = initialMembership(engines.map((_, site) => `site-${site}:7100`))
    const send = (from: number, to: number, message: Message) => {
      if (to !== down) world.send(from, to, () => this.#replicas[to]?.receive(from, message))
    }
    this.#replicas = engines.map((engine, site) => new Replica({ ...options, world, members, site, engine, send }))
    for (const [site, replica] of this.#replicas.entries()) {
      if (site !== down) replica.start(engines.flatMap((_, peer) => (peer === site || peer === down ? [] : [peer])))
    }
  }

  write(site: number, write: Write): void {
    this.#replicas[site]?.write(write)
  }
}

interface ReplicaOptions extends Pick<EpaxosOptions, 'timing' | 'isThrifty'> {
  readonly world: World
  readonly members: Membership
  readonly site: number
  readonly engine: Engine
  readonly send: (from: number, to: number, message: Message) => void
}

class Replica {
  readonly #options: ReplicaOptions
  readonly #core: Core
  /** Pending writes by slot. */
  readonly #writes = new Map<number, Write>()
  /** The records of each journal value, by its number. */
  readonly #journal = new Map<number, Effects['records']>()
  /** The time of the last turn that was scheduled for a brief wait. */
  #briefMs = 0

  constructor(options: ReplicaOptions) {
    const { world, members, site, engine, timing = DEFAULT_TIMING, isThrifty } = options
    this.#options = options
    engine.restart(members.members.map(() => 0))
    this.#core = new Core({
      id: site,
      members,
      engine,
      timing,
      isThrifty,
      random: world.random,
      start: 1 + site,
      // With a journal, a fast commit without a wide quorum waits for its commit record (protocol.md §9).
      readBatch: world.flushMs === 0 ? null : (number, index) => this.#readBatch(number, index),
    })
  }

  #readBatch(number: number, index: number): Batch | null {
    const record = this.#journal.get(number)?.[index]
    return record !== undefined && 'batch' in record ? record.batch : null
  }

  start(peers: readonly number[]): void {
    this.#core.markBootstrapped()
    this.#core.start(0, this.#options.world.nowMs)
    for (const peer of peers) this.#core.linkUp(peer)
    this.#tick()
  }

  write(write: Write): void {
    // It writes one key, named by the two halves of its hash.
    const footprint = Uint32Array.of(1, Math.imul(write.key, 0x9e3779b1), write.key)
    this.#core.tick(this.#options.world.nowMs)
    const { slot } = this.#core.propose({ footprint, commands: NO_BYTES })
    this.#writes.set(slot, write)
    this.#turn()
  }

  receive(from: number, message: Message): void {
    this.#core.tick(this.#options.world.nowMs)
    this.#core.receive(from, message)
    this.#turn()
  }

  #tick(): void {
    this.#core.tick(this.#options.world.nowMs)
    this.#turn()
    this.#options.world.after(TURN_MS, () => this.#tick())
  }

  #turn(): void {
    while (this.#handle(this.#core.take()));
    const { world } = this.#options
    const { briefMs } = this.#core
    // The wait for a wide quorum ends before the next regular turn. Without a journal there is no such wait.
    if (world.flushMs === 0 || briefMs <= world.nowMs || briefMs === this.#briefMs) return
    this.#briefMs = briefMs
    world.after(briefMs - world.nowMs, () => {
      this.#core.tick(Math.max(world.nowMs, briefMs))
      this.#turn()
    })
  }

  /** Handles the effects of the core, as a node's driver does. Returns whether there may be more. */
  #handle({ records, number, messages, commits, rejected }: Effects): boolean {
    const { site, send } = this.#options
    if (records.length > 0) this.#append(records, number)
    for (const { to, message } of messages) send(site, to, message)
    for (const { slot } of rejected) this.#proposeAgain(slot)
    for (const { row, slot, command, deps } of commits) {
      this.#options.engine.commit(row, slot, command === CommandKind.noop ? null : deps)
      if (row === site && command !== CommandKind.noop) this.#writes.get(slot)?.committed()
    }
    return records.length + commits.length + rejected.length + this.#execute() > 0
  }

  #append(records: Effects['records'], number: number): void {
    const { world, site } = this.#options
    if (world.flushMs === 0) return this.#core.durable(number)
    this.#journal.set(number, records)
    world.flush(site, () => {
      this.#core.tick(world.nowMs)
      this.#core.durable(number)
      this.#turn()
    })
  }

  #execute(): number {
    const { site, engine } = this.#options
    if (engine.pending === 0) return 0
    const order = engine.execute().slice()
    for (let i = 0; i < order.length;) {
      const end = i + 2 * (order[i] as number)
      for (i++; i < end; i += 2) {
        const [row, slot] = [order[i] as number, order[i + 1] as number]
        this.#core.markExecuted(row, slot)
        if (row !== site) continue
        const write = this.#writes.get(slot)
        this.#writes.delete(slot)
        write?.executed()
      }
    }
    return order.length
  }

  /** The batch became a no-op. */
  #proposeAgain(slot: number): void {
    const write = this.#writes.get(slot)
    this.#writes.delete(slot)
    if (write !== undefined) this.write(write)
  }
}

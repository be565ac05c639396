import type { Protocol, World, Write } from './world.ts'

/**
 * Multi-Paxos, for comparison: the replica that clients write to is a stable leader, and needs a majority. Links are
 * FIFO, so committed writes execute immediately.
 */
export function multiPaxos(world: World): Protocol {
  const write = (leader: number, write: Write) => {
    let votes = 0
    const vote = () => {
      if (++votes !== Math.floor(world.sites / 2) + 1) return
      write.committed()
      write.executed()
    }
    for (let site = 0; site < world.sites; site++) {
      world.send(leader, site, () => world.flush(site, () => world.send(site, leader, vote)))
    }
  }
  return { write }
}

/**
 * Mencius, for comparison: leadership of the log's slots rotates among the sites. A replica that receives a proposal
 * skips its own earlier unused slots, and broadcasts that. A write is committed when a majority has it and all sites
 * have announced the contents of earlier slots; it is acknowledged when those are committed too.
 */
export function mencius(world: World): Protocol {
  const toAll: ToAll = (from, act) => {
    for (const [site, replica] of replicas.entries()) world.send(from, site, () => act(replica))
  }
  const replicas = Array.from({ length: world.sites }, (_, site) => new Replica(world, site, toAll))
  return { write: (site, write) => replicas[site]?.propose(write) }
}

type ToAll = (from: number, act: (replica: Replica) => void) => void

class Replica {
  readonly #world: World
  readonly #site: number
  readonly #toAll: ToAll
  /** The first own slot that is neither used nor skipped. */
  #next: number
  /** By site: its slots below this are used or skipped. */
  readonly #announced: number[]
  /** Used slots that have not executed here, and whether a majority has them. */
  readonly #used = new Map<number, boolean>()
  /** Own writes that are not acknowledged yet, by slot. */
  readonly #writes = new Map<number, { readonly write: Write; votes: number; isDecided: boolean }>()
  #executed = -1

  constructor(world: World, site: number, toAll: ToAll) {
    this.#world = world
    this.#site = site
    this.#toAll = toAll
    this.#next = site
    this.#announced = Array.from({ length: world.sites }, () => 0)
  }

  propose(write: Write): void {
    const slot = this.#next
    this.#next += this.#world.sites
    this.#writes.set(slot, { write, votes: 0, isDecided: false })
    this.#toAll(this.#site, (replica) => replica.#accept(this.#site, slot))
  }

  #accept(from: number, slot: number): void {
    const { sites } = this.#world
    this.#used.set(slot, false)
    this.#announced[from] = slot + 1
    while (this.#next < slot) this.#next += sites
    const next = this.#next
    const announce = () => this.#toAll(this.#site, (replica) => replica.#onAccepted(this.#site, next, slot))
    this.#world.flush(this.#site, announce)
  }

  /** Handles a site's acceptance of the slot; it has used or skipped its own slots before `next`. */
  #onAccepted(site: number, next: number, slot: number): void {
    this.#announced[site] = Math.max(this.#announced[site] as number, next)
    const own = this.#writes.get(slot)
    if (own !== undefined && ++own.votes === Math.floor(this.#world.sites / 2) + 1) {
      this.#toAll(this.#site, (replica) => replica.#chosen(slot))
    }
    this.#advance()
  }

  #chosen(slot: number): void {
    this.#used.set(slot, true)
    this.#advance()
  }

  #advance(): void {
    const known = Math.min(...this.#announced)
    for (const [slot, own] of this.#writes) {
      if (own.isDecided || slot > known || this.#used.get(slot) !== true) continue
      own.isDecided = true
      own.write.committed()
    }
    for (let slot = this.#executed + 1; this.#isDone(slot); slot++) {
      this.#executed = slot
      this.#used.delete(slot)
      this.#writes.get(slot)?.write.executed()
      this.#writes.delete(slot)
    }
  }

  #isDone(slot: number): boolean {
    return this.#used.get(slot) ?? (this.#announced[slot % this.#world.sites] as number) > slot
  }
}

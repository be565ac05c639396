import type { Random } from '../../../support/random.ts'
import type { SimulatedProcess } from '../cluster/process.ts'
import type { World } from '../cluster/world.ts'

/** The events that one end of a connection receives. */
export interface Receiver {
  data(bytes: Uint8Array): void
  /** The other end has closed its side; everything that it sent has arrived. */
  end(): void
  /** The connection is broken; data that was in flight is lost. */
  reset(): void
}

/** One end of a connection. */
export interface End {
  /** Sends a copy of the bytes. */
  send(bytes: Uint8Array): void
  /** Closes this side after everything that was sent. */
  close(): void
}

/** What a connection needs of a simulation. */
type WiredWorld = Pick<World, 'time' | 'healed'> & { readonly options: Pick<World['options'], 'applications'> }

const MIN_DELAY_MS = 0.05

/** The probability that an end is not notified that its connection broke, as after a power loss at the other end. */
const SILENT = 0.25

/** One direction of a connection: it delivers in order, after a delay. */
class Direction implements End {
  receiver: Receiver | null = null
  readonly #world: WiredWorld
  readonly #random: Random
  readonly #process: SimulatedProcess
  #lastMs = 0
  #isClosed = false
  #isBroken = false

  /** @param process the receiving one */
  constructor(world: WiredWorld, random: Random, process: SimulatedProcess) {
    this.#world = world
    this.#random = random
    this.#process = process
  }

  send(bytes: Uint8Array): void {
    if (this.#isClosed) return
    const copy = Uint8Array.from(bytes)
    this.#deliver(() => this.#isBroken || this.receiver?.data(copy))
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#deliver(() => this.#isBroken || this.receiver?.end())
  }

  break(): void {
    if (this.#isBroken) return
    this.#isBroken = true
    if (!this.#random.chance(SILENT)) this.#deliver(() => this.receiver?.reset())
  }

  #deliver(action: () => void): void {
    const { time, options } = this.#world
    const delayMs = MIN_DELAY_MS + this.#random.next() * (options.applications?.delayMs ?? 0)
    // The margin keeps the order where sums of times are rounded.
    this.#lastMs = Math.max(this.#lastMs + 1e-6, time.now + delayMs)
    time.after(this.#lastMs - time.now, () => this.#process.run(action))
  }
}

/** A TCP connection between a client and a replica. While there are faults, it breaks at a random time. */
export class Wire {
  readonly #toServer: Direction
  readonly #toClient: Direction

  constructor(world: WiredWorld, random: Random, client: SimulatedProcess, server: SimulatedProcess) {
    this.#toServer = new Direction(world, random, server)
    this.#toClient = new Direction(world, random, client)
    const meanMs = world.options.applications?.breakMs ?? 0
    if (meanMs === 0) return
    world.time.after(2 * meanMs * random.next(), () => world.healed || this.break())
  }

  /** Attaches the client. */
  client(receiver: Receiver): End {
    this.#toClient.receiver = receiver
    return this.#toServer
  }

  /** Attaches the server. */
  server(receiver: Receiver): End {
    this.#toServer.receiver = receiver
    return this.#toClient
  }

  break(): void {
    this.#toServer.break()
    this.#toClient.break()
  }
}

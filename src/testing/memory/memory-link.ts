/** A link that goes silent without an error is closed after this time. */
export const SILENCE_MS = 3000

/** A connection transmits for at most this long before the other one has its turn. */
const SLICE_MS = 10

/** How a frame travels: the options of the network that a link needs. */
export interface Traffic {
  readonly schedule: (delayMs: number, action: () => void) => unknown
  readonly fate: (from: number, to: number, frame: Uint8Array) => readonly number[]
  readonly bytesPerMs: (from: number, to: number) => number
  readonly ordered: boolean
}

/** The two transports that a link joins, as far as the link calls them. */
export interface LinkEnds {
  /** Called on the accepting side. The sender still owns the frame. */
  arrived(link: MemoryLink, frame: Uint8Array): void
  /** Called on the accepting side for a piece of a frame. */
  receiving(link: MemoryLink): void
  /** Called once on the dialling side, after the link broke. */
  lost(link: MemoryLink): void
}

interface Arrival {
  readonly frame: Uint8Array
  readonly delayMs: number
  due: boolean
}

/** A frame that waits until the link has transmitted those before it. */
interface Departure {
  /** The bytes that have yet to be transmitted. */
  bytes: number
  readonly arrivals: readonly Arrival[]
}

/** The frames in flight on one connection of a link. */
class Connection {
  readonly onTheirWay = new Set<Arrival>()
  /** The send queue. */
  readonly departures: Departure[] = []
  /** Bytes that have not arrived. */
  bufferedBytes = 0
}

/** One direction between two replicas, from the dial to its end, with two connections. */
export class MemoryLink {
  readonly from: number
  readonly to: number
  readonly #traffic: Traffic
  readonly #dialler: LinkEnds
  readonly #isSilent: () => boolean
  readonly main = new Connection()
  readonly bulk = new Connection()
  #isTransmitting = false
  /** How many more bytes the main connection has transmitted than the bulk one, while both had a queue. */
  #leadBytes = 0
  #acceptor: LinkEnds | null = null
  #broken = false

  constructor(from: number, to: number, traffic: Traffic, dialler: LinkEnds, isSilent: () => boolean) {
    this.from = from
    this.to = to
    this.#traffic = traffic
    this.#dialler = dialler
    this.#isSilent = isSilent
  }

  get broken(): boolean {
    return this.#broken
  }

  accept(acceptor: LinkEnds): void {
    this.#acceptor = acceptor
  }

  send(connection: Connection, frame: Uint8Array): void {
    const arrivals = this.#traffic.fate(this.from, this.to, frame).map((delayMs) => ({ frame, delayMs, due: false }))
    for (const arrival of arrivals) connection.onTheirWay.add(arrival)
    connection.bufferedBytes += arrivals.length * frame.byteLength
    connection.departures.push({ bytes: frame.byteLength, arrivals })
    if (!this.#isTransmitting) this.#transmit()
  }

  /** The connections share the bandwidth equally. After a frame is transmitted, each copy travels for its delay. */
  #transmit(): void {
    const { main, bulk } = this
    while (main.departures.length + bulk.departures.length > 0) {
      if (main.departures.length === 0 || bulk.departures.length === 0) this.#leadBytes = 0
      const connection = main.departures.length > 0 && this.#leadBytes <= 0 ? main : bulk
      const bytesPerMs = this.#traffic.bytesPerMs(this.from, this.to)
      const bytes = Math.min((connection.departures[0] as Departure).bytes, SLICE_MS * bytesPerMs)
      this.#leadBytes += connection === main ? bytes : -bytes
      this.#isTransmitting = bytes / bytesPerMs > 0
      if (this.#isTransmitting) {
        this.#traffic.schedule(bytes / bytesPerMs, () => this.#transmitted(connection, bytes))
        return
      }
      this.#depart(connection, bytes)
    }
  }

  #transmitted(connection: Connection, bytes: number): void {
    if (this.#broken) return
    this.#isTransmitting = false
    this.#depart(connection, bytes)
    this.#transmit()
  }

  #depart({ departures }: Connection, bytes: number): void {
    const departure = departures[0] as Departure
    departure.bytes -= bytes
    const isWhole = departure.bytes <= 0
    if (isWhole) departures.shift()
    for (const arrival of departure.arrivals) {
      this.#traffic.schedule(arrival.delayMs, () => {
        arrival.due ||= isWhole
        if (isWhole) this.release()
        else if (!this.#broken && !this.#isSilent()) this.#acceptor?.receiving(this)
      })
    }
  }

  /** Delivers what is due, unless the link is silent; in the order of each connection if the network keeps it. */
  release(): void {
    if (this.#isSilent()) return
    this.#deliver(this.main)
    this.#deliver(this.bulk)
  }

  #deliver(connection: Connection): void {
    for (const arrival of connection.onTheirWay) {
      if (!arrival.due && this.#traffic.ordered) return
      if (!arrival.due) continue
      connection.onTheirWay.delete(arrival)
      connection.bufferedBytes -= arrival.frame.byteLength
      this.#acceptor?.arrived(this, arrival.frame)
    }
  }

  /** Loses what is in flight; the dialling side notices afterwards. */
  break(): void {
    if (this.#broken) return
    this.#broken = true
    for (const connection of [this.main, this.bulk]) {
      connection.onTheirWay.clear()
      connection.departures.length = 0
      connection.bufferedBytes = 0
    }
    this.#traffic.schedule(0, () => this.#dialler.lost(this))
  }
}

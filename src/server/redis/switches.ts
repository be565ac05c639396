import type { Port } from './call.ts'
import { SWITCHED } from './channels.ts'
import { partsOf } from './commands/sentinel.ts'
import type { Session } from './session.ts'

/**
 * Tells clients that listen here, as to a Sentinel, when their replica is away or takes no writes while others do: then
 * they look for another one.
 */
export class Switches {
  readonly #port: Port
  /** The ids of the replicas that took writes at the last look; null while nobody listens. */
  #up: ReadonlySet<number> | null = null

  constructor(port: Port) {
    this.#port = port
  }

  /** After each turn of the replica, in which links come and go, and after whatever clients have sent. */
  look(): void {
    const { channels, replica } = this.#port
    if (!channels.listensToSwitches) {
      this.#up = null
      return
    }
    // What it does not know at present, it looks for later: while the members change, nobody is ready for a moment.
    if (replica.notReady !== null) return
    const { others, master } = this.#port
    const masters = new Set(replica.forWrites.filter((id) => id === replica.id || others.includes(id)))
    for (const id of this.#up ?? []) if (!masters.has(id) && master !== null) this.#tell(id, master)
    this.#up = masters
  }

  /** @param from the id of the replica that clients should leave; `to` is that of another one */
  #tell(from: number, to: number): void {
    const { masterNames, channels } = this.#port
    for (const name of masterNames) {
      const message = (session: Session) => {
        const words = [from, to].flatMap((id) => partsOf(this.#port.addressOf(id, session)))
        return Buffer.from([name, ...words].join(' '))
      }
      channels.publish('channels', Buffer.from(SWITCHED), message, null)
    }
  }
}

import type { Runtime, Timer } from '../../../consensus/base/runtime.ts'
import type { Requests } from '../../../consensus/node/base/requests.ts'
import type { Channels } from './channels.ts'
import type { Notices } from './notices.ts'

/** A member that is silent for this long is gone, or has dropped the messages that it could not send. */
const GONE_MS = 30_000

/** A member without a link to this one is asked for a sign of life at this interval. */
const CHECK_MS = 2000

interface SilentMembersPort {
  readonly replica: Pick<Requests, 'members' | 'notices'>
  readonly runtime: Runtime
  readonly channels: Pick<Channels, 'isEmpty'>
  /** The ids of the other members that have a Redis port. */
  readonly others: readonly number[]
}

/**
 * Finds the members that may have failed with acknowledged messages. Their restart or removal would reveal that too,
 * but may never come. It runs only while this replica has subscribers.
 */
export class SilentMembers {
  readonly #port: SilentMembersPort
  readonly #notices: Pick<Notices, 'askForAddresses'>
  readonly #lost: (id: number) => void
  /** For how long each member has been down without a notice, in ms. */
  readonly #silentMs = new Map<number, number>()
  #timer: Timer | null = null

  /** @param lost called once for each silence */
  constructor(port: SilentMembersPort, notices: Pick<Notices, 'askForAddresses'>, lost: (id: number) => void) {
    this.#port = port
    this.#notices = notices
    this.#lost = lost
  }

  /** Call this when a client subscribes. */
  start(): void {
    if (this.#timer !== null) return
    const { replica, runtime } = this.#port
    for (const { id, up } of replica.members().members) if (up) this.heard(id)
    this.#timer = runtime.after(CHECK_MS, () => this.#check()).unref()
  }

  /** Call this for each notice of a member. */
  heard(from: number): void {
    this.#silentMs.delete(from)
  }

  close(): void {
    this.#timer?.cancel()
  }

  #check(): void {
    const { replica, channels, others } = this.#port
    this.#timer = null
    if (channels.isEmpty) return
    this.start()
    let asks = false
    for (const { id, up } of replica.members().members) {
      const silentMs = this.#silentMs.get(id) ?? 0
      if (up || !others.includes(id) || replica.notices.hasLast(id)) this.#silentMs.delete(id)
      else if (silentMs <= GONE_MS) {
        this.#silentMs.set(id, silentMs + CHECK_MS)
        if (silentMs === GONE_MS) this.#lost(id)
        else asks = true
      }
    }
    // A third member relays the request and the response around a cut link.
    if (asks) this.#notices.askForAddresses()
  }
}

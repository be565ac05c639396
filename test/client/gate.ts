import { type ConnectOptions, connectOn } from '../../src/client/connect.ts'
import type { Platform } from '../../src/client/connection/platform.ts'
import { socketTo } from '../../src/client/in-process.ts'
import type { Client } from '../../src/client/index.ts'
import { ClientMessageType, decodeFromClient, encodeNotDone } from '../../src/consensus/codec/client.ts'
import { EpaxosError } from '../../src/core/base/errors.ts'
import { IN_PROCESS, type InProcessEnd } from '../../src/store/base/in-process.ts'
import type { TestCluster } from '../../src/testing/index.ts'
import { Random } from '../support/random.ts'

/** The one-way delay of a frame. */
export const HOP_MS = 1

/** `unauthorized` and `foreign_cluster` refuse each handshake, `forbidden` and `busy` each request. */
export type GateState = 'open' | 'unreachable' | 'unauthorized' | 'foreign_cluster' | 'forbidden' | 'busy'

/**
 * The network between remote clients and a test cluster. It also refuses clients in the replicas' place, because real
 * replicas check credentials on other threads, which virtual time does not wait for.
 */
export class Gate {
  /** The size of all frames so far, in both directions. */
  bytes = 0
  readonly #cluster: TestCluster
  readonly #platform: Platform
  readonly #cuts = new Set<() => void>()
  #state: GateState = 'open'

  /** The clients use the timers of replica 1, which must not crash. */
  constructor(cluster: TestCluster) {
    const random = new Random(1)
    this.#cluster = cluster
    this.#platform = {
      ...cluster.replica(1)[IN_PROCESS]().runtime,
      randomBytes: (count) => Uint8Array.from({ length: count }, () => random.below(256)),
      openSocket: async (url) => this.#open(url),
    }
  }

  /** Connects a client that prefers replica 0. */
  connect<Machine>(options: ConnectOptions = {}): Promise<Client<Machine>> {
    const urls = this.#cluster.replicas.map((_, id) => `ws://replica:${id + 1}`)
    return connectOn(this.#platform, urls, { learn: false, ...options })
  }

  /** Every state but `open` and `busy` breaks the connections, as a replica does when a user changes. */
  set(state: GateState): void {
    this.#state = state
    if (state !== 'open' && state !== 'busy') for (const cut of this.#cuts) cut()
  }

  #open(url: string) {
    const port = this.#cluster.replica(Number(new URL(url).port) - 1)[IN_PROCESS]()
    if (this.#state === 'unreachable' || port.closing.aborted) throw new EpaxosError('unreachable', `${url} is down`)
    const open = (client: InProcessEnd): InProcessEnd => {
      const cut = () => {
        if (this.#cuts.delete(cut)) for (const end of [client, server]) this.#platform.soon(() => end.closed())
      }
      const delayed = (deliver: (frame: Uint8Array) => void): InProcessEnd => ({
        message: (frame) => {
          this.bytes += frame.length
          this.#platform.after(HOP_MS, () => this.#cuts.has(cut) && deliver(frame))
        },
        closed: () => void this.#platform.after(HOP_MS, cut),
      })
      const toClient = delayed((frame) => client.message(frame))
      const server = port.open(toClient)
      this.#cuts.add(cut)
      return delayed((frame) => this.#refuses(frame, toClient) || server.message(frame))
    }
    return socketTo({ runtime: port.runtime, closing: port.closing, open })
  }

  #refuses(frame: Uint8Array, client: InProcessEnd): boolean {
    const state = this.#state
    if (state === 'open') return false
    const refusesRequests = state === 'forbidden' || state === 'busy'
    let isRefused = false
    decodeFromClient(frame, (message) => {
      const isRequest = message.type === ClientMessageType.request
      if (isRequest !== refusesRequests) return
      isRefused = true
      client.message(encodeNotDone(isRequest ? message.id : 0, 'refused', state, 'refused by the test'))
    })
    return isRefused
  }
}

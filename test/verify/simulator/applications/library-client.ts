import type { Client } from '../../../../src/client/client.ts'
import { connectOn } from '../../../../src/client/connect.ts'
import type { Platform } from '../../../../src/client/connection/platform.ts'
import type { Socket } from '../../../../src/client/connection/socket.ts'
import {
  ClientMessageType,
  decodeFromClient,
  decodeFromServer,
  ResponseOutcome,
} from '../../../../src/consensus/codec/client.ts'
import { ResultReader, Status } from '../../../../src/consensus/execution/results.ts'
import { EpaxosError, ErrorCode } from '../../../../src/core/base/errors.ts'
import { urlOf } from '../../../support/clusters/members.ts'
import type { JsonStore } from '../workloads/workload-json.ts'
import type { Host } from './host.ts'
import { runtimeOf } from './runtime.ts'
import { openSocket } from './socket.ts'
import { streamCounter } from './stream-events.ts'

/** The shipped client library on a simulated host, with a tap on its sockets. */
export class LibraryClient {
  readonly host: Host
  /** The client; it is set by {@link connect}. */
  db!: Client<JsonStore>
  readonly hasSession: boolean
  readonly requestTimeoutMs: number
  /** How often a request of this client was lost with its connection, or had an unknown outcome. */
  lostResponses = 0

  private constructor(host: Host, hasSession: boolean) {
    this.host = host
    this.hasSession = hasSession
    this.requestTimeoutMs = Math.ceil(4 * host.world.options.requestTimeoutMs)
  }

  /** Resolves with null if no member accepts the client now. With `only`, the client uses no other URL. */
  static async connect(host: Host, session: boolean, only?: string): Promise<LibraryClient | null> {
    const { world, random, process } = host
    const client = new LibraryClient(host, session)
    const platform: Platform = {
      ...runtimeOf(process, random),
      randomBytes: (count) => Uint8Array.from({ length: count }, () => random.below(256)),
      openSocket: async (url) => client.#open(url),
    }
    const urls = world.members.map(({ address }) => urlOf(address))
    urls.push(...urls.splice(0, random.below(urls.length)))
    try {
      client.db = await connectOn(platform, only ?? urls, {
        learn: only === undefined,
        session,
        requestTimeoutMs: client.requestTimeoutMs,
      })
      return client
    } catch (error) {
      if (error instanceof EpaxosError && error.code !== ErrorCode.configuration) return null
      throw error
    }
  }

  #open(url: string): Socket {
    const { world } = this.host
    const outstanding = new Set<number>()
    return openSocket(this.host, url, {
      sent: (bytes) =>
        decodeFromClient(bytes, (message) => {
          if (message.type === ClientMessageType.request && message.consistency === 'log') outstanding.add(message.id)
        }),
      received: (bytes) => this.#tap(bytes, outstanding),
      closed: () => {
        this.lostResponses += outstanding.size
        if (outstanding.size > 0) world.counters.add('library connections lost with requests in flight')
        if (outstanding.size > 1 && this.hasSession) world.counters.add(streamCounter('library', 'failover'))
      },
    })
  }

  /** Looks at the responses to requests that go through the log. */
  #tap(frame: Uint8Array, outstanding: Set<number>): void {
    const { world, name } = this.host
    decodeFromServer(frame, (message) => {
      if (message.type !== ClientMessageType.response || !outstanding.delete(message.id)) return
      const { outcome, code, results } = message
      world.happened('response', name, message.id, code)
      if (outcome === ResponseOutcome.done) {
        const reader = new ResultReader(results)
        while (reader.next()) {
          if (reader.status === Status.kept) world.counters.add('library results replayed from a session')
        }
      } else if (outcome === ResponseOutcome.refused) world.counters.add(`library requests refused: ${code}`)
      else this.lostResponses++
    })
  }
}

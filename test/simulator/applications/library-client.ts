import type { Client } from '../../../src/client/client.ts'
import { connectOn } from '../../../src/client/connect.ts'
import type { Platform } from '../../../src/client/platform.ts'
import type { Socket } from '../../../src/client/socket.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../../src/consensus/base/errors.ts'
import {
  ClientMessageType,
  decodeFromClient,
  decodeFromServer,
  ResponseOutcome,
} from '../../../src/consensus/codec/client.ts'
import { ResultReader, Status } from '../../../src/consensus/execution/results.ts'
import { Violation } from '../checks/violation.ts'
import type { JsonStore } from '../workloads/workload-json.ts'
import type { Host } from './host.ts'
import { runtimeOf } from './runtime.ts'
import { urlOf } from './servers.ts'

/** The codes with which a valid call may fail. */
const EXPECTED: readonly ErrorCode[] = [
  ErrorCode.timeout,
  ErrorCode.notReady,
  ErrorCode.clock,
  ErrorCode.busy,
  ErrorCode.diskFull,
  ErrorCode.readOnly,
  ErrorCode.closed,
  ErrorCode.sessionExpired,
  ErrorCode.resultGone,
  ErrorCode.held,
]

/** The codes with which it may also fail in a run with small limits. */
const OVER_LIMIT: readonly ErrorCode[] = [ErrorCode.tooLarge, ErrorCode.memoryFull]

/** The statuses after which later writes still keep their order. */
const ORDERLY: readonly Status[] = [Status.applied, Status.exceeded, Status.deferred]

/** No write may overtake one that was refused with these codes. */
const KEEP_ORDER: readonly string[] = [ErrorCode.notReady, ErrorCode.clock, ErrorCode.diskFull, ErrorCode.closed]

/** The shipped client library on a simulated host, with a tap on its sockets. */
export class LibraryClient {
  readonly host: Host
  /** The client; it is set by {@link connect}. */
  db!: Client<JsonStore>
  /**
   * How often a request of this client was lost, had an unknown outcome, or was refused for a reason after which the
   * order of writes is not promised.
   */
  disturbances = 0

  private constructor(host: Host) {
    this.host = host
  }

  /** Resolves with null if no member accepts the client now. */
  static async connect(host: Host, session: boolean): Promise<LibraryClient | null> {
    const { world, random, process } = host
    const client = new LibraryClient(host)
    const platform: Platform = {
      ...runtimeOf(process, random),
      randomBytes: (count) => Uint8Array.from({ length: count }, () => random.below(256)),
      openSocket: async (url) => client.#open(url),
    }
    const urls = world.members.map(({ address }) => urlOf(address))
    urls.push(...urls.splice(0, random.below(urls.length)))
    try {
      client.db = await connectOn(platform, urls, {
        session,
        requestTimeoutMs: Math.ceil(4 * world.options.requestTimeoutMs),
      })
      return client
    } catch (error) {
      if (error instanceof EpaxosError && error.code !== ErrorCode.configuration) return null
      throw error
    }
  }

  /** Resolves with the result of a call, or with its error if that is one that faults cause. */
  async attempt<Result>(what: string, call: Promise<Result>): Promise<Result | CommandError> {
    const { world, name } = this.host
    world.happened('calls', name, what)
    try {
      const result = await call
      world.happened('returns', name, what, typeof result === 'number' ? result : '')
      world.counters.add('library calls done')
      return result
    } catch (error) {
      const expected = world.options.limits === undefined ? EXPECTED : [...EXPECTED, ...OVER_LIMIT]
      if (!(error instanceof CommandError && expected.includes(error.code))) {
        throw new Violation('Replies', `${what} of ${name} fails: ${(error as Error).stack}`)
      }
      world.happened('fails', name, what, error.code, error.outcome)
      world.counters.add(`library calls ${error.outcome}`)
      return error
    }
  }

  #open(url: string): Socket {
    const { world, process, name } = this.host
    const replica = world.replicas.findLast(({ address, up }) => up && urlOf(address) === url)
    const dialled = this.host.dial(replica)
    world.happened('connects', name, url)
    const outstanding = new Set<number>()
    let isOpen = true
    const close = () => {
      if (!isOpen) return
      isOpen = false
      if (outstanding.size > 0) this.#disturb('library connections lost with requests in flight')
      end?.close()
      process.soon(() => socket.onclose?.())
    }
    const data = (bytes: Uint8Array) => {
      if (!isOpen) return
      this.#tap(bytes, outstanding)
      socket.onmessage?.({ data: bytes })
    }
    const end = dialled?.wire.client({ data, end: close, reset: close })
    const socket: Socket = {
      binaryType: 'nodebuffer',
      bufferedAmount: 0,
      send(bytes) {
        decodeFromClient(bytes, (message) => {
          if (message.type === ClientMessageType.request && message.consistency === 'log') outstanding.add(message.id)
        })
        end?.send(bytes)
      },
      close,
      onmessage: null,
      onopen: null,
      onclose: null,
      onerror: null,
    }
    if (dialled === null) close()
    else dialled.servers.acceptLibrary(dialled.wire)
    return socket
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
          else if (!ORDERLY.includes(reader.status)) this.#disturb('library requests rejected by their session')
        }
      } else if (outcome === ResponseOutcome.refused && KEEP_ORDER.includes(code)) {
        world.counters.add(`library requests refused: ${code}`)
      } else this.#disturb(`library requests not done: ${code}`)
    })
  }

  #disturb(why: string): void {
    this.disturbances++
    this.host.world.counters.add(why)
  }
}

import { microtask, type Runtime } from '../../consensus/base/runtime.ts'
import type { RequestCheck } from '../../consensus/execution/machine.ts'
import { SILENT } from '../../consensus/node/base/logger.ts'
import type { Requests } from '../../consensus/node/base/requests.ts'
import { localEntry } from '../../consensus/node/local-calls.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { InProcessEnd, InProcessPort } from '../../store/base/in-process.ts'
import { type Authenticator, ClientWebSockets } from './client-websockets.ts'

/**
 * Serves the clients of `connect(replica)`. Frames are passed on in microtasks, so that a client never runs within a
 * turn of the replica, nor the replica within a call of a client.
 */
export class InProcessServer implements InProcessPort<never> {
  readonly runtime: Runtime
  readonly #replica: Requests
  readonly #entry: Authenticator['anonymous']
  /** Null until the first client connects, so that a replica without one has no work per turn. */
  #connections: ClientWebSockets | null = null
  readonly #closing = new AbortController()

  /** @param check refuses requests that the state machine does not accept from this process */
  constructor(replica: Requests, runtime: Runtime, check: RequestCheck | null) {
    this.runtime = runtime
    this.#replica = replica
    this.#entry = localEntry(replica, check)
  }

  get closing(): AbortSignal {
    return this.#closing.signal
  }

  open(client: InProcessEnd): InProcessEnd {
    this.#connections ??= this.#start()
    const close = () => microtask(() => client.closed())
    const events = this.#connections.opened({
      remoteAddress: '',
      bufferedBytes: 0,
      send: (frame) => microtask(() => client.message(frame as Uint8Array)),
      markAuthenticated: () => {},
      end: close,
      close,
    })
    return {
      message: (frame) =>
        microtask(() => {
          events.message(frame, true)
          events.received?.(0, 0)
        }),
      closed: () => microtask(() => events.closed('')),
    }
  }

  /** Tells the clients that the replica is closing. Requests in flight can still complete until `closed` settles. */
  close(closed: Promise<void>): void {
    if (this.closing.aborted) return
    this.#closing.abort()
    const hangUp = () => {
      this.#connections?.flush()
      this.#connections?.close()
    }
    closed.then(hangUp, hangUp)
  }

  #start(): ClientWebSockets {
    const connections = new ClientWebSockets(this.#replica, trusting(this.#entry), SILENT, this.runtime)
    this.#replica.events.turn.add(() => connections.flush())
    return connections
  }
}

/** Gives every client full access: code that holds the replica can propose any command anyway. */
function trusting(entry: Authenticator['anonymous']): Authenticator {
  const noUsers = () => {
    throw new EpaxosError(ErrorCode.unauthorized, 'a client in the process of its replica has no user')
  }
  return {
    isOpen: true,
    anonymous: entry,
    secrets: null,
    administrator: () => null,
    explained: (message) => message,
    computed: (result) => result,
    challenge: noUsers,
    prove: noUsers,
    onInvalidated: () => () => {},
  }
}

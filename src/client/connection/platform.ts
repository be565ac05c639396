import { type Runtime, systemRuntime } from '../../consensus/base/runtime.ts'
import { openSocket } from './socket.ts'

/** A timer with a longer delay fires immediately. */
export const MAX_TIMER_MS = 2 ** 31 - 1

/** All that the client library takes from its environment, so that tests can replace it. */
export interface Platform extends Runtime {
  readonly openSocket: typeof openSocket
  /** Returns random bytes that are unique across clients. */
  randomBytes(count: number): Uint8Array
}

/** The platform of Node, or of a browser. */
export const systemPlatform: Platform = {
  ...systemRuntime,
  openSocket,
  // Web pages without TLS have no `crypto.randomUUID`.
  randomBytes: (count) => crypto.getRandomValues(new Uint8Array(count)),
}

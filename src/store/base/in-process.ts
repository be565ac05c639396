import type { Runtime } from '../../consensus/base/runtime.ts'

/**
 * The key of the method with which a replica serves `connect(replica)`. It is a registered symbol, because a bundle may
 * contain its own copy of the client library.
 */
export const IN_PROCESS: unique symbol = Symbol.for('epaxos.inProcess')

/** A `Replica` of `epaxos`, as the client library sees it. The library does not import the class, which needs Node. */
export interface EmbeddedReplica<Machine = unknown> {
  ready(): Promise<void>
  [IN_PROCESS](): InProcessPort<Machine>
}

/** Serves the client protocol without a socket. */
export interface InProcessPort<Machine = unknown> {
  /** Never set: it carries the type of the replica's state machine to the client. */
  readonly machine?: Machine
  /** The replica's clocks and timers. */
  readonly runtime: Runtime
  /** Aborts when the replica begins to close, for whatever reason. */
  readonly closing: AbortSignal
  /** Opens a connection to `client`, and returns the replica's end. Neither end is called from within the other. */
  open(client: InProcessEnd): InProcessEnd
}

/** One end of a connection within a process. */
export interface InProcessEnd {
  /** Delivers a frame, which must not change afterwards. */
  message(bytes: Uint8Array): void
  closed(): void
}

import type { ErrorCode } from '../../core/base/errors.ts'

/**
 * The client protocol (schemas/client.fbs), for the server and for clients in Node and browsers. Messages share frames,
 * as between replicas: `frame(parts)`.
 */
export const ClientMessageType = { challenge: 1, hello: 2, welcome: 3, request: 4, response: 5 } as const
export type ClientMessageType = (typeof ClientMessageType)[keyof typeof ClientMessageType]

/** The outcome of a request: applied, certainly not applied, or possibly applied. */
export const ResponseOutcome = { done: 0, refused: 1, unknown: 2 } as const
export type ResponseOutcome = (typeof ResponseOutcome)[keyof typeof ResponseOutcome]

/** The server's first message. A client that names a user gets a second one, with `salt` and `iterations`. */
export interface Challenge {
  readonly type: typeof ClientMessageType.challenge
  readonly nonce: Uint8Array
  readonly needsSecret: boolean
  /** Empty in the first challenge. */
  readonly salt: Uint8Array
  readonly iterations: number
}

/**
 * The client's response to a challenge. `proof` is empty if no secret is required; `clusterId` is empty if the client
 * is not bound to a cluster yet. With a `user`, the first Hello carries a client nonce in `proof`.
 */
export interface Hello {
  readonly type: typeof ClientMessageType.hello
  readonly version: number
  readonly proof: Uint8Array
  readonly clusterId: string
  /** Empty for none. */
  readonly user: string
}

/**
 * Admits the client, and is sent again whenever the URLs change. `clientUrls` lists the current members by row; unknown
 * URLs are empty. `clusterId` is never empty. `leaving` means that the replica is no longer a member, so the client
 * must fail over.
 */
export interface Welcome {
  readonly type: typeof ClientMessageType.welcome
  readonly version: number
  readonly id: number
  readonly clientUrls: readonly string[]
  readonly clusterId: string
  readonly epoch: number
  readonly leaving: boolean
  /** Proves that the replica knows the user's credentials; empty without a user. */
  readonly proof: Uint8Array
  /** The state machine is not the key-value store. */
  readonly otherMachine: boolean
}

/**
 * How a group is served, in the order of the schema. `log` orders it through consensus and is the only choice for
 * writes. For read-only groups, `linearizable` is a quorum read, `stale` reads the local state, and `min` waits until
 * the replica has caught up with a token.
 */
export const CONSISTENCIES = ['log', 'linearizable', 'stale', 'min'] as const
export type Consistency = (typeof CONSISTENCIES)[number]

/** A replica that refuses a request with one of these codes has not applied it, and another replica may. */
export const RETRY_ELSEWHERE: readonly ErrorCode[] = ['not_ready', 'clock', 'disk_full', 'closed']

/**
 * `id` (below 2³²) matches the response to the request. `group` is opaque here; in a decoded message it is a view into
 * the frame. `min` is a read token, or empty.
 */
export interface Request {
  readonly type: typeof ClientMessageType.request
  readonly id: number
  readonly group: Uint8Array
  readonly consistency: Consistency
  readonly min: string
  /** Whether the response carries a token, which includes `min`. */
  readonly tokens: boolean
  /** Whether the group is part of the stream of its session (architecture.md, Streams). */
  readonly ordered: boolean
  /** The bound of a linearizable read or a watch, in ms, which excludes `min` and `ordered`; 0 for none. */
  readonly maxAgeMs: number
}

/**
 * `results` is opaque here; in a decoded message it is a view into the frame. `code` and `message` are empty if the
 * outcome is `done`. `token` is empty if there is none. `ageMs` is null if it is unknown or does not apply.
 */
export interface Response {
  readonly type: typeof ClientMessageType.response
  readonly id: number
  readonly outcome: ResponseOutcome
  readonly code: string
  readonly message: string
  readonly results: Uint8Array
  readonly token: string
  readonly ageMs: number | null
}

export type FromClient = Hello | Request
export type FromServer = Challenge | Welcome | Response

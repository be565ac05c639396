/** All intervals of the protocol, in ms. None of them affects safety. */
export interface Timing {
  /** The heartbeat interval while anything is open. */
  readonly heartbeatMs: number
  /** The heartbeat interval while the replica is idle. */
  readonly idleHeartbeatMs: number
  /** How long a record that nothing waits for is held back, so that it needs no sync of its own. */
  readonly lazyMs: number
  /** How long a fast commit waits for a wide quorum before it writes its record and waits for that instead. */
  readonly recordMs: number
  /** The interval between checks of the open instances. */
  readonly checkIntervalMs: number
  /** A peer that is silent for longer is suspected to be down, and the core no longer waits for it. */
  readonly suspectMs: number
  /** The delay before an uncommitted instance is retried while its coordinator is up. It doubles with each try. */
  readonly retryMs: number
  /** Like {@link retryMs}, while the coordinator is down. */
  readonly recoverMs: number
  readonly maxRetryMs: number
  /** The longest wait for a fast quorum, or for stragglers in a recovery, after the first quorum has responded. */
  readonly quorumTimeoutMs: number
  /** How long a row may lag behind a peer before the missing commits are requested. On a new link there is no delay. */
  readonly askMs: number
}

export const DEFAULT_TIMING: Timing = {
  heartbeatMs: 100,
  idleHeartbeatMs: 200,
  lazyMs: 200,
  recordMs: 1,
  checkIntervalMs: 10,
  suspectMs: 450,
  retryMs: 300,
  recoverMs: 60,
  maxRetryMs: 2000,
  quorumTimeoutMs: 250,
  askMs: 100,
}

/**
 * Peers wait this long for a large batch that is next on its link, unless that link has needed longer before. Then they
 * recover its instance, or request it from another member.
 */
export const MAX_TRANSFER_MS = 30_000

/**
 * A member is in an outage once it has been down or without a quorum for this long, and its clients may have failed
 * over (architecture.md, Outages).
 */
export const OUTAGE_MS = 1000

/**
 * A silence of this length is an outage too, even if the failure timeout has grown beyond it, and so is a pause of the
 * member's own process. It is just below the time in which a proxy gives up on a replica (docs/failover.md).
 */
export const OUTAGE_SILENCE_MS = 2500

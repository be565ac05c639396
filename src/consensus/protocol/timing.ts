/** Every interval of the protocol, in ms. None affects safety. */
export interface Timing {
  /** Between heartbeats while something is open. */
  readonly heartbeatMs: number
  /** Between heartbeats while nothing is open. */
  readonly idleHeartbeatMs: number
  /** A record that nothing waits for is held back for this long, so that it costs no sync of its own. */
  readonly lazyMs: number
  /** For so long a fast commit waits for a wide quorum, before it waits for its record to be written. */
  readonly recordMs: number
  /** The interval between checks of what is open. */
  readonly checkIntervalMs: number
  /** The core does not wait for a peer that is silent for longer. */
  readonly suspectMs: number
  /** An uncommitted instance whose coordinator is up is nudged after this time; doubled for each further try. */
  readonly retryMs: number
  /** The same if its coordinator is down. */
  readonly recoverMs: number
  readonly maxRetryMs: number
  /** The longest wait for a fast quorum, or for a straggler in a recovery, after the first quorum of answers. */
  readonly quorumTimeoutMs: number
  /** If a row's commits are behind those of a peer for this long, the replica asks for them; on a new link at once. */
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

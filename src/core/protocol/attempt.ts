import type { Vector } from '../engine/engine.ts'
import type { Batch, Conflict, Mode, RecoverOk } from './messages.ts'
import type { Votes } from './quorums.ts'

/**
 * The state of a replica as the coordinator of an instance. Each state has only the fields that it needs. An attempt
 * belongs to one ballot, and ends when the replica promises a higher ballot or learns the outcome.
 *
 * A proposal goes from pre-accepting to its commit, on the slow path through accepting. A recovery goes from recovering
 * to accepting, through validating and waiting if it needs them. No attempt survives a restart.
 */
export type Attempt = PreAccepting | Accepting | Recovering | Validating | Waiting

interface Common {
  readonly ballot: number
  /** The replicas that have the batch, so that it is not sent to them again. */
  holders: Votes
  sentMs: number
}

/** Ballot 0: PreAccept was sent, and the coordinator collects the responses (protocol.md §3). */
export interface PreAccepting extends Common {
  readonly kind: 'preAccepting'
  /** For a thrifty instance, the members that the fast path needs; 0 if any fast quorum will do. */
  readonly quorum: Votes
  /** Whether the other replicas were asked as well, because a chosen member has not responded. */
  isOpen: boolean
  responded: Votes
  /**
   * The subset of `responded` that counts for the fast path: replicas whose dependencies equal the initial ones or, for
   * a thrifty instance, those of the other members.
   */
  equal: Votes
  /** For a thrifty instance, the dependencies in the first ok response of a peer; null until there is one. */
  agreed: Vector | null
  /** The peers that have promised a ballot above 0, and so will never respond. */
  refused: Votes
  /** The union of the dependencies in all responses. */
  union: Vector
  /** Once a quorum has responded, the deadline for waiting for a better quorum, in ms; 0 before that. */
  deadlineMs: number
}

/** Accept was sent, and the coordinator counts the votes. */
export interface Accepting extends Common {
  readonly kind: 'accepting'
  votes: Votes
  readonly recovery: boolean
}

/** Recover was sent, and the recoverer collects the responses of the recovery quorum Q (protocol.md §4). */
export interface Recovering extends Common {
  readonly kind: 'recovering'
  readonly responses: (RecoverOk | undefined)[]
  responded: Votes
  /** Once a quorum has responded, the deadline for waiting for stragglers, in ms; 0 before that. */
  deadlineMs: number
}

interface Validated extends Common {
  /** The recovery quorum Q. */
  quorum: Votes
  /** The size of R: the members of Q whose pre-accept is consistent with a fast commit (protocol.md §4). */
  count: number
  /** Whether the initial coordinator is in Q and may have committed, which takes a wide quorum (protocol.md §4). */
  mayHaveCommitted: boolean
  readonly batch: Batch
  /** The dependencies on which R agrees. */
  readonly deps: Vector
  readonly initDeps: Vector
  readonly mode: Mode
  /** The RecoverOks of this ballot that arrived from outside Q, after Q was fixed. */
  readonly late: { readonly from: number; readonly response: RecoverOk }[]
}

/** Validate was sent to Q, and the recoverer collects the instances that may invalidate the command. */
export interface Validating extends Validated {
  readonly kind: 'validating'
  responded: Votes
  /** The set I of invalidating instances (protocol.md §4), keyed by `row.slot`. */
  readonly conflicts: Map<string, Conflict>
}

/** Waiting was sent, and the outcome depends on the instances in I. */
export interface Waiting extends Validated {
  readonly kind: 'waiting'
  /** The instances in I that are not yet known to be harmless. */
  conflicts: readonly Conflict[]
}

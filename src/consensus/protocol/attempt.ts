import type { Vector } from '../engine/engine.ts'
import type { Batch, Conflict, Mode, RecoverOk } from './messages.ts'
import type { Votes } from './quorums.ts'

/**
 * What a replica does as the coordinator of an instance: one state at a time, each with only its own fields. An attempt
 * belongs to one ballot. It is over when the replica promises a higher ballot or learns the outcome.
 */
export type Attempt = PreAccepting | Accepting | Recovering | Validating | Waiting

interface Common {
  readonly ballot: number
  /** The replicas that have the batch: it is not sent to them again. */
  holders: Votes
  sentMs: number
}

/** Ballot 0: PreAccept was sent; counts the answers (protocol.md §3). */
export interface PreAccepting extends Common {
  readonly kind: 'preAccepting'
  /** Of a thrifty instance: the members that the fast path needs; 0 if it needs enough of all. */
  readonly quorum: Votes
  /** The others were asked as well, because one of the chosen members does not answer. */
  isOpen: boolean
  responded: Votes
  /**
   * Those of `answered` that the fast path may count: their dependencies equal the initial ones, or, in a thrifty
   * instance, those of the other members.
   */
  equal: Votes
  /** The dependencies of a thrifty instance on which the first of the others insists; null before it has answered. */
  agreed: Vector | null
  /** Peers that have promised a ballot above 0: they will not answer any more. */
  refused: Votes
  /** The union of the dependencies of `answered`. */
  union: Vector
  /** Once a quorum has answered: until when the coordinator waits for a better one, in ms; 0 before. */
  deadlineMs: number
}

/** Accept was sent; counts the votes. */
export interface Accepting extends Common {
  readonly kind: 'accepting'
  votes: Votes
  readonly recovery: boolean
}

/** Recover was sent; gathers the answers of Q (protocol.md §4). */
export interface Recovering extends Common {
  readonly kind: 'recovering'
  readonly responses: (RecoverOk | undefined)[]
  responded: Votes
  /** Once a quorum has answered: until when the recoverer waits for stragglers, in ms; 0 before. */
  deadlineMs: number
}

interface Validated extends Common {
  /** Q. */
  quorum: Votes
  /** |R|. */
  count: number
  /** The initial coordinator is in Q, and may have committed it: then only a wide quorum can have (protocol.md §4). */
  mayHaveCommitted: boolean
  readonly batch: Batch
  /** On which R agrees. */
  readonly deps: Vector
  readonly initDeps: Vector
  readonly mode: Mode
  /** RecoverOks of this ballot that came from outside Q, after the decision on it. */
  readonly late: { readonly from: number; readonly response: RecoverOk }[]
}

/** Validate was sent to Q; gathers what invalidates the command. */
export interface Validating extends Validated {
  readonly kind: 'validating'
  responded: Votes
  /** I, by instance. */
  readonly conflicts: Map<string, Conflict>
}

/** Waiting was sent; the outcome depends on the instances of I. */
export interface Waiting extends Validated {
  readonly kind: 'waiting'
  /** The instances of I that are not known to be harmless. */
  conflicts: readonly Conflict[]
}

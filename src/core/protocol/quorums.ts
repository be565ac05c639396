/** Every quorum size of the protocol, including the coordinator (protocol.md §1). */
export interface Quorums {
  /** The number of replicas, n. */
  readonly replicas: number
  /** The number of crashes that the protocol tolerates, f. */
  readonly crashes: number
  /** The number of crashes that the fast path tolerates, e. */
  readonly fastCrashes: number
  /** The matching responses that a fast commit needs, once its record is durable: n − e. */
  readonly fast: number
  /** The number of replicas that may be missing from a {@link wide} quorum, e2: the largest with n ≥ 2·e2 + f + 1. */
  readonly wideCrashes: number
  /** The matching responses that prove a fast commit even if its coordinator loses the commit record: n − e2. */
  readonly wide: number
  /** The votes that an Accept needs: n − f. */
  readonly slow: number
  /** The responses that a recovery needs: n − f. */
  readonly recovery: number
  /** A recovery that waits for an instance chooses a no-op if that instance's Waiting count exceeds this: n − f − e. */
  readonly waiting: number
}

/** The maximum number of members. Beyond 9, larger quorums cost more than they gain. A vector fits two cache lines. */
export const MAX_REPLICAS = 16

/**
 * Returns the quorum sizes for `replicas` members, with the largest f, and with the largest legal e unless
 * `fastCrashes` is given. Throws a RangeError for sizes that the protocol does not allow.
 */
export function quorums(replicas: number, fastCrashes = largestFastCrashes(replicas)): Quorums {
  const n = replicas
  const f = crashesOf(n)
  const e = fastCrashes
  check(Number.isInteger(n) && n >= 1 && n <= MAX_REPLICAS, `must have 1 to ${MAX_REPLICAS} replicas, got ${n}`)
  check(Number.isInteger(e) && e >= 0 && e <= f, `0 ≤ e ≤ f: e = ${e}, f = ${f}`)
  check(n >= Math.max(2 * e + f - 1, 2 * f + 1), `n ≥ max(2e + f − 1, 2f + 1): n = ${n}, e = ${e}, f = ${f}`)
  const fast = n - e
  const slow = n - f
  check(2 * slow > n, 'two slow quorums must intersect')
  check(fast + slow > n, 'a fast quorum must intersect every slow quorum')
  check(fast >= slow, 'a fast quorum must be at least as large as a slow one')
  const wideCrashes = Math.min(e, Math.floor((n - f - 1) / 2))
  const wide = n - wideCrashes
  return { replicas: n, crashes: f, fastCrashes: e, fast, wideCrashes, wide, slow, recovery: slow, waiting: n - f - e }
}

/**
 * Returns how many replicas may lack a fast-committed instance, or have other dependencies for it. A coordinator that
 * lost its commit in a restart must have had a wide quorum (protocol.md §4).
 */
export function mayLack({ fastCrashes, wideCrashes }: Quorums, mayHaveCommitted: boolean): number {
  return mayHaveCommitted ? wideCrashes : fastCrashes
}

function crashesOf(n: number): number {
  return Math.floor((n - 1) / 2)
}

function largestFastCrashes(n: number): number {
  const f = crashesOf(n)
  return Math.min(f, Math.floor((n - f + 1) / 2))
}

function check(condition: boolean, what: string): asserts condition {
  if (!condition) throw new RangeError(`invalid quorums: ${what}`)
}

/** A set of replicas, as a bit mask. Votes are sets rather than counters, so a duplicate message has no effect. */
export type Votes = number

export function addVote(votes: Votes, replica: number): Votes {
  return votes | (1 << replica)
}

export function hasVote(votes: Votes, replica: number): boolean {
  return (votes & (1 << replica)) !== 0
}

export function countVotes(votes: Votes): number {
  let count = 0
  for (let rest = votes; rest !== 0; rest &= rest - 1) count++
  return count
}

/** The highest ballot. Twice this is still an exact integer, so the next ballot can always be computed. */
export const MAX_BALLOT = 2 ** 52

/**
 * How far a ballot may exceed the highest one that a replica has seen for the instance. Each recovery adds only a few,
 * and recoveries of one instance start seconds apart, so a correct peer would need years to get this far ahead.
 */
export const MAX_BALLOT_JUMP = 2 ** 32

/**
 * Ballot 0 belongs to the initial coordinator of an instance, a ballot b > 0 to replica (b − 1) mod n (protocol.md §2).
 */
export function coordinatorOf(row: number, ballot: number, replicas: number): number {
  return ballot === 0 ? row : (ballot - 1) % replicas
}

/** The smallest ballot above `ballot` that belongs to the replica. */
export function nextBallot(ballot: number, replica: number, replicas: number): number {
  const next = Math.max(ballot + 1, 1)
  return next + ((replica - ((next - 1) % replicas) + replicas) % replicas)
}

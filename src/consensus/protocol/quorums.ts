/** Every quorum size of the protocol, including the coordinator (protocol.md §1). */
export interface Quorums {
  /** Replicas, n. */
  readonly replicas: number
  /** The number of crashes that the protocol survives, f. */
  readonly crashes: number
  /** The number of crashes that the fast path survives, e. */
  readonly fastCrashes: number
  /** Equal replies that a fast commit needs, once its record is durable: n − e. */
  readonly fast: number
  /** Replicas that may be missing in a {@link wide} quorum, e2: the largest with n ≥ 2·e2 + f + 1. */
  readonly wideCrashes: number
  /** Equal replies that prove a fast commit by themselves, whatever its coordinator forgets: n − e2. */
  readonly wide: number
  /** Votes that an Accept needs: n − f. */
  readonly slow: number
  /** Answers that a recovery needs: n − f. */
  readonly recovery: number
  /** A wait for an instance ends in a no-op if its recoverer counted more than this many: n − f − e. */
  readonly waiting: number
}

/** Members of an epoch. Beyond 9, quorums cost more than they give; vectors stay on two cache lines. */
export const MAX_REPLICAS = 16

/**
 * The quorums of `replicas` members, with the most crashes and the largest legal fast quorum, or with the requested
 * `fastCrashes`. Throws a RangeError for sizes that the protocol does not allow.
 */
export function quorums(replicas: number, fastCrashes = largestFastCrashes(replicas)): Quorums {
  const n = replicas
  const f = crashesOf(n)
  const e = fastCrashes
  check(Number.isInteger(n) && n >= 1 && n <= MAX_REPLICAS, `1 to ${MAX_REPLICAS} replicas, not ${n}`)
  check(Number.isInteger(e) && e >= 0 && e <= f, `0 ≤ e ≤ f: e = ${e}, f = ${f}`)
  check(n >= Math.max(2 * e + f - 1, 2 * f + 1), `n ≥ max(2e + f − 1, 2f + 1): n = ${n}, e = ${e}, f = ${f}`)
  const fast = n - e
  const slow = n - f
  check(2 * slow > n, 'two slow quorums meet')
  check(fast + slow > n, 'a fast quorum meets every slow quorum')
  check(fast >= slow, 'a fast commit is as widely known as a slow one')
  const wideCrashes = Math.min(e, Math.floor((n - f - 1) / 2))
  const wide = n - wideCrashes
  return { replicas: n, crashes: f, fastCrashes: e, fast, wideCrashes, wide, slow, recovery: slow, waiting: n - f - e }
}

/**
 * How many replicas may lack an instance, or have seen other dependencies, although it was committed on the fast path.
 * A coordinator that has forgotten its commit had a wide quorum (protocol.md §4).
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
  if (!condition) throw new RangeError(`quorums: ${what}`)
}

/** Sets of replicas, as bits. A vote is a member, never a count, so a repeated message changes nothing (scenario 6). */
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

/** The highest ballot. Twice this is still a whole number, so the ballot after any other can always be computed. */
export const MAX_BALLOT = 2 ** 52

/**
 * How far a ballot may be above those that a replica has heard of for the instance. A recovery adds a few, and the
 * recoveries of an instance begin seconds apart, so it takes years to get this far unheard.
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

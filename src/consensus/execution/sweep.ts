import { OPENED_MARK } from './groups.ts'
import type { Session } from './session.ts'

/**
 * A session's name is either assigned by a replica when a command opens it, as in the client library, or chosen by its
 * client. Each kind has its own limits, so that a flood of one kind cannot starve the other.
 */
export const SESSION_KINDS = ['opened', 'chosen'] as const
export type SessionKind = (typeof SESSION_KINDS)[number]

export function kindOf(id: string): SessionKind {
  return id.charCodeAt(0) === OPENED_MARK ? 'opened' : 'chosen'
}

/** The limits on the combined usage of all sessions of one kind. */
export interface SessionLimits {
  /** The bytes of results, including the fixed cost of each. */
  readonly bytes: number
  /** Request numbers that were executed and are not acknowledged. */
  readonly numbers: number
  /** Open sessions. */
  readonly sessions: number
  /** Names of closed sessions; only those that clients chose are remembered. */
  readonly tombstones: number
}

/** The limits with any amount of memory. They bound the time of a sweep, and the size of a checkpoint. */
export const SESSION_LIMITS: SessionLimits = {
  bytes: 128 << 20,
  numbers: 1 << 21,
  sessions: 1 << 17,
  tombstones: 1 << 20,
}

/**
 * The memory of a request number that lies far from the others, and of a session and a tombstone with the longest name,
 * in bytes. `sessions-memory.slow.test.ts` measures them.
 */
const NUMBER_BYTES = 64
const SESSION_BYTES = 640
const TOMBSTONE_BYTES = 144

/** Estimates the memory of sessions with this usage, in bytes. */
export function memoryOf({ bytes, numbers, sessions, tombstones }: SessionLimits): number {
  return bytes + NUMBER_BYTES * numbers + SESSION_BYTES * sessions + TOMBSTONE_BYTES * tombstones
}

/**
 * Lowers the limits, so that both kinds of sessions together fit into `shareBytes`. Each kind gets three eighths, and
 * the tombstones a quarter. A sweep carries a share, so this function is part of the format.
 */
export function limitsWithin(shareBytes: number, limits: SessionLimits): SessionLimits {
  const part = (thirtySeconds: number, cost: number) => Math.floor((thirtySeconds * shareBytes) / 32 / cost)
  return {
    bytes: Math.min(limits.bytes, part(5, 1)),
    numbers: Math.min(limits.numbers, part(3, NUMBER_BYTES)),
    sessions: Math.min(limits.sessions, part(4, SESSION_BYTES)),
    tombstones: Math.min(limits.tombstones, part(8, TOMBSTONE_BYTES)),
  }
}

/**
 * A sweep frees space when usage exceeds `FULL` of a limit, down to `LEFT` of it. The headroom is for the writes that
 * execute in the meantime.
 */
const FULL = 3 / 4
const LEFT = 1 / 2

/** A generation is this share of a limit: a session that was not used for some generations is idle. */
const GENERATION = 1 / 8

/** Names of sessions that a sweep changed, in the order of the changes. */
export interface SweepResult {
  /** The sessions whose results were dropped: a retry gets the status `gone`. */
  readonly resultsDropped: readonly string[]
  /** The sessions whose requests were discarded up to the highest executed one: a retry gets the status `expired`. */
  readonly cut: readonly string[]
  /** The sessions that were closed. */
  readonly expired: readonly string[]
}

/** What a sweep sees of the session registry. */
interface Registry {
  /** Whether only the name of the session has outlasted its TTL. That needs format 17. */
  isAged(session: Session): boolean
  /** Removes a session without a tombstone. */
  remove(id: string, session: Session): void
  keptBy(kind: SessionKind): SessionLimits
  expire(id: string): void
  beforeChange(id: string, session: Session): void
}

/** Whether a sweep would free space for a kind of session with this usage. */
export function isFull(kept: SessionLimits, limits: SessionLimits): boolean {
  return exceeds(mayClose(kept, limits) ? kept : { ...kept, sessions: 0 }, limits, FULL)
}

/** Tombstones guarantee exactly-once execution and are removed only by age, so at their limit no session is closed. */
function mayClose(kept: SessionLimits, limits: SessionLimits): boolean {
  return kept.tombstones < limits.tombstones
}

/** Whether usage exceeds the limits, so that writes in these sessions are refused. */
export function isOverfull(kept: SessionUsage, limits: SessionLimits): boolean {
  return kept.bytes > limits.bytes || kept.numbers > limits.numbers
}

/** Whether there are more names than allowed, so that new sessions are refused. */
export function isCrowded(kept: SessionLimits, limits: SessionLimits): boolean {
  return kept.sessions > limits.sessions || kept.tombstones > limits.tombstones
}

/** Whether usage has grown enough since `before` for a new generation. */
export function isGenerationDue(kept: SessionUsage, limits: SessionLimits, before: SessionUsage): boolean {
  const added = {
    bytes: kept.bytes - before.bytes,
    numbers: kept.numbers - before.numbers,
    sessions: kept.sessions - before.sessions,
  }
  return exceeds(added, limits, GENERATION)
}

/** The kinds of usage that a sweep can reduce. */
export type SessionUsage = Omit<SessionLimits, 'tombstones'>

function exceeds(kept: SessionUsage, limits: SessionLimits, share: number): boolean {
  const { bytes, numbers, sessions } = kept
  return bytes > share * limits.bytes || numbers > share * limits.numbers || sessions > share * limits.sessions
}

/**
 * Frees space for each kind of session that uses too much: drops results, discards unacknowledged request numbers, and
 * closes sessions. It starts with the least recently used sessions, and among those with the largest. The outcome
 * depends only on the contents of the registry, not on the order in which sessions were added.
 */
export function sweepSessions(
  registry: Registry,
  limits: SessionLimits,
  open: Iterable<readonly [string, Session]>,
): SweepResult {
  const swept = { resultsDropped: [], cut: [], expired: [] }
  for (const kind of SESSION_KINDS) sweepKind(kind, registry, limits, open, swept)
  return swept
}

function sweepKind(
  own: SessionKind,
  registry: Registry,
  limits: SessionLimits,
  open: Iterable<readonly [string, Session]>,
  swept: Record<keyof SweepResult, string[]>,
): void {
  let sessions: (readonly [string, Session])[] | null = null
  const each = (
    kind: keyof SessionUsage,
    weight: (session: Session) => number,
    act: (id: string, session: Session) => void,
  ) => {
    if (registry.keptBy(own)[kind] <= FULL * limits[kind]) return
    sessions ??= [...open].filter(([id]) => kindOf(id) === own)
    for (const [id, session] of sessions.filter(([, s]) => weight(s) > 0).sort(oldestFirst(weight))) {
      if (registry.keptBy(own)[kind] <= LEFT * limits[kind]) return
      act(id, session)
    }
  }
  each(
    'bytes',
    (session) => session.cost,
    (id, session) => {
      registry.beforeChange(id, session)
      session.dropResults()
      swept.resultsDropped.push(id)
    },
  )
  each(
    'numbers',
    (session) => session.size,
    (id, session) => {
      registry.beforeChange(id, session)
      session.cut()
      swept.cut.push(id)
    },
  )
  // These go first, and may close no other. A tombstone would refuse the new requests of a client that was only idle.
  each(
    'sessions',
    (session) => Number(registry.isAged(session)),
    (id, session) => {
      registry.remove(id, session)
      swept.expired.push(id)
    },
  )
  if (!mayClose(registry.keptBy(own), limits)) return
  each(
    'sessions',
    (session) => Number(!registry.isAged(session)),
    (id) => {
      if (!mayClose(registry.keptBy(own), limits)) return
      registry.expire(id)
      swept.expired.push(id)
    },
  )
}

/** If everything else is equal, names are compared, so that there is one order. */
function oldestFirst(weight: (session: Session) => number) {
  return ([a, one]: readonly [string, Session], [b, other]: readonly [string, Session]): number => {
    return one.usedIn - other.usedIn || weight(other) - weight(one) || (a < b ? -1 : 1)
  }
}

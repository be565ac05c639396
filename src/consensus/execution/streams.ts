import type { Halt, StreamPlace } from './allowance.ts'
import { positionOf, sessionOf } from './chains.ts'
import type { GroupReader } from './group-reader.ts'
import type { SessionRegistry } from './sessions.ts'

/**
 * A stream orders the pipelined commands of one client (architecture.md, Streams): a command runs only if the one
 * before it has run, or its owner has abandoned that one. The stream of a session needs no state of its own, because
 * the session records each number that has run. A pooled stream is stored as a chain.
 */

export const NOT_NEXT: Halt = { reason: 'order', needed: 0 }
const CLOSED: Halt = { reason: 'closed', needed: 0 }

/** Returns the name under which the session registry has the stream of a group. */
export function streamName(place: StreamPlace, session: string): string {
  return place === 'session' ? session : sessionOf(place.chain)
}

/**
 * Abandons the numbers that the group's owner has given up. Returns why the group must not run, or null if it may. The
 * session deals with duplicates, and with its own expiry.
 */
export function enterStream(sessions: SessionRegistry, group: GroupReader, place: StreamPlace): Halt | null {
  if (place === 'session') {
    const session = sessions.open(group.session())
    session?.trim(group.acknowledged)
    return session === null || session.isUsed(group.first - 1) ? null : NOT_NEXT
  }
  const position = positionOf(sessions, place)
  if (position === 'next') return null
  return position === 'early' ? NOT_NEXT : CLOSED
}

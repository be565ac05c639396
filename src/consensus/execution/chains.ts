/**
 * A chain is a sequence of numbered steps that take effect in order, each at most once (architecture.md, Conflicts and
 * forwarding). Chains order the batches that a replica forwards. A pooled stream (streams.ts) is a chain with one step
 * per command.
 *
 * The state of a chain is the number of its last completed step. It is kept as a session without results, so it is
 * hashed, stored and expired like one. All steps write the pseudo-key of their chain, so they interfere.
 */

import { readU64, writeU64 } from '../../core/base/bytes.ts'
import { TTL_TICKS } from './age.ts'
import type { ChainStep } from './allowance.ts'
import type { GroupReader } from './group-reader.ts'
import { encodeHeader, FORWARDED_ID_BYTES, GroupKind, MAX_SESSION_ID_BYTES } from './groups.ts'
import type { SessionRegistry } from './sessions.ts'

/**
 * Where a step stands in its chain. Only the `next` one takes effect. A `past` step has completed or was abandoned, and
 * an `early` one lacks its predecessor. If it is `closed`, neither it nor any later step will ever take effect.
 */
export type StepPosition = 'next' | 'past' | 'early' | 'closed'

/** Returns the name under which a chain is stored. It is longer than any that a client may choose. */
export function sessionOf(chain: number): string {
  return String(chain).padStart(MAX_SESSION_ID_BYTES + 1, '0')
}

/** Returns the pseudo-key that every step of the chain writes. */
export function chainKey(chain: number): Uint8Array {
  return new TextEncoder().encode(`chain:${chain}`)
}

/** Returns the position of a step that is about to execute, and abandons the steps up to `step.after`. */
export function positionOf(sessions: SessionRegistry, { chain, number, after }: ChainStep): StepPosition {
  const session = sessions.open(sessionOf(chain))
  if (session === null) return 'closed'
  session.trim(after)
  if (number <= session.acknowledged) return 'past'
  return number === session.acknowledged + 1 ? 'next' : 'early'
}

/** Records that `count` steps from this one on have completed, so that their successor may take effect. */
export function complete(sessions: SessionRegistry, { chain, number }: ChainStep, count = 1): void {
  sessions.open(sessionOf(chain))?.trim(number + count - 1)
}

/**
 * Encodes the header of a forwarded batch. It covers the groups after it, up to the next such header.
 *
 * @param ticks a tick of the session clock in which the chain was new, or was open
 */
export function encodeForwarded({ chain, number, after }: ChainStep, ticks: number): Uint8Array {
  const session = new Uint8Array(FORWARDED_ID_BYTES)
  writeU64(session, 0, chain)
  writeU64(session, 8, ticks)
  return encodeHeader(GroupKind.forwarded, 0, 0, { session, first: number, acknowledged: after })
}

/**
 * Executes the header of a forwarded batch, at which `group` stands. The first copy consumes the step, whatever happens
 * to its commands, so no later copy has any effect.
 */
export function consumeForwarded(
  sessions: SessionRegistry,
  bytes: Uint8Array,
  group: GroupReader,
): { readonly step: ChainStep; readonly position: StepPosition } {
  const step = { chain: readU64(bytes, group.sessionStart), number: group.first, after: group.acknowledged }
  // The chain of an older copy may have expired, and with it the record of an earlier copy or of its closing.
  const isStale = sessions.ticks - readU64(bytes, group.sessionStart + 8) >= TTL_TICKS
  const position = isStale ? 'closed' : positionOf(sessions, step)
  if (position === 'next') complete(sessions, step)
  return { step, position }
}

import type { Vector } from '../engine/engine.ts'
import type { Context } from './context.ts'
import type { DropReason } from './effects.ts'
import { equal, union } from './executed.ts'
import type { Instance, Row } from './instance.ts'
import {
  type Accept,
  CommandKind,
  type Commit,
  type Heartbeat,
  type InstanceMessage,
  MessageType,
  Mode,
  Phase,
  type RecoverOk,
  type Validate,
  type ValidateOk,
} from './messages.ts'
import { coordinatorOf, MAX_BALLOT, MAX_BALLOT_JUMP } from './quorums.ts'

/**
 * Returns why no correct peer can have sent the message, or null if one can. The codec has already done the stateless
 * checks: rows exist, slots start at 1, and numbers are integers below 2^53.
 */
export function whyOutOfRange(context: Context, from: number, message: InstanceMessage): DropReason | null {
  const { epoch, row, slot } = message
  if (epoch !== context.epoch) return 'epoch'
  // An Ask changes no state here, so it may refer to any slot.
  if (slot > reachOf(context, row) && message.type !== MessageType.ask) return 'slot'
  return areFieldsInRange(context, from, message) ? null : 'field'
}

function areFieldsInRange(context: Context, from: number, message: InstanceMessage): boolean {
  const { row, slot } = message
  switch (message.type) {
    case MessageType.preAccept:
      return from === row && isComputed(context, message.initDeps, row, slot)
    case MessageType.preAcceptOk:
      return row === context.id && isComputed(context, message.deps, row, slot)
    case MessageType.accept:
      return isBallotOf(context, from, message) && isDecision(context, message)
    case MessageType.acceptOk:
      return isBallotOf(context, context.id, message)
    case MessageType.commit:
      return message.ballot <= MAX_BALLOT && isDecision(context, message)
    case MessageType.recover:
      return message.ballot > 0 && isBallotOf(context, from, message)
    case MessageType.recoverOk:
      return message.ballot > 0 && isBallotOf(context, context.id, message) && isValidRecoverOk(context, from, message)
    case MessageType.validate:
      return message.ballot > 0 && isBallotOf(context, from, message) && areComputed(context, message)
    case MessageType.validateOk:
      return message.ballot > 0 && isBallotOf(context, context.id, message) && areConflicts(context, message)
    case MessageType.waiting:
      return (
        message.count >= 1 && message.count <= context.quorums.replicas && isComputed(context, message.deps, row, slot)
      )
    case MessageType.nack:
      return message.ballot > 0 && message.ballot <= MAX_BALLOT
    case MessageType.tryRecover:
    case MessageType.ask:
    case MessageType.truncated:
      return true
  }
}

/**
 * Whether a correct peer can have sent the heartbeat: its executed prefixes are committed, and its floor is executed
 * there and committed here.
 */
export function isHeartbeatInRange(context: Context, { epoch, committed, executed, floor }: Heartbeat): boolean {
  return (
    epoch === context.epoch &&
    executed.every((slot, row) => slot <= (committed[row] as number)) &&
    floor.every((slot, row) => slot <= Math.min(executed[row] as number, context.row(row).committedPrefix))
  )
}

type Balloted = InstanceMessage & { readonly ballot: number }

/** Whether the ballot belongs to the replica, and leaves room for higher ones. */
function isBallotOf(context: Context, replica: number, message: Balloted): boolean {
  return (
    coordinatorOf(message.row, message.ballot, context.quorums.replicas) === replica && message.ballot <= MAX_BALLOT
  )
}

/**
 * Whether a correct replica can have computed the vector for the instance: the entry for the instance's row is
 * `slot - 1`, and the other entries are within reach.
 */
function isComputed(context: Context, deps: Vector, row: number, slot: number): boolean {
  if (deps[row] !== slot - 1) return false
  for (let r = 0; r < deps.length; r++) if (r !== row && (deps[r] as number) > reachOf(context, r)) return false
  return true
}

/** Checks the vectors of a Validate. A replica's dependencies always include the initial ones. */
function areComputed(context: Context, { row, slot, deps, initDeps }: Validate): boolean {
  const vectors = [deps, initDeps]
  return vectors.every((vector) => isComputed(context, vector, row, slot)) && equal(union(deps, initDeps), deps)
}

/** Whether the command and dependencies are a possible decision. A no-op has no dependencies. */
function isDecision(
  context: Context,
  { row, slot, command, deps }: Pick<Accept | Commit, 'row' | 'slot' | 'command' | 'deps'>,
): boolean {
  return command === CommandKind.noop ? deps.every((last) => last === 0) : isComputed(context, deps, row, slot)
}

function isValidRecoverOk(context: Context, from: number, message: RecoverOk): boolean {
  const { row, slot, ballot, voteBallot, phase, command, mode, ok, initDeps, deps, batch } = message
  if (mode === Mode.outside || (mode === Mode.all && !ok)) return false
  if (voteBallot >= ballot || (voteBallot > 0 && phase !== Phase.accepted)) return false
  if (message.maybeCommitted && (from !== row || phase !== Phase.preAccepted)) return false
  if (initDeps !== null && !isComputed(context, initDeps, row, slot)) return false
  switch (phase) {
    case Phase.none:
      return true
    case Phase.preAccepted:
      return isComputed(context, deps as Vector, row, slot)
    case Phase.accepted:
      return (
        (command === CommandKind.noop || batch !== null) &&
        isDecision(context, { row, slot, command, deps: deps as Vector })
      )
    case Phase.committed:
      // Case a arrives as a Commit. Counted as a RecoverOk, a decision would look like a response that knows nothing.
      return false
  }
}

/**
 * Whether the ballot is implausibly high. The message is then dropped and counted, and the instance's `seenBallot`
 * moves toward it. A correct sender retries and eventually gets through, but no single message can exhaust the ballots.
 */
export function rejectsBallotJump(context: Context, instance: Instance, ballot: number): boolean {
  const near = Math.max(instance.ballot, instance.seenBallot) + MAX_BALLOT_JUMP
  if (ballot <= near) return false
  instance.seenBallot = near
  context.counts.drops.ballot++
  return true
}

function areConflicts(context: Context, { row, slot, conflicts }: ValidateOk): boolean {
  return conflicts.every((x) => x.slot <= reachOf(context, x.row) && (x.row !== row || x.slot !== slot))
}

/**
 * How far beyond the known slots of a row a message may reach. A bogus slot far beyond all others would be harmful:
 * every slot below it would be recovered, and every interfering command would wait for that. A message beyond the reach
 * of its row is therefore dropped, and a correct sender retries it. The reach follows:
 *
 * - The committed prefix here, and the prefixes that members claim in their heartbeats. A single member's claim extends
 *   the reach only while the cluster needs every member that is up, so one faulty member cannot affect a cluster that
 *   works without it. A cluster that needs them all must accept a single claim: all the other members may have been
 *   down, and could not otherwise vote until they caught up.
 * - The highest slot of the row, sampled once a second. No correct replica uses {@link MAX_SLOTS_AHEAD} slots per
 *   second.
 */
export const MAX_SLOTS_AHEAD = 1 << 14

/**
 * The corresponding limit for the own row. This replica knows which slots it has used, so any higher slot that a peer
 * refers to was never proposed.
 */
export const MAX_OWN_SLOTS_AHEAD = 1 << 10

/** The number of members whose claims must agree, unless the cluster needs every member that is up. */
const WITNESSES = 2

const FOLLOW_MS = 1000

/** Returns the highest slot of the row that a message may refer to. */
export function reachOf(context: Context, row: number): number {
  const { committedPrefix, claimed, reach } = context.rows[row] as Row
  if (row === context.id) return Math.max(context.slot, committedPrefix + MAX_OWN_SLOTS_AHEAD)
  return Math.max(reach, Math.max(committedPrefix, claimed) + (context.options.slotsAhead ?? MAX_SLOTS_AHEAD))
}

/** Recomputes the claimed prefixes after a heartbeat, from the members that are up. Older claims are discarded. */
export function applyClaims(context: Context): void {
  const { peers, quorums } = context
  const alive = peers.others.filter((peer) => peer.alive)
  if (alive.length === 0) return
  const witnesses = peers.live > quorums.slow ? Math.min(WITNESSES, alive.length) : 1
  for (const row of context.rows) {
    const claims = alive.map(({ committed }) => committed[row.row] as number).sort((a, b) => b - a)
    row.claimed = claims[witnesses - 1] as number
  }
}

/** Extends the reach of each row from its highest slot, once a second. */
export function followRows(context: Context): void {
  if (context.nowMs < context.followMs) return
  context.followMs = context.nowMs + FOLLOW_MS
  const ahead = context.options.slotsAhead ?? MAX_SLOTS_AHEAD
  for (const row of context.rows) row.reach = Math.max(row.reach, row.highest + ahead)
}

/**
 * The calm state lets healthy writes run without checks and timers. A driver that is about to sleep begins it. Until
 * the next heartbeat, instances on the fast path are then left to their messages, and anything unusual ends the state
 * at once. Safety does not depend on it: it only postpones checks.
 */
import type { Context } from './context.ts'
import type { Instance } from './instance.ts'
import { type Message, MessageType } from './messages.ts'
import { postpone } from './recover.ts'

/** The state ends after batches of this size in total, because limits and checkpoints rely on frequent checks. */
export const CALM_BYTES = 64 << 10

/** Whether the message belongs to the fast path, and so draws on no quota that a check would have to renew. */
export function isOrdinary(message: Message): boolean {
  if (message.type === MessageType.commit) return message.batch === null
  const { type } = message
  return type === MessageType.preAccept || type === MessageType.preAcceptOk || type === MessageType.heartbeat
}

/** Starts the timers of a pre-accepted instance in place of a check, so that its retry or recovery comes no later. */
export function noticeWhileCalm(context: Context, instance: Instance): void {
  context.calmBytes -= instance.batchBytes
  if (context.calmBytes < 0) context.calmUntilMs = 0
  if (instance.noticedMs === 0) instance.noticedMs = context.nowMs
  if (instance.dueMs === 0) postpone(context, instance)
}

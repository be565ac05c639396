/** Keeps a write that its client has given up from taking effect later. */
import { ErrorCode } from '../../../../../core/base/errors.ts'
import { groupSize } from '../../../../execution/groups.ts'
import type { Entry } from '../groups/entry.ts'
import type { QueuedBatch } from './batch-queue.ts'

/**
 * The final response to a group, the commands of one request, that was left out of its batch because its client had
 * given up. If the client has retried the request in the meantime, this response makes it send the request again.
 */
export const WITHDRAWN = {
  outcome: 'refused',
  code: ErrorCode.busy,
  message: 'the request was withdrawn, because its client had timed out or ended its input',
} as const

/** Returns the batch without the groups that no client awaits any more; the same object if there are none. */
export function awaitedPart(queued: QueuedBatch): QueuedBatch {
  if (!queued.entries.some(isAbandoned)) return queued
  const { commands, footprint } = queued.batch
  const groups: Uint8Array[] = []
  let end = 0
  const entries = queued.entries.filter((entry) => {
    const start = end
    end += groupSize(commands, start)
    if (isAbandoned(entry)) return false
    groups.push(commands.subarray(start, end))
    return true
  })
  // A footprint with more keys than necessary only adds dependencies.
  return { ...queued, entries, batch: { footprint, commands: new Uint8Array(Buffer.concat(groups)) } }
}

function isAbandoned(entry: Entry): boolean {
  return (entry.isAbandoned || entry.isOverdue) && entry.requester.origin !== 'replica'
}

import { MAX_RESULTS_BYTES, RESENDS_SINCE_VERSION } from '../../consensus/codec/limits.ts'
import { MAX_GROUP_COMMANDS } from '../../consensus/execution/groups.ts'
import { errorOf, ResultReader, ResultWriter, SMALL_RESULT_BYTES, Status } from '../../consensus/execution/results.ts'

/** Small results are never omitted, so room is left for as many of them, with their headers, as a group can have. */
const MAX_LARGE_RESULTS_BYTES = MAX_RESULTS_BYTES - MAX_GROUP_COMMANDS * (SMALL_RESULT_BYTES + 8)

/**
 * Returns the results of a group in a form that a client with this protocol version can receive. Older clients get
 * statuses that they know. If reads and writes have both used up their limits, the last large results are omitted so
 * that the rest fits into a frame; the client fetches them again, unless they belong to writes without a session.
 */
export function resultsForLink(results: Uint8Array, version: number): Uint8Array {
  const isOld = version < RESENDS_SINCE_VERSION
  if (results.length <= MAX_RESULTS_BYTES && !(isOld && hasNewStatus(results))) return results
  const writer = new ResultWriter()
  writer.beginGroup(MAX_LARGE_RESULTS_BYTES)
  for (const reader = new ResultReader(results); reader.next(); ) {
    const { status, result } = reader
    if (isOld && status === Status.exceeded) writer.fail(errorOf(status, { result }))
    else writer.add(isOld && status === Status.deferred ? Status.crowded : status, result)
  }
  writer.endGroup()
  return writer.take()
}

function hasNewStatus(results: Uint8Array): boolean {
  for (const reader = new ResultReader(results); reader.next(); ) if (reader.status > Status.failed) return true
  return false
}

import { encodeGroup } from '../../../execution/groups.ts'
import { NOTHING, ResultReader, ResultWriter, Status } from '../../../execution/results.ts'
import { type Requester, type Respond, refusalBy } from '../../base/requests.ts'

/** A read that is repeated this often without a result gets the status `crowded`, so that its client sends it again. */
const MAX_REPEATS = 16

type Submit = (group: Uint8Array, respond: Respond, requester: Requester) => void

/**
 * Wraps the callback of a group (request) of reads. The status `crowded` tells a client to send a read again. A read
 * that has found expired entries has that status, and its result is a command that repeats the read through the log. If
 * the read is alone in its group, that command is submitted. Otherwise the client gets only the status, and so sends
 * the read again, alone.
 */
export function withRepeats(respond: Respond, requester: Requester, submit: Submit, left = MAX_REPEATS): Respond {
  return (response) => {
    if (response.outcome !== 'done') return respond(response)
    const reader = new ResultReader(response.results)
    let isRepeated = false
    while (!isRepeated && reader.next()) isRepeated = reader.status === Status.crowded && reader.result.length > 0
    if (!isRepeated) return respond(response)
    const crowded = { outcome: 'done', results: withoutCommands(response.results) } as const
    if (reader.count > 1 || left === 0) return respond(crowded)
    // A stream numbers the requests of a client to keep them in order, and the read has used up its number. After a
    // refusal, the client would reuse that number for another command, so a refused repeat is reported as `crowded`.
    const onResponse: Respond = (next) => respond(next.outcome === 'done' || !requester.stream ? next : crowded)
    let group: Uint8Array
    try {
      group = encodeGroup([reader.result])
    } catch (error) {
      return onResponse(refusalBy(error))
    }
    const outside = { ...requester, stream: undefined, isRepeat: true }
    submit(group, withRepeats(onResponse, outside, submit, left - 1), outside)
  }
}

/** Removes the repeating commands from the results, because they may name keys that the client must not see. */
function withoutCommands(results: Uint8Array): Uint8Array {
  const [reader, writer] = [new ResultReader(results), new ResultWriter()]
  writer.beginGroup()
  while (reader.next())
    writer.add(reader.status, reader.status === Status.crowded ? NOTHING : reader.result, Number.POSITIVE_INFINITY)
  writer.endGroup()
  return writer.take()
}

import type { RespWriter } from '../../../store/encoding/resp-writer.ts'
import type { RedisCall, RedisCommand } from '../planning/call.ts'
import { type Plan, replying } from '../planning/plan.ts'
import { container, define } from '../planning/table.ts'
import { RedisError } from '../resp/errors.ts'
import type { SlowEntry } from '../state/slow-log.ts'

const DEFAULT_COUNT = 10
const BAD_COUNT = 'ERR count should be greater than or equal to -1'

/** Entries contain the keys and values of all users, so every subcommand requires the admin role. */
export const SLOWLOG: RedisCommand = container('slowlog', 'Reads the slow log of this replica.', [
  define(['get', -1], ['[count]', 'Returns the newest entries: 10 by default, and all for -1.'], get),
  define(['len', 1], ['', 'Counts the entries.'], ({ port }) =>
    replying((out) => out.integer(port.slowLog.entries.length)),
  ),
  define(['reset', 1], ['', 'Removes all entries.'], ({ port }) =>
    replying((out) => {
      port.slowLog.entries.length = 0
      out.ok()
    }),
  ),
])

function get(call: RedisCall): Plan {
  if (call.count > 2) throw new RedisError("ERR wrong number of arguments for 'slowlog|get' command")
  const count = call.count === 1 ? DEFAULT_COUNT : call.number(1, -1, Number.POSITIVE_INFINITY, BAD_COUNT)
  return replying((out) => {
    const { entries } = call.port.slowLog
    const newest = entries.slice(count < 0 ? 0 : Math.max(0, entries.length - count)).reverse()
    out.array(newest.length)
    for (const entry of newest) writeEntry(entry, out)
  })
}

function writeEntry({ id, timeMs, durationMs, words, clientAddress, clientName }: SlowEntry, out: RespWriter): void {
  out.array(6)
  out.integer(id)
  out.integer(Math.floor(timeMs / 1000))
  out.integer(Math.round(1000 * durationMs))
  out.array(words.length)
  for (const word of words) out.bytes(Buffer.from(word, 'latin1'))
  out.text(clientAddress)
  out.text(clientName)
}

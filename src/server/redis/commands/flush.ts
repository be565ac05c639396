import { latin1 } from '../../../core/base/bytes.ts'
import { Arguments } from '../../../store/commands/handler/arguments.ts'
import { checkFlushMode } from '../../../store/commands/keys/whole-databases.ts'
import { deleteCommand } from '../../../store/encoding/commands.ts'
import { dataCommand } from '../../../store/encoding/data-command.ts'
import { shownKey } from '../../../store/encoding/databases.ts'
import { readScan } from '../../../store/encoding/queries.ts'
import type { RespWriter } from '../../../store/encoding/resp-writer.ts'
import type { RedisCall } from '../planning/call.ts'
import { type Plan, writing } from '../planning/plan.ts'
import { MAX_KEYS, query, step } from './scans.ts'

const ok = (out: RespWriter) => out.ok()

/** Flushes atomically. Without `Format.flushesAtOnce`, the store may decline that, and the flush takes steps. */
export function flushDb(call: RedisCall): Plan {
  const { database } = call.session
  checkFlushMode(new Arguments('flushdb', call.args.slice(1)))
  const operations = [dataCommand('tryflushdb', [], [], 2, true, database)]
  const more: Plan['more'] = (result) => (latin1(result, 1) === ':1\r\n' ? null : deletion(database, 0))
  return { ...writing(operations, ok), isAlone: true, more }
}

/** Scans a database from the cursor, and deletes its keys. */
function deletion(database: number, cursor: number): Plan {
  const rest = (next: number) => (next === 0 ? null : deletion(database, next))
  const more: Plan['more'] = (result) => {
    const { cursor: next, keys } = readScan(result)
    const own = keys.filter((key) => shownKey(database, key) !== null)
    if (own.length === 0) return rest(next)
    const operations = own.map((key) => deleteCommand(key))
    return { ...writing(operations, ok), isAlone: true, isBegun: true, more: () => rest(next) }
  }
  // The scan can bypass authorization: its keys are never returned, and the deletes run as the user.
  return { ...query(step(database, cursor, MAX_KEYS), { isFiltered: true, more, reply: ok }), isBegun: true }
}

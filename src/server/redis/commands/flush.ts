import { type CommandResult, ResultOutcome } from '../../../store/command-results.ts'
import { deleteCommand } from '../../../store/commands.ts'
import { databasePrefix, shownKey } from '../../../store/databases.ts'
import { readScan } from '../../../store/queries.ts'
import { clearCommand } from '../../../store/string-commands.ts'
import type { RedisCall } from '../call.ts'
import { type Plan, RedisError, SYNTAX, writing } from '../plan.ts'
import type { RespWriter } from '../reply.ts'
import { MAX_KEYS, query, step } from './scans.ts'

const TOO_MANY = 'ERR too many keys to flush one database atomically: use FLUSHDB outside MULTI'

const isDone = ({ outcome }: CommandResult) => outcome === ResultOutcome.done
const ok = (out: RespWriter) => out.ok()

export function flushAll(call: RedisCall): Plan {
  checkFlush(call)
  return writing([clearCommand()], ok)
}

/** Flushes atomically if no other database has keys, or there are few keys in total; otherwise in several steps. */
export function flushDb(call: RedisCall): Plan {
  const { database } = call.session
  checkFlush(call)
  const range = database === 0 ? { except: databasePrefix(null) } : { prefix: databasePrefix(database) }
  const operations = [clearCommand(range)]
  if (call.isQueued) {
    return writing(operations, (out, results) => (results.every(isDone) ? out.ok() : out.error(TOO_MANY)))
  }
  const more: Plan['more'] = (_, results) => (results.every(isDone) ? null : deletion(database, 0))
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

function checkFlush(call: RedisCall): void {
  if (call.count > 2 || (call.count === 2 && !/^A?SYNC$/.test(call.word(1)))) throw new RedisError(SYNTAX)
}

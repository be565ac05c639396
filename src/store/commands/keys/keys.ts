import { equalBytes } from '../../../core/base/bytes.ts'
import { Code } from '../../encoding/commands.ts'
import { DATABASES, storedKey } from '../../encoding/databases.ts'
import { copyCollection } from '../../keyspace/collection.ts'
import { type Arguments, ReplyError, SYNTAX } from '../handler/arguments.ts'
import type { CommandContext } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { type KeySpec, reads, writes } from '../handler/key-specs.ts'
import { findKey } from '../handler/values.ts'

/** The destination of `COPY` is in the database that its option `DB` names. */
const COPY_KEYS: KeySpec = {
  ...reads(1, 2),
  isWritten: (index) => index === 1,
  bind(call, database) {
    const [source, target] = [call.args[1] as Uint8Array, call.args[2] as Uint8Array]
    const keys = [storedKey(database, source), storedKey(copyOptions(call, 3).database ?? database, target)]
    return { keys, args: call.args.slice(3), isWide: false }
  },
}

/** `MOVE` writes the same name in two databases. */
const MOVE_KEYS: KeySpec = {
  ...writes(1),
  min: 2,
  max: 2,
  bind(call, database) {
    const keys = [database, databaseAt(call, 2)].map((one) => storedKey(one, call.args[1] as Uint8Array))
    return { keys, args: call.args.slice(2), isWide: false }
  },
}

/** The commands on keys of any type. */
export const KEYS: Declarations = {
  del: {
    spec: [-2, writes(1, -1), 'write deletes'],
    help: ['key [key …]', 'Deletes keys.'],
    event: 'del',
    opcode: Code.delete,
    run: deleteAll,
  },
  unlink: {
    spec: [-2, writes(1, -1), 'write fast deletes'],
    help: ['key [key …]', 'Deletes keys.'],
    event: 'del',
    opcode: Code.delete,
    run: deleteAll,
  },
  exists: {
    spec: [-2, reads(1, -1), 'readonly fast'],
    help: ['key [key …]', 'Counts the keys that exist.'],
    run: countExisting,
  },
  touch: {
    spec: [-2, reads(1, -1), 'readonly fast'],
    help: ['key [key …]', 'Counts the keys that exist.'],
    run: countExisting,
  },
  rename: {
    spec: [3, writes(1, 2), 'write'],
    help: ['key new-key', 'Renames a key.'],
    event: 'rename_to',
    run: (context) => {
      checkSource(context)
      transfer(context, { replaces: true, isCopy: false })
      context.out.ok()
    },
  },
  renamenx: {
    spec: [3, writes(1, 2), 'write fast'],
    help: ['key new-key', 'Renames a key if the new key does not exist.'],
    event: 'rename_to',
    run: (context) => {
      checkSource(context)
      context.out.integer(transfer(context, { replaces: false, isCopy: false }) ? 1 : 0)
    },
  },
  copy: {
    spec: [-3, COPY_KEYS, 'write denyoom'],
    help: ['key new-key [DB index] [REPLACE]', 'Copies a value.'],
    event: 'copy_to',
    run: (context) => {
      const { replaces } = copyOptions(context, 0)
      if (isSameKey(context)) throw new ReplyError(SAME)
      context.out.integer(transfer(context, { replaces, isCopy: true }) ? 1 : 0)
    },
  },
  move: {
    spec: [3, MOVE_KEYS, 'write fast'],
    help: ['key index', 'Moves a key to another database.'],
    event: 'move_to',
    run: (context) => {
      if (isSameKey(context)) throw new ReplyError(SAME)
      context.out.integer(transfer(context, { replaces: false, isCopy: false }) ? 1 : 0)
    },
  },
}

const SAME = 'ERR source and destination objects are the same'

function deleteAll({ keyspace, keys, out }: CommandContext): void {
  let count = 0
  for (const key of keys) if (keyspace.remove(key, 0, key.length)) count++
  out.integer(count)
}

function countExisting({ keyspace, keys, out }: CommandContext): void {
  let count = 0
  for (const key of keys) if (keyspace.find(key, 0, key.length) >= 0) count++
  out.integer(count)
}

/** Parses the number of a database. */
export function databaseAt(call: Arguments, at: number): number {
  const database = call.number(at)
  if (database < 0 || database >= DATABASES) throw new ReplyError('ERR DB index is out of range')
  return database
}

function copyOptions(call: Arguments, first: number): { readonly database: number | null; readonly replaces: boolean } {
  let database: number | null = null
  let replaces = false
  for (let at = first; at < call.args.length; at++) {
    const option = call.word(at)
    if (option === 'REPLACE') replaces = true
    else if (option === 'DB' && at + 1 < call.args.length) database = databaseAt(call, ++at)
    else throw new ReplyError(SYNTAX)
  }
  return { database, replaces }
}

function checkSource(context: CommandContext): void {
  if (findKey(context).entry < 0) throw new ReplyError('ERR no such key')
}

function isSameKey({ keys }: CommandContext): boolean {
  const [source, target] = keys as [Uint8Array, Uint8Array]
  return equalBytes(source, 0, source.length, target, 0, target.length)
}

/** Moves or copies the value and the TTL of the first key to the second. Returns whether it did. */
function transfer(context: CommandContext, { replaces, isCopy }: { replaces: boolean; isCopy: boolean }): boolean {
  const { keyspace } = context
  const [source, target] = context.keys as [Uint8Array, Uint8Array]
  const { entry } = findKey(context)
  if (entry < 0 || (!replaces && findKey(context, 1).entry >= 0)) return false
  if (isSameKey(context)) return true
  if (!isCopy) keyspace.events?.report(source, context.name === 'move' ? 'move_from' : 'rename_from')
  const { records } = keyspace
  const isCollection = records.isCollection(entry)
  // Any previous value of the target key is deleted as a whole.
  if (isCollection) keyspace.removeSilently(target, 0, target.length)
  const present = records.bytes(entry).subarray(records.valueStart(entry), records.valueEnd(entry))
  const value = isCollection && isCopy ? copyCollection(keyspace, entry) : present
  keyspace.put(
    target,
    0,
    target.length,
    value,
    0,
    value.length,
    records.expiresAt(entry),
    records.stamp(entry),
    isCollection,
  )
  if (!isCopy) keyspace.remove(source, 0, source.length, null)
  return true
}

import { TYPES } from '../../../store/collections/collection.ts'
import { DATABASES, databasePrefix, shownKey } from '../../../store/databases.ts'
import { effortOf, matches } from '../../../store/glob.ts'
import { readScan, readSizes, ScanType, scanCommand, sizesCommand } from '../../../store/queries.ts'
import { Role } from '../../../store/roles.ts'
import type { CommandGroup, RedisCall } from '../call.ts'
import { type Plan, RedisError, SYNTAX } from '../plan.ts'
import type { RespWriter } from '../reply.ts'
import type { RedisSession } from '../session.ts'
import { row } from '../table.ts'

/** Commands that read many keys. Each runs alone in its group, and never in a transaction. */
export const SCANS: CommandGroup = {
  name: 'generic',
  commands: [
    row(
      ['scan', -2, 'readonly no_multi'],
      ['cursor [MATCH pattern] [COUNT count] [TYPE type]', 'Iterates over the keys.'],
      scan,
    ),
    row(['keys', 2, 'readonly no_multi'], ['pattern', 'Returns all keys that match a pattern.'], keys),
    row(['randomkey', 1, 'readonly no_multi'], ['', 'Returns a random key.'], randomKey),
    row(['dbsize', 1, 'readonly no_multi'], ['', 'Counts the keys of the database.'], dbSize),
  ],
}

/** The maximum number of keys per scan step. */
export const MAX_KEYS = 1000
const FEW = 10
const MAX_STEP_EFFORT = 4096

/** The memory limit for the result of `KEYS`, including a per-key overhead. */
const MAX_ALL_BYTES = 256 << 20
const KEY_COST_BYTES = 100
const TOO_MANY = 'ERR too many matching keys: use SCAN'

/** Cursors are below this. */
const END = 2 ** 32

export function query(command: Uint8Array, plan: Pick<Plan, 'reply' | 'more' | 'isFiltered' | 'effort'>): Plan {
  return { operations: [command], reads: true, budget: 0, isAlone: true, ...plan }
}

/** The store command for one scan step over a database. */
export function step(database: number, cursor: number, count: number, type: number = ScanType.any): Uint8Array {
  return scanCommand(cursor, count, database === 0 ? '' : databasePrefix(database), type)
}

/** The number of keys per step: the costlier the pattern, the fewer. */
function keysFor(pattern: Uint8Array): number {
  return Math.min(MAX_KEYS, Math.floor(MAX_STEP_EFFORT / Math.max(1, effortOf(pattern))))
}

/** Decodes a scan step: the next cursor, and the keys that the client may read, without their database prefix. */
function readStep(
  result: Uint8Array,
  { database, principal }: RedisSession,
): { readonly cursor: number; readonly found: Uint8Array[] } {
  const { cursor, keys } = readScan(result)
  const { roles } = principal
  const readable = keys.filter((key) => roles.has(Role.read, key))
  return { cursor, found: readable.flatMap((key) => shownKey(database, key) ?? []) }
}

function scan(call: RedisCall): Plan {
  const { session } = call
  const { database } = session
  const cursor = call.number(1, 0, END - 1, 'ERR invalid cursor')
  let [pattern, count, type]: [Buffer | null, number, number] = [null, FEW, ScanType.any]
  for (let at = 2; at < call.count; at += 2) {
    const option = call.word(at)
    if (at + 1 === call.count) throw new RedisError(SYNTAX)
    if (option === 'MATCH') pattern = call.pattern(at + 1)
    else if (option === 'COUNT') {
      count = call.number(at + 1, -Infinity, Infinity)
      if (count < 1) throw new RedisError(SYNTAX)
    } else if (option === 'TYPE') type = typeOf(call.word(at + 1).toLowerCase())
    else throw new RedisError(SYNTAX)
  }
  const max = Math.min(count, pattern === null ? MAX_KEYS : keysFor(pattern))
  return query(step(database, cursor, max, type), {
    isFiltered: true,
    effort: pattern === null ? 1 : 1 + effortOf(pattern),
    reply(out, _, result) {
      const { cursor, found } = readStep(result, session)
      out.array(2)
      out.text(String(cursor))
      writeKeys(
        out,
        found.filter((key) => pattern === null || matches(pattern, key)),
      )
    },
  })
}

const TYPE_NAMES: readonly string[] = ['string', ...TYPES]

/** An unknown type matches no key. */
function typeOf(name: string): number {
  const at = TYPE_NAMES.indexOf(name)
  return at < 0 ? ScanType.none : ScanType.string + at
}

function writeKeys(out: RespWriter, keys: readonly Uint8Array[]): void {
  out.array(keys.length)
  for (const key of keys) out.bytes(key)
}

function keys(call: RedisCall): Plan {
  const { session } = call
  const { database } = session
  const pattern = call.pattern(1)
  const max = keysFor(pattern)
  const all: Uint8Array[] = []
  let bytes = 0
  const walk = (from: number): Plan =>
    query(step(database, from, max), {
      isFiltered: true,
      effort: 1 + effortOf(pattern),
      more(result) {
        const { cursor, found } = readStep(result, session)
        for (const key of found) {
          if (!matches(pattern, key)) continue
          all.push(key.slice())
          bytes += key.length + KEY_COST_BYTES
        }
        return cursor === 0 || bytes > MAX_ALL_BYTES ? null : walk(cursor)
      },
      reply: (out) => (bytes > MAX_ALL_BYTES ? out.error(TOO_MANY) : writeKeys(out, all)),
    })
  return walk(0)
}

function randomKey(call: RedisCall): Plan {
  const { session } = call
  const { database } = session
  const first = Math.floor(call.port.runtime.random() * END)
  let key: Uint8Array | null = null
  const walk = (from: number, isAgain: boolean): Plan =>
    query(step(database, from, FEW), {
      isFiltered: true,
      more(result) {
        const { cursor, found } = readStep(result, session)
        key = found[Math.floor(call.port.runtime.random() * found.length)]?.slice() ?? null
        if (key !== null || (isAgain && (cursor === 0 || cursor > first))) return null
        return walk(cursor, isAgain || cursor === 0)
      },
      reply: (out) => (key === null ? out.nothing() : out.bytes(key)),
    })
  return walk(first, first === 0)
}

function dbSize(call: RedisCall): Plan {
  const { database } = call.session
  return query(sizesCommand(), { reply: (out, _, result) => out.integer(sizesOf(result)[database] as number) })
}

/** The number of keys in each database, from the result of a sizes query. */
export function sizesOf(result: Uint8Array): number[] {
  const { all, marked } = readSizes(result)
  const others = marked.slice(1, DATABASES)
  // Keys that belong to no other database are in database 0.
  return [all - marked.slice(1).reduce((sum, count) => sum + count, 0), ...others]
}

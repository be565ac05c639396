// A SQLite database as a state machine. A command is the name of a statement with its parameters, in JSON.
import { DatabaseSync } from 'node:sqlite'
import type { StateMachine } from 'epaxos/consensus'
import { execute, open, Refusal, transaction } from './database.ts'

export interface Version {
  /** The SQL that runs once, in one transaction, when the cluster reaches this version. */
  readonly migration: string
  /** The statements that this version adds or replaces. One that starts with SELECT is a read, and must remain one. */
  readonly statements: Readonly<Record<string, string>>
}

/** The replica copies each chunk several times, so one large chunk would cost more memory. */
const CHUNK_BYTES = 64 << 10

const BUILT_IN = {
  lastMigration: 'SELECT version, error FROM migrations ORDER BY version DESC LIMIT 1',
  retryMigration: 'DELETE FROM migrations WHERE error IS NOT NULL',
}

export function command(name: string, parameters: object = {}): Uint8Array {
  return Buffer.from(JSON.stringify([name, parameters]))
}

/**
 * The index of a version is its number. A result is `{ rows }`, or `{ error }` if nothing has changed, in JSON. Rows
 * have integers from 2⁵³ on as strings, and blobs in base64.
 */
export function sqliteMachine(versions: readonly Version[]): StateMachine & { isRead(name: string): boolean } {
  let version = 0
  let statements = new Map<string, string>()
  let db = new DatabaseSync(':memory:')
  db.exec('CREATE TABLE migrations (version INTEGER PRIMARY KEY, error TEXT)')
  load(db.serialize())

  function load(image: Uint8Array): void {
    const next = open(image)
    db.close()
    db = next
  }

  /** A failure is recorded too. Otherwise a replica that restarts would try again, on other data than its peers. */
  function migrate(): void {
    const last = db.prepare(BUILT_IN.lastMigration).get() ?? { version: -1, error: null }
    const next = Number(last.version) + 1
    if (last.error !== null || next > version) return
    // Foreign keys are checked at the end, so that rebuilding a table does not delete the rows that refer to it.
    db.exec('PRAGMA foreign_keys = OFF')
    const { error = null } = transaction(db, () => {
      db.exec(versions[next].migration)
      if (db.prepare('PRAGMA foreign_key_check').get()) throw new Refusal('FOREIGN KEY constraint failed')
      return []
    })
    db.prepare('INSERT INTO migrations VALUES (?, ?)').run(next, error)
    // Pragmas and temporary tables would last only until a restart, so all replicas drop them now.
    load(db.serialize())
    migrate()
  }

  const isRead = (name: string) => /^\s*SELECT\b/i.test(statements.get(name) ?? '')

  function check(name: string, given: object | null) {
    const sql = statements.get(name)
    if (sql === undefined) throw new Refusal(`statement ${name} not found in version ${version}`)
    const parameters = Object.entries(given ?? {}).map(([key, value]) => [key, toSql(key, value)])
    return { sql, parameters: Object.fromEntries(parameters) }
  }

  return {
    isRead,

    // An unknown statement or an invalid value throws here, and never reaches the log. With one key, all writes execute
    // in the same order.
    footprint(bytes, start, end, keys) {
      const [name, given] = JSON.parse(new TextDecoder().decode(bytes.subarray(start, end)))
      check(name, given)
      if (isRead(name)) keys.read('database')
      else keys.write('database')
    },

    apply(bytes, start, end, result) {
      const [name, given] = JSON.parse(new TextDecoder().decode(bytes.subarray(start, end)))
      const outcome = transaction(db, () => {
        const { sql, parameters } = check(name, given)
        return execute(db, sql, parameters)
      })
      if (name === 'retryMigration') migrate()
      result.text(JSON.stringify(outcome, toJson))
    },

    *snapshot() {
      // Bytes 96 to 99 name the release of SQLite that wrote last, which may differ between replicas.
      const image = db.serialize().fill(0, 96, 100)
      for (let at = 0; at < image.length; at += CHUNK_BYTES) yield image.subarray(at, at + CHUNK_BYTES)
    },

    restore(chunks) {
      // The header has the page size and the number of pages. Collecting all chunks first would take more memory.
      const [first] = chunks
      const header = Buffer.from(first)
      const image = new Uint8Array(header.readUInt16BE(16) * header.readUInt32BE(28))
      let at = 0
      for (const chunk of chunks) {
        image.set(chunk, at)
        at += chunk.length
      }
      load(image)
      // The first checkpoint of a version may have been taken before its migration.
      migrate()
    },

    versioning: {
      version: versions.length - 1,
      // The order is reversed, so that each name maps to the first version that has it.
      names: Object.fromEntries(
        versions.flatMap((one, since) => Object.keys(one.statements).map((name) => [name, since])).reverse(),
      ),
      useVersion({ machine }) {
        version = machine
        const inEffect = versions.slice(0, version + 1).map((one) => one.statements)
        statements = new Map([...inEffect, BUILT_IN].flatMap(Object.entries))
        migrate()
      },
    },

    lifecycle: { endBatch() {}, close: () => db.close() },
  }
}

function toSql(key: string, value: unknown): string | number | bigint | null {
  // node:sqlite of Node 26 binds every number as a float, so `'user:' || ?` would yield `user:7.0`.
  if (typeof value === 'number') return Number.isSafeInteger(value) ? BigInt(value) : value
  if (value === null || (typeof value === 'string' && !value.includes('\0'))) return value
  throw new Refusal(`invalid ${key}: must be a number, null, or a string without NUL`)
}

function toJson(_key: string, value: unknown): unknown {
  if (typeof value === 'bigint') return Number.isSafeInteger(Number(value)) ? Number(value) : String(value)
  return value instanceof Uint8Array ? Buffer.from(value).toString('base64') : value
}

// A SQLite database as a state machine. A command is the name of a statement with its parameters, in JSON.
import { DatabaseSync } from 'node:sqlite'
import type { StateMachine } from 'epaxos/consensus'

// Snapshots hold rows as JSON, so the columns are text and safe integers, and the first is the primary key.
const TABLES = ['accounts']
const SCHEMA = `
  CREATE TABLE IF NOT EXISTS accounts (
    name TEXT PRIMARY KEY,
    balance INTEGER NOT NULL CHECK (balance BETWEEN 0 AND ${Number.MAX_SAFE_INTEGER})
  ) STRICT, WITHOUT ROWID`

// The statements are fixed, because SQL from a client could use random(), the time, or COMMIT.
const STATEMENTS = new Map([
  [
    'deposit',
    `INSERT INTO accounts VALUES (:name, :amount)
     ON CONFLICT DO UPDATE SET balance = balance + excluded.balance`,
  ],
  [
    'transfer',
    `UPDATE accounts SET balance = balance + iif(name = :to, :amount, -:amount)
     WHERE name IN (:from, :to) AND :amount > 0 AND (SELECT count(*) FROM accounts WHERE name IN (:from, :to)) = 2`,
  ],
  ['balance', 'SELECT balance FROM accounts WHERE name = :name'],
  ['total', 'SELECT count(*) AS accounts, total(balance) AS balance FROM accounts'],
])

/** The one key of all footprints: writes execute in the same order everywhere, and reads wait only for writes. */
const DATABASE = new TextEncoder().encode('database')

const SQLITE_CONSTRAINT = 19

export function command(name: string, parameters: object = {}): Uint8Array {
  return Buffer.from(JSON.stringify([name, parameters]))
}

export function isRead(name: string): boolean {
  return STATEMENTS.get(name)?.startsWith('SELECT') === true
}

/** Opens the database. The replica overwrites it at every start, and closes it. */
export function sqliteMachine(file: string): StateMachine {
  const db = new DatabaseSync(file)
  db.exec(SCHEMA)
  let isInTransaction = false

  function run({ name, sql, parameters }: Call): object {
    if (isRead(name)) return { rows: db.prepare(sql).all(parameters) }
    if (!isInTransaction) db.exec('BEGIN')
    isInTransaction = true
    try {
      return { changes: db.prepare(sql).run(parameters).changes }
    } catch (error) {
      // A constraint fails on every replica, and undoes only its statement. A full disk must stop this replica.
      if (isConstraintError(error)) return { error: error.message }
      throw error
    }
  }

  return {
    footprint(bytes, start, end, keys) {
      if (isRead(parse(bytes.subarray(start, end)).name)) keys.read(DATABASE, 0, DATABASE.length)
      else keys.write(DATABASE, 0, DATABASE.length)
    },

    apply(bytes, start, end, result) {
      result.text(JSON.stringify(run(parse(bytes.subarray(start, end)))))
    },

    // The bytes of the file depend on when each replica has committed, so a snapshot lists the rows instead.
    *snapshot() {
      for (const table of TABLES) {
        for (const row of db.prepare(`SELECT * FROM ${table} ORDER BY 1`).all())
          yield Buffer.from(`${JSON.stringify([table, ...Object.values(row)])}\n`)
      }
    },

    restore(chunks) {
      const lines = Buffer.concat([...chunks])
        .toString()
        .split('\n')
      db.exec('BEGIN')
      try {
        for (const table of TABLES) db.exec(`DELETE FROM ${table}`)
        for (const line of lines.slice(0, -1)) {
          const [table, ...values]: (string | number)[] = JSON.parse(line)
          db.prepare(`INSERT INTO ${table} VALUES (${values.map(() => '?')})`).run(...values)
        }
      } catch (error) {
        db.exec('ROLLBACK')
        throw error
      }
      db.exec('COMMIT')
    },

    lifecycle: {
      endBatch() {
        if (isInTransaction) db.exec('COMMIT')
        isInTransaction = false
      },
      close: () => db.close(),
    },
  }
}

interface Call {
  readonly name: string
  readonly sql: string
  readonly parameters: Record<string, string | number | bigint>
}

/** Throws for an invalid command. `footprint` calls it first, so such a command never reaches the log. */
function parse(bytes: Uint8Array): Call {
  const [name, given]: [string, Record<string, unknown>] = JSON.parse(new TextDecoder().decode(bytes))
  const sql = STATEMENTS.get(name)
  if (sql === undefined) throw new Error(`unknown statement ${name}`)
  const parameters: Call['parameters'] = {}
  for (const [, key = ''] of sql.matchAll(/:(\w+)/g)) {
    const value = given[key]
    // node:sqlite binds every number as a float.
    if (typeof value === 'number') parameters[key] = Number.isSafeInteger(value) ? BigInt(value) : value
    else if (typeof value === 'string' && !value.includes('\0')) parameters[key] = value
    else throw new Error(`invalid ${key}: must be a number, or a string without NUL`)
  }
  return { name, sql, parameters }
}

function isConstraintError(error: unknown): error is Error {
  return error instanceof Error && 'errcode' in error && Number(error.errcode) % 256 === SQLITE_CONSTRAINT
}

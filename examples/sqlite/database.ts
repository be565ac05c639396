// A SQLite database in memory that behaves in the same way on every replica.
import { DatabaseSync, type SQLInputValue } from 'node:sqlite'

/** With pages of 4 KiB, this is just below the 1 GiB to which SQLite lets a deserialized database grow. */
const MAX_PAGES = 250_000
const MAX_ROW_BYTES = 16 << 20

/** SQLITE_ERROR, FULL, TOOBIG, CONSTRAINT and MISMATCH. Other errors, such as NOMEM, may strike only one replica. */
const DETERMINISTIC_ERRORS = [1, 13, 18, 19, 20]

const DATE_FUNCTIONS = ['date', 'time', 'datetime', 'julianday', 'unixepoch', 'strftime', 'timediff']
const REFUSED_FUNCTIONS = `current_date current_time current_timestamp random randomblob
  changes total_changes last_insert_rowid sqlite_version sqlite_source_id`.split(/\s+/)

/** An error that every replica raises for the same command. */
export class Refusal extends Error {}

/** Opens a copy of an image from `serialize`. The settings of a connection are not in the image, and belong here. */
export function open(image: Uint8Array): DatabaseSync {
  const db = new DatabaseSync(':memory:', { readBigInts: true, limits: { length: MAX_ROW_BYTES } })
  for (const name of REFUSED_FUNCTIONS) {
    db.function(name, { varargs: true }, () => {
      throw new Refusal(`non-deterministic use of ${name}()`)
    })
  }
  for (const name of DATE_FUNCTIONS)
    db.function(name, { varargs: true, deterministic: true, useBigIntArguments: true }, (...args) => date(name, args))
  db.deserialize(image)
  db.exec(`PRAGMA max_page_count = ${MAX_PAGES}; PRAGMA temp_store = MEMORY`)
  return db
}

/** Commits what `run` does, or rolls it back and returns the error. Throws an error that peers may not get. */
export function transaction(db: DatabaseSync, run: () => object[]): { rows?: object[]; error?: string } {
  db.exec('BEGIN')
  try {
    const rows = run()
    db.exec('COMMIT')
    return { rows }
  } catch (error) {
    if (db.isTransaction) db.exec('ROLLBACK')
    const { code, errcode = 0, message } = error as Error & { code?: string; errcode?: number }
    // node:sqlite itself refuses `:name` beside `@name`, in words that depend on its version.
    if (code === 'ERR_INVALID_STATE' || code === 'ERR_INVALID_ARG_VALUE') return { error: 'invalid statement' }
    if (error instanceof Refusal || DETERMINISTIC_ERRORS.includes(errcode % 256)) return { error: message }
    throw error
  }
}

/** Runs a statement. It ignores parameters that the statement does not have, and refuses to run without one it has. */
export function execute(db: DatabaseSync, sql: string, parameters: Record<string, SQLInputValue>): object[] {
  // In Node 24, node:sqlite can corrupt its memory on some other texts.
  if (!/^\s*[a-z]/i.test(sql)) throw new Refusal('invalid statement: must start with a keyword')
  const statement = db.prepare(sql)
  statement.setAllowUnknownNamedParameters(true)
  // `iterate` binds without running. In the expanded SQL, each parameter that is still unbound then adds a NULL.
  statement.iterate(Object.fromEntries(Object.keys(parameters).map((key) => [key, 0])))
  const nulls = (text: string) => text.split(/(?<![:@$]\w*)NULL/).length
  if (nulls(statement.expandedSQL) > nulls(statement.sourceSQL)) throw new Refusal(`missing parameter of ${sql}`)
  return statement.all(parameters)
}

const dates = new DatabaseSync(':memory:', { readBigInts: true })

/** Evaluates a date function in a generated column, where SQLite refuses to read the clock or the time zone. */
function date(name: string, args: SQLInputValue[]): SQLInputValue {
  const table = `${name}${args.length}`
  const columns = args.map((_, i) => `arg${i}`)
  dates.exec(`CREATE TABLE IF NOT EXISTS ${table} (${['id PRIMARY KEY', ...columns]}, value AS (${name}(${columns})))`)
  const insert = dates.prepare(`REPLACE INTO ${table} VALUES (0${', ?'.repeat(args.length)}) RETURNING value`)
  return insert.get(...args)?.value ?? null
}

import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { ErrorCode, restoreBackup } from '../../../src/consensus/index.ts'
import { sideBySide } from '../../support/side-by-side.ts'
import { rejects } from '../../support/throws.ts'
import { until } from '../../support/until.ts'
import { some } from '../../support/volumes.ts'
import { sqliteMachine, withCluster } from './sqlite-cluster.ts'

const test = sideBySide('the SQLite example with other schemas', 6)

/** The writes run three times, with `:n` from 1 to 3. Then `read` must return `value`. */
const FEATURES: Record<string, { schema: string; writes: string[]; read: string; value: unknown }> = {
  AUTOINCREMENT: {
    schema: 'CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, n)',
    writes: ['INSERT INTO t (n) VALUES (:n), (0)', 'DELETE FROM t WHERE n = 0'],
    read: 'SELECT group_concat(id) FROM t',
    value: '1,3,5',
  },
  'a trigger': {
    schema: `CREATE TABLE t (id PRIMARY KEY, balance);
      CREATE TRIGGER fee AFTER INSERT ON t BEGIN UPDATE t SET balance = balance - 1 WHERE id = new.id; END`,
    writes: ['INSERT INTO t VALUES (:n, 100)'],
    read: 'SELECT sum(balance) FROM t',
    value: 297,
  },
  'a generated column': {
    schema: 'CREATE TABLE t (n PRIMARY KEY, twice AS (2 * n) STORED)',
    writes: ['INSERT INTO t VALUES (:n)'],
    read: 'SELECT sum(twice) FROM t',
    value: 12,
  },
  'LIMIT 1 with a tie': {
    schema: 'CREATE TABLE t (name TEXT PRIMARY KEY, rank)',
    writes: [`INSERT INTO t VALUES ('z' || :n, 0), ('a' || :n, 0)`],
    read: 'SELECT name FROM t ORDER BY rank LIMIT 1',
    value: 'z1',
  },
  'ON DELETE CASCADE': {
    schema: 'CREATE TABLE p (id PRIMARY KEY); CREATE TABLE c (id REFERENCES p ON DELETE CASCADE)',
    writes: ['INSERT INTO p VALUES (:n)', 'INSERT INTO c VALUES (:n)', 'DELETE FROM p WHERE id < :n'],
    read: 'SELECT group_concat(id) FROM c',
    value: '3',
  },
  'full-text search': {
    schema: 'CREATE VIRTUAL TABLE t USING fts5(body)',
    writes: [`INSERT INTO t VALUES ('red fox ' || :n), ('blue whale')`, 'DELETE FROM t WHERE rowid = 1'],
    read: `SELECT group_concat(body) FROM t WHERE t MATCH 'fox'`,
    value: 'red fox 2,red fox 3',
  },
  'JSONB with a 64-bit integer': {
    schema: 'CREATE TABLE t (doc BLOB)',
    writes: [`INSERT INTO t VALUES (jsonb_set('{"id":0}', '$.id', 9007199254740992 + :n))`],
    read: `SELECT max(doc ->> 'id') FROM t`,
    value: '9007199254740995',
  },
  'a view with a window function': {
    schema: 'CREATE TABLE t (n); CREATE VIEW v AS SELECT sum(n) OVER (ORDER BY n) AS running FROM t',
    writes: ['INSERT INTO t VALUES (:n / 2.0)'],
    read: 'SELECT group_concat(running) FROM v',
    value: '0.5,1.5,3.0',
  },
  'an index on a date, with planner statistics': {
    schema: `CREATE TABLE t (at); CREATE INDEX due ON t (date(at, 'unixepoch', '+1 month'))`,
    writes: ['INSERT INTO t VALUES (86400 * :n)', 'ANALYZE'],
    read: `SELECT strftime('%d %H:%M', at, 'unixepoch') FROM t WHERE date(at, 'unixepoch', '+1 month') = '1970-02-03'`,
    value: '03 00:00',
  },
  'a blob in a table WITHOUT ROWID': {
    schema: 'CREATE TABLE t (id BLOB PRIMARY KEY) WITHOUT ROWID',
    writes: [`INSERT INTO t VALUES (unhex('ff000' || :n))`],
    read: 'SELECT max(id) FROM t',
    value: '/wAD',
  },
}

for (const [feature, { schema, writes, read, value }] of some('SQL features', Object.entries(FEATURES), 3)) {
  const statements = { ...Object.fromEntries(writes.entries()), read: `SELECT (${read}) AS value` }
  test(`${feature} survives a restart and the replacement of a member`, () =>
    withCluster([{ migration: schema, statements }], async (cluster) => {
      async function write(id: number, n: number): Promise<void> {
        for (const name of writes.keys()) assert.is((await cluster.call(id, `${name}`, { n })).error, undefined)
      }
      await write(0, 1)
      await cluster.checkpoint(1)
      await cluster.restart(1)
      await write(1, 2)
      await cluster.replace()
      await write(3, 3)
      await cluster.expect('read', [{ value }])
    }))
}

const GUARDED = `CREATE TABLE t (id INTEGER PRIMARY KEY, value, parent REFERENCES t DEFERRABLE INITIALLY DEFERRED);
  CREATE TABLE stamped (n, at DEFAULT CURRENT_TIMESTAMP);
  CREATE TRIGGER guard AFTER INSERT ON t BEGIN SELECT CASE new.value
    WHEN 'rollback' THEN RAISE(ROLLBACK, 'raised') WHEN 'fail' THEN RAISE(FAIL, 'raised') WHEN 'dice' THEN random()
  END; END`

const inserting = (...values: string[]) => values.map((value) => `INSERT INTO t (value) VALUES (1), (${value})`)

const FAILURES: Record<string, [error: RegExp, statements: string[]]> = {
  'text for an INTEGER PRIMARY KEY': [/datatype mismatch/, ['INSERT INTO t (id) VALUES (:text)']],
  'a violated deferred foreign key': [/FOREIGN KEY/, ['INSERT INTO t (parent) VALUES (999)']],
  'RAISE in a trigger': [/raised/, inserting(`'rollback'`, `'fail'`)],
  'an error in an expression': [
    /overflow|malformed JSON|too big|no such column/,
    inserting('abs(-9223372036854775807 - 1)', 'json(:text)', 'zeroblob(17000000)', 'typo'),
  ],
  'a use of the clock, chance or the connection': [
    /non-deterministic use/,
    [
      'INSERT INTO stamped (n) VALUES (1)',
      ...inserting('CURRENT_DATE', 'CURRENT_TIME', `date('now')`, 'julianday(:text)', 'time()', `strftime('%s')`),
      ...inserting(`unixepoch('subsec')`, `datetime(0, 'unixepoch', 'localtime')`, `timediff('2000-01-01', :text)`),
      ...inserting(`'dice'`, 'randomblob(1)', 'last_insert_rowid()', 'changes()', 'total_changes()'),
    ],
  ],
}

for (const [failure, [error, failing]] of Object.entries(FAILURES)) {
  const statements = {
    ...Object.fromEntries(failing.entries()),
    add: 'INSERT INTO t DEFAULT VALUES',
    count: 'SELECT count(*) AS count FROM t',
  }
  test(`${failure} is a result, and undoes only its own statement`, () =>
    withCluster([{ migration: GUARDED, statements }], async (cluster) => {
      for (const [name, sql] of failing.entries()) {
        const results = await Promise.all(['add', `${name}`, 'add'].map((one) => cluster.call(0, one, { text: 'NOW' })))
        assert.match(results[1]?.error ?? '', error, `${sql}: ${JSON.stringify(results)}`)
      }
      await cluster.restart(1)
      await cluster.expect('count', [{ count: 2 * failing.length }])
    }))
}

const FIRST = {
  migration: 'CREATE TABLE t (id INTEGER PRIMARY KEY, n)',
  statements: {
    add: 'INSERT INTO t (n) VALUES (10)',
    trim: 'DELETE FROM t WHERE id > 1',
    sum: 'SELECT sum(n) AS sum FROM t',
  },
}
const BONUS = {
  migration: 'ALTER TABLE t RENAME n TO amount; UPDATE t SET amount = amount + 50',
  statements: {
    add: 'INSERT INTO t (amount) VALUES (1)',
    sum: 'SELECT sum(amount) AS sum FROM t',
    double: 'UPDATE t SET amount = 2 * amount',
  },
}

test('a new member takes the schema from the snapshot, not from its own release', () =>
  withCluster([FIRST], async (cluster) => {
    const trigger = 'CREATE TRIGGER bonus AFTER INSERT ON t BEGIN UPDATE t SET n = n + 50; END'
    cluster.versions = [FIRST, { migration: trigger, statements: {} }]
    await cluster.replace()
    await cluster.call(3, 'add')
    await cluster.expect('sum', [{ sum: 10 }])
  }))

test('SQLite decides what is a parameter, and no statement stops a replica', () => {
  const statements = {
    inComment: 'INSERT INTO t VALUES (:n) /* not :other */',
    afterApostrophe: `INSERT INTO t /* the customer's */ VALUES (:n + length(''))`,
    inName: 'INSERT INTO t SELECT :n AS ":other"',
    otherPrefix: 'INSERT INTO t VALUES (@n)',
    anonymous: 'INSERT INTO t VALUES (?)',
    twoPrefixes: 'INSERT INTO t VALUES (:n + @n)',
    missing: 'INSERT INTO t VALUES (:isNULL)',
    noKeyword: '/* first */ INSERT INTO t VALUES (:n)',
    all: 'SELECT group_concat(quote(n)) AS n FROM t',
  }
  return withCluster([{ migration: 'CREATE TABLE t (n DEFAULT NULL)', statements }], async (cluster) => {
    for (const [n, name] of ['inComment', 'afterApostrophe', 'inName', 'otherPrefix'].entries())
      assert.equal(await cluster.call(0, name, { n, other: 9 }), { rows: [] }, name)
    assert.equal(await cluster.call(0, 'inComment', { n: null }), { rows: [] })
    assert.match((await cluster.call(0, 'inComment', { other: 9 })).error ?? '', 'missing parameter')
    for (const name of ['anonymous', 'twoPrefixes', 'missing', 'noKeyword'])
      assert.ok((await cluster.call(0, name, { n: 9 })).error)
    await cluster.expect('all', [{ n: '0,1,2,3,NULL' }])
  })
})

test('a migration runs once, at the upgrade, and its release can be rolled back until then', () =>
  withCluster([FIRST], async (cluster) => {
    cluster.versions = [FIRST, BONUS]
    for (const id of [0, 1, 2]) await cluster.restart(id)
    await cluster.call(0, 'add')
    await rejects(cluster.call(0, 'double'), [ErrorCode.badCommand, /double not found in version 0/])
    await cluster.checkpoint(1)
    cluster.versions = [FIRST]
    await cluster.restart(1)
    await cluster.expect('sum', [{ sum: 10 }])
    cluster.versions = [FIRST, BONUS]
    await cluster.restart(1)
    await cluster.upgrade()
    await cluster.expect('sum', [{ sum: 60 }])
    await cluster.call(1, 'add')
    await cluster.restart(1)
    await cluster.call(2, 'double')
    await cluster.replace()
    await cluster.expect('sum', [{ sum: 122 }])
    await cluster.restart(0, 1, 3)
    await cluster.expect('sum', [{ sum: 122 }])
  }))

test('a member that has missed an upgrade, and a backup from before it, reach the same image', () =>
  withCluster([FIRST], async (cluster) => {
    cluster.versions = [FIRST, BONUS, { migration: BONUS.statements.double, statements: {} }]
    await cluster.restart(0, 1)
    await cluster.stop(2)
    await cluster.call(0, 'add')
    const file = await cluster.checkpoint(0)
    await cluster.upgrade()
    await cluster.restart(2)
    const image = await cluster.expect('sum', [{ sum: 120 }])
    await cluster.stop(0, 1, 2)
    for (const id of [0, 1, 2]) {
      const data = join(cluster.folder, `${id}`)
      await rm(data, { recursive: true })
      await restoreBackup({ file, data, id, replicas: 3, machine: await sqliteMachine(cluster.versions) })
    }
    await cluster.restart(0, 1, 2)
    assert.ok(image.equals(await cluster.expect('sum', [{ sum: 120 }])))
  }))

test('a migration that fails on the data changes nothing, and holds back later ones until it is retried', () =>
  withCluster([FIRST], async (cluster) => {
    for (const id of [0, 1]) await cluster.call(id, 'add')
    const migrations = ['UPDATE t SET n = n + 1; CREATE UNIQUE INDEX once ON t (n)', 'UPDATE t SET n = 2 * n']
    cluster.versions = [FIRST, ...migrations.map((migration) => ({ migration, statements: {} }))]
    await cluster.restart(0, 1, 2)
    await cluster.upgrade()
    await cluster.call(0, 'trim')
    await cluster.checkpoint(1)
    await cluster.restart(1)
    await cluster.expect('lastMigration', [{ version: 1, error: 'UNIQUE constraint failed: t.n' }])
    await cluster.expect('sum', [{ sum: 10 }])
    await cluster.call(0, 'retryMigration')
    await cluster.restart(2)
    await cluster.expect('lastMigration', [{ version: 2, error: null }])
    await cluster.expect('sum', [{ sum: 22 }])
  }))

test('a migration may rebuild a parent table, but leaves no orphan and no pragma behind', () => {
  const migrations = [
    `CREATE TABLE p (id PRIMARY KEY); CREATE TABLE c (id REFERENCES p ON DELETE CASCADE);
     INSERT INTO p VALUES (1), (2); INSERT INTO c VALUES (1), (2)`,
    `CREATE TABLE q (id INT PRIMARY KEY); INSERT INTO q SELECT * FROM p; DROP TABLE p; ALTER TABLE q RENAME TO p;
     PRAGMA reverse_unordered_selects = ON`,
    'DELETE FROM p',
  ]
  const versions = migrations.map((migration) => ({ migration, statements: { all: 'SELECT id FROM c' } }))
  return withCluster(versions.slice(0, 1), async (cluster) => {
    cluster.versions = versions
    await cluster.restart(0, 1, 2)
    await cluster.upgrade()
    await cluster.expect('all', [{ id: 1 }, { id: 2 }])
    await cluster.expect('lastMigration', [{ version: 2, error: 'FOREIGN KEY constraint failed' }])
  })
})

test('a replica is outvoted if its small database differs, as after an edit of a released statement', () =>
  withCluster([FIRST], async (cluster) => {
    await cluster.call(1, 'add')
    cluster.versions = [{ ...FIRST, statements: { ...FIRST.statements, add: 'INSERT INTO t (n) VALUES (11)' } }]
    await cluster.restart(1).catch(() => {})
    await until(() => cluster.replica(1).notReady === 'the replica has failed', 'the replica to stop')
    assert.match(`${cluster.replica(0).status().warnings}`, 'the state differs')
  }))

test.run()

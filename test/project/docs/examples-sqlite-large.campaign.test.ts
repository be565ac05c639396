import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { untilDone } from '../../support/until.ts'
import { withCluster } from './sqlite-cluster.ts'

const test = suite('the SQLite example with a large database')

const VERSION = {
  migration: 'CREATE TABLE t (id INTEGER PRIMARY KEY, body TEXT)',
  statements: {
    add: `INSERT OR IGNORE INTO t VALUES (:mb, printf('%.*c', 10000000, 'x'))`,
    trim: 'DELETE FROM t WHERE id = 0',
    size: 'SELECT sum(octet_length(body)) / 1000000 AS mb FROM t',
  },
}

test('restarts and replaces a member with 540 MB, and is full at the same write on all replicas', () =>
  withCluster([VERSION], async (cluster) => {
    // A snapshot blocks all replicas of this process, which may take that for a pause. So the writes are idempotent.
    const call = (id: number, name: string, mb: number) => untilDone(() => cluster.call(id, name, { mb }))
    for (let mb = 0; mb < 540; mb += 10) await call(0, 'add', mb)
    await cluster.checkpoint(1)
    await cluster.restart(1)
    await cluster.replace()
    await cluster.expect('size', [{ mb: 540 }])
    for (let mb = 540; mb < 1020; mb += 10) assert.equal(await call(0, 'add', mb), { rows: [] })
    for (const id of [0, 1, 3]) assert.equal(await call(id, 'add', 1020), { error: 'database or disk is full' })
    await cluster.checkpoint(1)
    await cluster.restart(1)
    for (const name of ['trim', 'add']) assert.equal(await call(1, name, 1020), { rows: [] })
    await cluster.expect('size', [{ mb: 1020 }])
  }))

test.run()

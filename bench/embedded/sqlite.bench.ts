/**
 * Measures a restart of the SQLite example: the CPU time and peak memory of a new process, until its one replica has
 * restored a checkpoint and counted all rows. `BENCH_MB` is the size of the snapshot (540), and
 * `BENCH_RUNS` the number of restarts (3). A row has about 100 bytes.
 */

import { execFileSync } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Replica } from '../../src/consensus/index.ts'
import { sqliteMachine } from '../../test/project/docs/sqlite-cluster.ts'
import { freePorts } from '../../test/support/ports.ts'
import { untilDone } from '../../test/support/until.ts'
import { sized } from '../harness/part.ts'
import { printTable } from '../harness/table.ts'

const MB = Number(process.env.BENCH_MB ?? sized(540, 2))
const RUNS = Number(process.env.BENCH_RUNS ?? sized(3, 1))
const ROWS_PER_MB = 10_000

const VERSION = {
  migration: 'CREATE TABLE accounts (name TEXT PRIMARY KEY, balance INTEGER NOT NULL) STRICT, WITHOUT ROWID',
  statements: {
    fill: `WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n LIMIT ${ROWS_PER_MB})
      INSERT OR IGNORE INTO accounts SELECT printf('%080d', :first + i), 100 FROM n`,
    count: 'SELECT count(*) AS count FROM accounts',
  },
}

const [step, directory] = process.argv.slice(2)
if (directory === undefined) await main()
else {
  const replica = await Replica.open({
    id: 0,
    peers: (await freePorts(1)).map((port) => `127.0.0.1:${port}`),
    data: directory,
    machine: await sqliteMachine([VERSION]),
    requestTimeoutMs: 600_000,
    checkpointBytesPerSecond: Number.POSITIVE_INFINITY,
  })
  await replica.ready()
  console.log(JSON.stringify(await (step === 'fill' ? fill(replica) : count(replica))))
  await replica.close()
}

async function main(): Promise<void> {
  const data = await mkdtemp(join(tmpdir(), 'epaxos-sqlite-'))
  const env = { ...process.env, BENCH_MB: `${MB}` }
  const inProcess = (name: string) =>
    JSON.parse(`${execFileSync(process.execPath, [...process.execArgv, import.meta.filename, name, data], { env })}`)
  try {
    printTable([inProcess('fill')])
    printTable(Array.from({ length: RUNS }, () => inProcess('restart')))
  } finally {
    await rm(data, { recursive: true })
  }
}

async function fill(replica: Replica): Promise<object> {
  for (let mb = 0; mb < MB; mb++)
    await untilDone(() => replica.propose(Buffer.from(JSON.stringify(['fill', { first: mb * ROWS_PER_MB }]))))
  // A backup takes a checkpoint.
  const backup = await replica.backup()
  backup.close()
  return { 'checkpoint, MB': Math.round(backup.bytes / 1e6), 'peak RSS, MiB': process.resourceUsage().maxRSS >> 10 }
}

async function count(replica: Replica): Promise<object> {
  const { rows } = JSON.parse(`${Buffer.from(await replica.query(Buffer.from('["count",{}]')))}`)
  if (rows[0].count !== MB * ROWS_PER_MB) throw new Error(`expected ${MB * ROWS_PER_MB} rows, got ${rows[0].count}`)
  const { userCPUTime, systemCPUTime, maxRSS } = process.resourceUsage()
  return { 'restart, CPU s': Math.round((userCPUTime + systemCPUTime) / 1e4) / 100, 'peak RSS, MiB': maxRSS >> 10 }
}

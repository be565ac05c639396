import { join, parse } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli } from '../../../../support/cli.ts'
import { volume } from '../../../../support/volumes.ts'
import { LiveCluster } from '../../../../system/live/cluster.ts'
import { Client, converse } from '../../compatibility/conversation.ts'
import { applicationsIn, languageOf } from '../programs.ts'
import { Account } from '../queues/account.ts'

const test = suite('Queues drain a cluster that their jobs have filled')
const FOLDER = import.meta.dirname
// To run all libraries with large jobs: EPAXOS_APPLICATIONS=. EPAXOS_LIMIT_MIB=256 EPAXOS_JOB_BYTES=100000.
const { EPAXOS_APPLICATIONS, EPAXOS_LIMIT_MIB, EPAXOS_JOB_BYTES = '1000' } = process.env
const LIMIT_BYTES = Number(EPAXOS_LIMIT_MIB ?? 16) * 2 ** 20
const BALLAST_MIB = EPAXOS_LIMIT_MIB === undefined ? 16 : 0

/** The jobs that are left count as lost after this long without progress. */
const STUCK_MS = 60_000

const PRODUCERS = 200

for (const file of applicationsIn(FOLDER, /^bullmq/)) {
  const { name } = parse(file)
  // By default, only the harder case below runs. The campaign selects all applications, and so runs both.
  if (EPAXOS_APPLICATIONS !== undefined) {
    test(`${name} starts its workers on a full cluster, and does every job once`, () => fillAndDrain(file, 0))
  }
  // A known limitation (docs/limits.md): at this limit, the producers leave less than RQ's workers need to register.
  if (name === 'rq-jobs' && EPAXOS_LIMIT_MIB === undefined) continue
  test(`${name} does every job once after ${PRODUCERS} other connections have written until they were refused`, () =>
    fillAndDrain(file, PRODUCERS))
}

async function fillAndDrain(file: string, producers: number): Promise<void> {
  const program = languageOf(file).interpreter
  // A busy machine is no reason for an error.
  const flags = ['--memory-limit-bytes', `${LIMIT_BYTES}`, '--request-timeout-ms', '30000']
  await LiveCluster.use({ flags }, async (cluster) => {
    const options = { group: true, env: { JOB_BYTES: EPAXOS_JOB_BYTES } }
    const start = (mode: string, id: number) =>
      new Cli([join(FOLDER, file), mode, `${cluster.redisPort(id)}`], options, [program])
    const ballast = Array.from({ length: BALLAST_MIB }, (_, i) => `setrange ballast:${i} 1047000 x`)
    await converse(cluster.redisPort(0), ballast)
    const producer = await start('fill', 0).exited()
    assert.is(producer.code, 0, producer.stderr)
    assert.ok(((await cluster.status(0)).memory?.usedBytes as number) >= LIMIT_BYTES)
    if (producers > 0) await spendCredits(cluster.redisPort(0), producers)
    const account = await drain(producer.stdout, start('work', 1))
    // A graceful stop would wait for what the killed worker has left in flight.
    await Promise.all(cluster.ids.map((id) => cluster.stop(id)))
    console.log(`${parse(file).name}: ${account.done} jobs done, ${account.open.length} lost`)
    volume('jobs drained from a full cluster', account.done)
    assert.equal([account.open.length, account.twice], [0, []])
  })
}

/** Lets connections write in turn, each until even a small write is refused. */
async function spendCredits(port: number, count: number): Promise<void> {
  const clients = Array.from({ length: count }, () => new Client(port))
  try {
    await Promise.all(clients.map((client) => client.ask('ping')))
    // Connections have their own credit from the age of a second.
    await pause(1100)
    let keys = 0
    for (const client of clients) {
      for (let bytes = LIMIT_BYTES / 512; bytes > 0; bytes >>= 3) {
        while (!(await client.ask(`setrange spent:${keys++} ${bytes} x`)).startsWith('-'));
      }
    }
  } finally {
    for (const client of clients) client.close()
  }
}

/** Waits until the worker has done the jobs that the producer has reported, or is stuck, and stops it. */
async function drain(added: string, worker: Cli): Promise<Account> {
  const account = new Account()
  const jobs = added.split('\n').length - 1
  try {
    for (let progressMs = performance.now(); account.done < jobs && performance.now() - progressMs < STUCK_MS;) {
      assert.not(worker.ended, worker.stderr)
      const { done } = account
      await pause(jobs / 100)
      account.read(added + worker.stdout)
      if (account.done > done) progressMs = performance.now()
    }
    assert.not.match(worker.stderr, /maxmemory/)
    return account
  } finally {
    if (!worker.ended) worker.signalGroup('SIGKILL')
    await worker.exited()
  }
}

test.run()

import { join, parse } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LiveCluster } from '../../../../live/cluster.ts'
import { Cli } from '../../../../support/cli.ts'
import { volume } from '../../../../support/volumes.ts'
import { converse } from '../../compatibility/conversation.ts'
import { applicationsIn, languageOf } from '../programs.ts'
import { Account } from '../queues/account.ts'

const test = suite('Queues drain a cluster that their jobs have filled')
const FOLDER = import.meta.dirname
const { EPAXOS_LIMIT_MIB, EPAXOS_JOB_BYTES = '1000' } = process.env
const LIMIT_BYTES = Number(EPAXOS_LIMIT_MIB ?? 16) * 2 ** 20
const BALLAST_MIB = EPAXOS_LIMIT_MIB === undefined ? 16 : 0

/** The jobs that are left count as lost after this long without progress. */
const STUCK_MS = 60_000

for (const file of applicationsIn(FOLDER, /^bullmq/)) {
  const { name } = parse(file)
  const program = languageOf(file).interpreter
  test(`${name} starts its workers on a full cluster, and does every job once`, async () => {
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
      const account = await drain(producer.stdout, start('work', 1))
      // A graceful stop would wait for what the killed worker has left in flight.
      await Promise.all(cluster.ids.map((id) => cluster.stop(id)))
      console.log(`${name}: ${account.done} jobs done, ${account.open.length} lost`)
      volume('jobs drained from a full cluster', account.done)
      assert.equal([account.open.length, account.twice], [0, []])
    })
  })
}

/** Waits until the worker has done the jobs that the producer has reported, or is stuck, and stops it. */
async function drain(added: string, worker: Cli): Promise<Account> {
  const account = new Account()
  const jobs = added.split('\n').length - 1
  try {
    for (let progressMs = performance.now(); account.done < jobs && performance.now() - progressMs < STUCK_MS; ) {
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

import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { readPoison } from '../../../../src/consensus/node/checkpoints/poison.ts'
import {
  backUpSurvivor,
  type Client,
  connect,
  jsonMachine,
  Replica,
  restoreBackup,
  type Tx,
} from '../../../../src/index.ts'
import { withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { rejects } from '../../../support/throws.ts'
import { HANG_MS, until } from '../../../support/until.ts'
import { overflow } from './poison-machine.ts'

const test = suite('poison timers')

const keys = (key: string) => [key]

const machineOf = (poison: () => unknown) =>
  jsonMachine({
    set: { keys, update: (tx: Tx, key: string, atMs: number) => tx.schedule(key, atMs, 'poison', key) },
    poison: { keys, update: (tx: Tx, key: string) => tx.put(key, poison()) },
  })

const [FATAL, FIXED] = [machineOf(overflow), machineOf(() => 'fixed')]

async function run(data: string, machine: typeof FATAL, action: (db: Client, failures: Error[]) => Promise<void>) {
  const peers = (await freePorts(1)).map((port) => `127.0.0.1:${port}`)
  const failures: Error[] = []
  const onFailure = (error: Error) => failures.push(error)
  await using replica = await Replica.open({ id: 0, peers, data, machine, onFailure, requestTimeoutMs: HANG_MS })
  await replica.ready()
  await using db = await connect(replica, { requestTimeoutMs: HANG_MS })
  await action(db, failures)
}

test('one stops its replica; skipping it marks it as failed, and a backup keeps the others', () =>
  withFolder(async (folder) => {
    const [data, file, restored] = ['data', 'backup', 'restored'].map((name) => join(folder, name)) as [
      string,
      string,
      string,
    ]
    await run(data, FATAL, async (db, failures) => {
      await db.call('set', 'later', 2 ** 46)
      await db.call('set', 'now', 1)
      await until(() => failures.length > 0, 'the replica stops')
      assert.instance(failures[0], RangeError)
    })
    for (let i = 0; i < 2; i++)
      await rejects(backUpSurvivor({ data, file, machine: FATAL }), [RangeError, /call stack/])
    const [poison] = readPoison(data, 0)
    assert.match(poison?.command as string, /^command 1 of 1, fire timer, key now/)
    await backUpSurvivor({ data, file, machine: FATAL, skip: [poison?.instance as string] })
    await restoreBackup({ file, data: restored, id: 0, replicas: 1, machine: FATAL })
    await run(restored, FIXED, async (db) => {
      const errors = (await Array.fromAsync(db.timers())).map(({ name, error }) => `${name}: ${error}`)
      assert.equal(errors, ['later: null', 'now: its batch was skipped because of a poison command'])
      assert.ok(await db.retryTimer('now'))
      await until(async () => (await db.get('now')) === '"fixed"', 'the timer runs')
    })
  }))

test.run()

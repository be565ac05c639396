import { copyFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import {
  backUpSurvivor,
  connect,
  incrementCommand,
  KeyValueStore,
  Replica,
  readResult,
  restoreBackup,
} from '../../../../src/index.ts'
import { runCli, withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { suite } from '../../../support/suite.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'
import { machineWith } from '../library/lone-replica.ts'

const test = suite('fencing tokens after a restore')

const STEP = 10 ** 12
const [JOB, NEW, TERM] = ['locks/job/token', 'locks/new/token', 'leaders/boss/token']

/** Single-member clusters in the subdirectories of a folder. */
class Clusters {
  readonly #folder: string

  constructor(folder: string) {
    this.#folder = folder
  }

  path(name: string): string {
    return join(this.#folder, name)
  }

  async run<T>(name: string, body: (replica: Replica) => Promise<T>): Promise<T> {
    const peers = (await freePorts(1)).map((port) => `127.0.0.1:${port}`)
    const replica = await Replica.open({ id: 0, peers, data: this.path(name), machine: new KeyValueStore() })
    try {
      await replica.ready()
      return await body(replica)
    } finally {
      await replica.close()
    }
  }

  /** Draws a token from each key, as a client does for a lock, and then writes `NAME.backup`. */
  draw(name: string, keys: readonly string[], isFinal = false): Promise<number[]> {
    return this.run(name, async (replica) => {
      const results = await Promise.all(keys.map((key) => replica.propose(incrementCommand(key, 1))))
      if (isFinal) await replica.change({ kind: 'writes', isReadOnly: true })
      const backup = await replica.backup()
      writeFileSync(this.path(`${name}.backup`), Buffer.concat([...backup.pieces]))
      backup.close()
      return results.map((result) => Number(Buffer.from(readResult(result).value).toString()))
    })
  }

  restore(from: string, to: string, options: object = {}) {
    const [file, data] = [this.path(`${from}.backup`), this.path(to)]
    return restoreBackup({ file, data, id: 0, replicas: 1, machine: new KeyValueStore(), ...options })
  }
}

const withClusters = (body: (clusters: Clusters) => Promise<void>) => () =>
  withFolder((folder) => body(new Clusters(folder)))

test(
  'they rise above those of the old cluster, for new locks and elections too, and again with each restore',
  withClusters(async (clusters) => {
    assert.equal(await clusters.draw('first', [JOB, JOB]), [1, 2])
    await clusters.restore('first', 'second')
    assert.equal(await clusters.draw('second', [JOB, NEW, TERM]), Array(3).fill(STEP + 3))
    assert.is((await clusters.restore('second', 'third')).tokenFloor, STEP + 3)
    assert.equal(await clusters.draw('third', [JOB]), [STEP + 4])
  }),
)

test(
  'the tokens of locks rise when a backup is restored again, and follow the time only above a floor of 10^12',
  withClusters(async (clusters) => {
    const lock = (name: string) =>
      clusters.run(name, async (replica) => {
        await using db = await connect(replica)
        const tokens: number[] = []
        for (let left = 2; left > 0; left--) {
          await using lease = await db.lock('job')
          tokens.push(lease.token)
        }
        return tokens
      })
    let last = 0
    const assertRises = async (name: string) => {
      const [token = 0, next = 0] = await lock(name)
      assert.ok(token > last && token <= 100 * (Date.now() + 1000), `${name}: ${token} after ${last}`)
      assert.is(next, token + 1)
      last = next
    }
    await clusters.draw('first', [JOB])
    for (const name of ['a', 'b']) {
      await clusters.restore('first', name)
      await assertRises(name)
    }
    copyFileSync(join(import.meta.dirname, '../../../system/upgrade/format-16.backup'), clusters.path('older.backup'))
    for (const name of ['c', 'd']) {
      await clusters.restore('older', name)
      await assertRises(name)
    }
    // The tokens of this backup are only a moment behind the time.
    await clusters.draw('d', [])
    for (const name of ['e', 'f']) {
      await clusters.restore('d', name)
      await assertRises(name)
    }
    await clusters.restore('first', 'small', { tokenFloor: STEP - 1 })
    assert.equal(await lock('small'), [STEP, STEP + 1])
    await clusters.restore('first', 'high', { tokenFloor: 900 * STEP })
    assert.equal(await lock('high'), [900 * STEP + 1, 900 * STEP + 2])
    await clusters.draw('high', [])
    await rejects(clusters.restore('high', 'higher'), ['configuration', /ahead of the time.*--token-floor/])
    assert.is((await clusters.restore('high', 'higher', { tokenFloor: 901 * STEP })).tokenFloor, 901 * STEP)
  }),
)

test(
  'they rise if the backup has no lock, or only a floor, and if it comes from a survivor',
  withClusters(async (clusters) => {
    await clusters.draw('empty', [])
    assert.is((await clusters.restore('empty', 'unused')).tokenFloor, STEP)
    await clusters.draw('unused', [], true)
    const [data, file] = [clusters.path('unused'), clusters.path('survivor.backup')]
    await backUpSurvivor({ data, file, machine: new KeyValueStore() })
    await clusters.restore('survivor', 'last')
    assert.equal(await clusters.draw('last', [NEW]), [STEP + 1])
  }),
)

test(
  'they rise after a final backup too, which may be restored twice or be resumed, unless a floor is given',
  withClusters(async (clusters) => {
    await clusters.draw('old', [JOB], true)
    assert.is((await clusters.restore('old', 'raised')).tokenFloor, STEP + 1)
    assert.is((await clusters.restore('old', 'new', { tokenFloor: 0 })).tokenFloor, 0)
    assert.equal(await clusters.draw('new', [JOB, NEW]), [2, 1])
    await clusters.restore('old', 'resumed', { tokenFloor: 500 })
    assert.equal(await clusters.draw('resumed', [JOB, TERM]), [501, 501])
  }),
)

test(
  'members bootstrap together only with the same floor',
  withClusters(async (clusters) => {
    await clusters.draw('old', [JOB])
    for (const tokenFloor of [undefined, STEP + 1, 1000, 0]) {
      const peers = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
      const open = async (id: number, options: object) => {
        const name = `${tokenFloor}-${id}`
        await clusters.restore('old', name, { id, replicas: 2, ...options })
        return Replica.open({ id, peers, data: clusters.path(name), machine: new KeyValueStore() })
      }
      const [a, b] = [await open(0, {}), await open(1, { tokenFloor })]
      try {
        if (tokenFloor === undefined || tokenFloor > STEP) {
          await Promise.all([a.ready(), b.ready()])
          await until(() => a.status().stateHash === b.status().stateHash, 'equal states')
        } else await until(() => /same backup and token floor/.test(`${a.notReady}`), 'the refusal')
      } finally {
        await Promise.all([a.close(), b.close()])
      }
    }
  }),
)

test(
  'only the shard of the locks gets a floor',
  withClusters(async (clusters) => {
    await clusters.draw('old', [JOB])
    const shard = async (slots: string) =>
      (await clusters.restore('old', slots, { cluster: `a.slots-${slots}` })).tokenFloor
    assert.equal([await shard('0-99'), await shard('100-16383')], [STEP + 1, 0])
  }),
)

test(
  'a floor is refused if it is invalid, below a token of the backup, or leaves no room',
  withClusters(async (clusters) => {
    await clusters.draw('old', [JOB, JOB, JOB])
    for (const tokenFloor of [-1, 1.5, '7', null, 2 ** 53 - 1])
      await rejects(clusters.restore('old', 'new', { tokenFloor }), ['configuration', /invalid token floor/])
    await rejects(clusters.restore('old', 'new', { tokenFloor: 2 }), ['configuration', /from 3, .* got 2/])
    const custom = clusters.restore('old', 'new', { tokenFloor: 5, machine: machineWith() })
    await rejects(custom, ['configuration', /only the key-value store/])
    await clusters.run('old', (replica) => replica.put(JOB, `${2 ** 53 - 10}`))
    await clusters.draw('old', [])
    await rejects(clusters.restore('old', 'new'), ['configuration', /ahead of the time.*--token-floor/])
    assert.is((await clusters.restore('old', 'new', { tokenFloor: 0 })).tokenFloor, 0)
  }),
)

test(
  'epaxos restore prints the floor, and accepts a smaller one',
  withClusters(async (clusters) => {
    await clusters.draw('old', [JOB])
    const restore = async (to: string, ...flags: string[]) => {
      const member = ['--data', clusters.path(to), '--id', '0', '--replicas', '1']
      return (await runCli(['restore', clusters.path('old.backup'), ...member, ...flags])).stdout
    }
    assert.match(await restore('default'), /greater than 1000000000001 .*--token-floor/)
    assert.match(await restore('same', '--token-floor', '0'), 'continue from the backup')
    assert.match(await restore('small', '--token-floor', '1000000'), 'greater than 1000000 ')
    assert.equal(await clusters.draw('small', [JOB]), [1_000_001])
  }),
)

test.run()

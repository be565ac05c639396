import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import * as assert from 'uvu/assert'
import { readPoison } from '../../../../src/consensus/node/checkpoints/poison.ts'
import { backUpSurvivor, KeyValueStore, Replica, restoreBackup } from '../../../../src/index.ts'
import { Cli, runCli, withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { programLine } from '../../../support/program.ts'
import { sideBySide } from '../../../support/side-by-side.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'
import { reduced } from '../../../support/volumes.ts'
import { overflow, poisonMachine } from './poison-machine.ts'

const test = sideBySide('a poison command in a real process', 2)

const CHILD = await programLine(fileURLToPath(new URL('poison-child.ts', import.meta.url)))

/** A busy machine must not make a request time out. */
const requestTimeoutMs = 60_000

const freePeers = async (count: number) => (await freePorts(count)).map((port) => `127.0.0.1:${port}`)

/** Runs `action` with these members in this process, where the command `poison` is harmless. */
async function withMembers(folder: string, peers: string[], ids: number[], action: (all: Replica[]) => Promise<void>) {
  const machine = poisonMachine()
  const open = (id: number) => Replica.open({ id, peers, data: join(folder, `${id}`), machine, requestTimeoutMs })
  const replicas = await Promise.all(ids.map(open))
  try {
    await action(replicas)
  } finally {
    await Promise.all(replicas.map((replica) => replica.close()))
  }
}

/** A command that throws is also the subject of the tests of running clusters below, so it is the one to leave out. */
const KINDS = ['exhausts the heap', 'never returns', 'throws'].slice(0, reduced(3, 2))

for (const kind of KINDS) {
  test(`a command that ${kind} is named after two failed starts, and a new cluster works without it`, () =>
    withFolder(async (folder) => {
      const [data, file, peers] = [join(folder, '0'), join(folder, 'last.backup'), await freePeers(3)]
      const start = (...args: string[]) =>
        new Cli([kind, data, ...args], { cwd: folder }, [process.execPath, '--max-old-space-size=64', ...CHILD])
      const startAndFail = async () => {
        const child = start('replica', peers.join())
        await child.says(/^poisoned$/m)
        return await (kind === 'never returns' ? child.kill() : child.exited())
      }
      const named = /instance (1\.\d+) of epoch 0 did not finish in 2 attempts: command 1 of 1, poison, key bad/
      let instance = ''

      await withMembers(folder, peers, [1, 2], async ([peer]) => {
        const healthy = start('replica', peers.join())
        await healthy.says(/^written$/m)
        await healthy.kill('SIGTERM')
        // Replica 0 is down, so it executes the command while it catches up, after the replay of its journal.
        await peer?.ready()
        await peer?.call('poison', 'bad')
        await startAndFail()
        assert.not.match((await runCli(['inspect', data])).stdout, 'poison')
        assert.not.match((await startAndFail()).stdout, 'did not finish')
        const { stdout, code } = await runCli(['inspect', data])
        assert.match(stdout, named)
        assert.is(code, 0)
        instance = named.exec(stdout)?.[1] as string
        assert.match((await startAndFail()).stdout, named)
      })

      const backup = await start('backup', file, instance).exited()
      assert.equal(JSON.parse(backup.stdout).skipped, [instance], backup.stderr)
      const [restored, ids] = [join(folder, 'new'), [0, 1, 2]]
      for (const id of ids) {
        await restoreBackup({ file, data: join(restored, `${id}`), id, replicas: 3, machine: poisonMachine() })
      }
      await withMembers(restored, await freePeers(3), ids, async (replicas) => {
        for (const replica of replicas) {
          await replica.ready()
          await replica.call('set', 'after', 2)
          assert.equal([await replica.call('get', 'before'), await replica.call('get', 'bad')], [1, null])
        }
      })
    }))
}

for (const size of [1, 3]) {
  test(`a command that stops a running cluster of ${size} is named, and the write before it survives`, () =>
    withFolder(async (folder) => {
      const [machine, peers] = [poisonMachine(overflow), await freePeers(size)]
      const [file, restored] = [join(folder, 'last.backup'), join(folder, 'new')]
      const directories = peers.map((_, id) => join(folder, `${id}`))
      // Starts all members, and stops them as soon as one has failed.
      const runUntilFailure = async (action: (first: Replica) => Promise<void> = async () => {}) => {
        let hasFailed = false
        const onFailure = () => {
          hasFailed = true
        }
        const replicas = await Promise.all(
          directories.map((data, id) => Replica.create({ id, peers, data, machine, requestTimeoutMs, onFailure })),
        )
        try {
          await Promise.all(replicas.map((replica) => replica.start().catch(onFailure)))
          await action(replicas[0] as Replica)
          await until(() => hasFailed, 'a replica to fail')
        } finally {
          await Promise.all(replicas.map((replica) => replica.close()))
        }
      }
      await runUntilFailure(async (first) => {
        await first.ready()
        await first.call('set', 'before', 1)
        await rejects(first.call('poison', 'bad'), 'closed')
      })
      const named = () => directories.find((data) => readPoison(data, 0).length > 0)
      // Each round adds an attempt at one member or more.
      for (let round = 0; round <= size && named() === undefined; round++) await runUntilFailure()
      const data = named() as string
      await backUpSurvivor({ data, file, machine, skip: readPoison(data, 0).map(({ instance }) => instance) })
      await restoreBackup({ file, data: join(restored, '0'), id: 0, replicas: 1, machine: poisonMachine() })
      await withMembers(restored, await freePeers(1), [0], async ([replica]) => {
        await replica?.ready()
        assert.equal([await replica?.call('get', 'before'), await replica?.call('get', 'bad')], [1, null])
      })
    }))
}

test('restore --skip reports the skipped batches, and refuses what it cannot skip', () =>
  withFolder(async (folder) => {
    const [data, file, peers] = [join(folder, 'data'), join(folder, 'last.backup'), await freePeers(1)]
    const replica = await Replica.open({ id: 0, peers, data, machine: new KeyValueStore(), requestTimeoutMs })
    try {
      await replica.ready()
      for (const key of ['a', 'b']) await replica.put(key, 'value')
    } finally {
      await replica.close()
    }
    const restore = (...args: string[]) => runCli(['restore', file, ...args])
    const alone = await restore('--data', join(folder, 'new'), '--id', '0', '--replicas', '1', '--skip', '0.2')
    assert.equal([alone.code, /--skip requires --from-survivor/.test(alone.stderr)], [2, true])
    const unknown = await restore('--from-survivor', data, '--skip', '0.99')
    assert.equal([unknown.code, /0\.99.*\(configuration\)/.test(unknown.stderr)], [2, true])
    const { stdout } = await restore('--from-survivor', data, '--skip', '0.2', '--skip', '0.3')
    assert.match(stdout, 'every command in the skipped batches: 2 (0.2, 0.3)')
  }))

test.run()

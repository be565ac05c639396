import { once } from 'node:events'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { backUpSurvivor, jsonMachine, Replica, restoreBackup } from '../../../../src/index.ts'
import { withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'

const test = suite('recovery from divergence')

const IDS = [0, 1, 2]

function tickets(draw: () => number) {
  const keys = (key: string) => [key]
  return jsonMachine({
    draw: { keys, run: (_, _key: string) => ({ values: [draw()] }) },
    set: { keys, run: (_, _key: string, value: number) => ({ values: [value] }) },
    get: { keys, read: ([value]: [number?], _key: string) => value },
  })
}

/** Starts three replicas in `folder`, runs `action` when they are ready, and closes them. */
async function withCluster(
  folder: string,
  machine: ReturnType<typeof tickets>,
  action: (replicas: Replica[], failures: Error[]) => Promise<void>,
): Promise<void> {
  const peers = (await freePorts(IDS.length)).map((port) => `127.0.0.1:${port}`)
  const failures: Error[] = []
  const onFailure = (error: Error) => void failures.push(error)
  const open = (id: number) => Replica.open({ id, peers, data: join(folder, `${id}`), machine, onFailure })
  const replicas = await Promise.all(IDS.map(open))
  try {
    await Promise.all(replicas.map((replica) => replica.ready()))
    await action(replicas, failures)
  } finally {
    await Promise.all(replicas.map((replica) => replica.close()))
  }
}

test('after Math.random() has stopped the cluster, a new one starts from the state of one replica', () =>
  withFolder(async (folder) => {
    const [old, restored, file] = [join(folder, 'old'), join(folder, 'new'), join(folder, 'last.backup')]
    await withCluster(old, tickets(Math.random), async ([first], failures) => {
      await first?.call('set', 'seats', 7)
      await first?.call('draw', 'ticket')
      await until(() => failures.length >= 2, 'two replicas stop')
      assert.match(failures[0]?.message ?? '', 'docs/backup.md#replicas-have-diverged')
    })

    const machine = tickets(() => 1)
    await backUpSurvivor({ data: join(old, '0'), file, machine })
    for (const id of IDS) await restoreBackup({ file, data: join(restored, `${id}`), id, replicas: 3, machine })

    await withCluster(restored, machine, async (replicas, failures) => {
      for (const replica of replicas) {
        await replica.call('draw', 'next')
        assert.is(await replica.call('get', 'seats'), 7)
      }
      await until(() => new Set(replicas.map((replica) => replica.status().stateHash)).size === 1, 'equal states')
      assert.equal(failures, [])
    })
  }))

test('a data directory refuses an edited command, but its offline backup only warns', () =>
  withFolder(async (folder) => {
    const [data, file] = [join(folder, '0'), join(folder, 'last.backup')]
    const [original, edited] = [tickets(() => 1), tickets(() => 2)]
    await withCluster(folder, original, async ([first]) => void (await first?.call('draw', 'ticket')))
    const peers = (await freePorts(IDS.length)).map((port) => `127.0.0.1:${port}`)
    await rejects(Replica.open({ id: 0, peers, data, machine: edited }), 'replay_mismatch')

    const warned = once(process, 'warning')
    await backUpSurvivor({ data, file, machine: edited })
    assert.match((await warned)[0].message, 'values in the backup may differ')
    await withCluster(folder, original, async ([first]) => assert.is(await first?.call('get', 'ticket'), 1))
  }))

test.run()

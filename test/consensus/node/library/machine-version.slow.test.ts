import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ClusterVersion } from '../../../../src/core/protocol/cluster-version.ts'
import { Replica } from '../../../../src/embedded/replica.ts'
import { withFolder } from '../../../support/cli.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { freePorts } from '../../../support/ports.ts'
import { until } from '../../../system/live/cluster.ts'
import { ListMachine } from '../../../verify/simulator/workloads/list-machine.ts'

const test = suite('the version of a state machine')

/** Two releases of one application. */
class Lists extends ListMachine {
  override readonly version: number
  /** The versions that the machine was notified of. */
  readonly notified: number[] = []

  constructor(version: number) {
    super()
    this.version = version
  }

  override useVersion(clusterVersion: ClusterVersion): void {
    super.useVersion(clusterVersion)
    this.notified.push(clusterVersion.machine)
  }
}

test('is upgraded when all replicas have the new release, and the application is notified', async () => {
  const machines: Lists[] = []
  let release = 2
  const machine = () => {
    const made = new Lists(release)
    machines.push(made)
    return made
  }
  const replicas = await Replicas.open({ durability: 'fsync', machine })
  try {
    for (const { replica } of replicas.served) assert.is(replica.machineVersion, 2, 'they were bootstrapped with it')
    release = 3
    for (const id of [0, 1, 2]) {
      await replicas.stop(id)
      await replicas.start(id)
      await replicas.ready()
      assert.is(replicas.replica(id).machineVersion, 2)
    }
    const { clusterVersion } = await replicas.replica(1).change({ kind: 'upgrade' }, false)
    assert.is(clusterVersion.machine, 3)
    await replicas.ready()
    for (const { replica } of replicas.served) assert.is(replica.machineVersion, 3)
    for (const { notified } of machines.slice(-3)) assert.equal([notified[0], notified.at(-1)], [2, 3])
  } finally {
    await replicas.close()
  }
})

test('is that of the release that bootstraps the cluster, whichever made the empty data directory', () =>
  withFolder(async (data) => {
    const [port] = await freePorts(1)
    const options = (release: number) => ({
      id: 0,
      peers: [`127.0.0.1:${port}`],
      data: join(data, 'replica'),
      machine: new Lists(release),
    })
    await (await Replica.create(options(2))).close()
    for (const restart of [false, true]) {
      const replica = await Replica.open(options(3))
      try {
        await replica.ready()
        assert.is(replica.machineVersion, 3, restart ? 'after a restart' : 'at first')
      } finally {
        await replica.close()
      }
    }
  }))

test('differs among initial members: they refuse each other, and none suggests an upgrade', () =>
  withFolder(async (data) => {
    const peers = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    for (const releases of [
      [2, 3],
      [3, 3],
    ]) {
      const initialMembers = await Promise.all(
        releases.map((release, id) =>
          Replica.open({ id, peers, data: join(data, `${id}`), machine: new Lists(release) }),
        ),
      )
      try {
        for (const initialMember of initialMembers) {
          await until('it is refused', async () => /incompatible protocol version/.test(initialMember.notReady ?? ''))
          assert.equal(initialMember.status().warnings, [])
        }
      } finally {
        for (const initialMember of initialMembers) await initialMember.close()
      }
    }
  }))

test.run()

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { restoreBackup } from '../../../../src/consensus/node/checkpoints/restore-backup.ts'
import { Replica } from '../../../../src/embedded/replica.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import type { Keyspace } from '../../../../src/store/keyspace/keyspace.ts'
import type { HashKey } from '../../../../src/store/keyspace/records/hash-index.ts'
import { withFolder } from '../../../support/cli.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { freePorts } from '../../../support/ports.ts'

const test = suite('the hash key of a cluster')

const keyOf = ({ hashing }: KeyValueMachine): HashKey => (hashing as Keyspace).hashKey

/** Runs a cluster of one in a directory, and returns its hash key. */
async function keyIn(data: string, body: (replica: Replica) => Promise<void> = async () => {}): Promise<HashKey> {
  const [port] = await freePorts(1)
  const machine = new KeyValueMachine()
  const replica = await Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], data, machine })
  try {
    await replica.ready()
    await body(replica)
    return keyOf(machine)
  } finally {
    await replica.close()
  }
}

const restore = (file: string, data: string) =>
  restoreBackup({ file, data, id: 0, replicas: 1, machine: new KeyValueMachine() })

test('all replicas have one key when they are ready, and each cluster has its own', async () => {
  const keys = new Set<string>()
  for (const clusters of [1, 2]) {
    const machines = [0, 1, 2].map(() => new KeyValueMachine())
    const unused = [...machines]
    const replicas = await Replicas.open({ machine: () => unused.pop() as KeyValueMachine })
    try {
      assert.ok(machines.every(({ hashing }) => hashing.hasKey))
      for (const machine of machines) keys.add(JSON.stringify(keyOf(machine)))
      assert.is(keys.size, clusters)
    } finally {
      await replicas.close()
    }
  }
})

test('a restart and a restored backup keep the key', () =>
  withFolder(async (folder) => {
    const path = (name: string) => join(folder, name)
    const key = await keyIn(path('old'))
    const afterRestart = await keyIn(path('old'), async (replica) => {
      const backup = await replica.backup()
      writeFileSync(path('backup'), Buffer.concat([...backup.pieces]))
      backup.close()
    })
    assert.equal(afterRestart, key)
    await restore(path('backup'), path('new'))
    assert.equal(await keyIn(path('new')), key)
  }))

test.run()

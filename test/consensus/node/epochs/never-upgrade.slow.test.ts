import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ReplicaOptions } from '../../../../src/consensus/node/options.ts'
import { Replica } from '../../../../src/embedded/replica.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'

const test = suite('a joining replica that disables automatic upgrades')

const open = (options: Omit<ReplicaOptions, 'machine'>) =>
  Replica.open({ ...options, machine: new KeyValueMachine(), upgradeAfterMs: Number.POSITIVE_INFINITY })

test('it restarts although its directory has not recorded the format of the cluster yet', () =>
  withFolder(async (folder) => {
    const [first, address] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
    const options = { join: address, data: join(folder, '1') }
    const identityFile = join(options.data, 'identity.json')
    await using initial = await open({ id: 0, peers: [first], data: join(folder, '0') })
    await initial.ready()
    await initial.put('k', 'v')

    await (await open(options)).close()
    const ofLearner = readFileSync(identityFile)
    {
      await using learner = await open(options)
      await initial.change({ kind: 'add', address })
      await learner.ready()
    }

    // As after a crash between the first checkpoint of the new member and the write of its identity.
    writeFileSync(identityFile, ofLearner)
    await using member = await open(options)
    await member.ready()
    assert.is(`${await member.get('k')}`, 'v')
  }))

test.run()

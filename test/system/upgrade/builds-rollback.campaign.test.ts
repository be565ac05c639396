import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { pendingUpgradeIn } from '../../../src/consensus/storage/pending-upgrade.ts'
import type * as Epaxos from '../../../src/index.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { type Build, buildOf, WORKING_TREE } from './builds.ts'
import { RELEASE_COMMITS } from './commits.ts'

const test = suite('a pending upgrade, between real builds')

requiring(test, 'git')('it outlives a restart, and ends at a rollback to 0.6.0, which does not record it', async () => {
  const data = mkdtempSync(join(tmpdir(), 'pending-upgrade-'))
  const peers = [`127.0.0.1:${(await freePorts(1))[0]}`]
  const pending = pendingUpgradeIn(join(data, 'checkpoints'))
  /** Runs one release of an application, and returns its count of starts, and the recorded time. */
  const run = async (build: Build, version: number) => {
    const { Replica, jsonMachine } = await build.load<typeof Epaxos>('index.js')
    const machine = jsonMachine({ nothing: { keys: () => ['k'], read: () => null } }, { version })
    const replica = await Replica.open({ id: 0, peers, data, machine })
    await replica.ready()
    const starts = await replica.increment('starts')
    if (version > 0) await until(() => pending.read() !== null, 'the upgrade to be pending')
    await replica.close()
    return [starts, pending.read()?.sinceMs] as const
  }
  try {
    const old = buildOf(RELEASE_COMMITS['0.6.0'] as string)
    await run(old, 0)
    const [, sinceMs] = await run(WORKING_TREE, 1)
    assert.equal(await run(WORKING_TREE, 1), [3, sinceMs])
    assert.equal(await run(old, 0), [4, undefined])
    assert.ok(((await run(WORKING_TREE, 1))[1] as number) > (sinceMs as number))
  } finally {
    rmSync(data, { recursive: true })
  }
})

test.run()

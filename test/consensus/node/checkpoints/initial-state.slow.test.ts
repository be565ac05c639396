import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { backUpSurvivor } from '../../../../src/consensus/node/checkpoints/survivor.ts'
import { Replica } from '../../../../src/consensus/node/replica.ts'
import { Random } from '../../../support/random.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'
import { flipInValue } from '../../storage/injection.ts'
import { account, proposeAll, Site } from './custom-machines.ts'

const test = suite('a state machine that keeps its state in a file')

/** Starts a cluster of one with a balance of 7, deposits 100, and closes it. */
async function deposit(site: Site, then: (replica: Replica) => Promise<unknown> = async () => {}): Promise<void> {
  const replica = await site.single(account(site.path('balance'), 7))
  await proposeAll(replica, ['100'])
  await then(replica)
  await replica.close()
}

async function balanceAfterRestart(site: Site): Promise<number> {
  const machine = account(site.path('balance'))
  await (await site.single(machine)).close()
  return machine.balance()
}

test('applies each command once, and keeps its initial state, also if the file is lost', () =>
  Site.run(async (site) => {
    await deposit(site)
    assert.is(await balanceAfterRestart(site), 107)
    rmSync(site.path('balance'))
    assert.is(await balanceAfterRestart(site), 107)
  }))

test('starts although a crash has left the file unreadable, because only a new directory takes its snapshot', () =>
  Site.run(async (site) => {
    await deposit(site)
    const machine = account(site.path('balance'))
    rmSync(site.path('balance'))
    await (await site.single(machine)).close()
    assert.is(machine.balance(), 107)
  }))

test('is reset before the replay of an offline backup', () =>
  Site.run(async (site) => {
    await deposit(site)
    const machine = account(site.path('balance'))
    await backUpSurvivor({ data: site.path('0'), file: site.path('backup'), machine })
    assert.is(machine.balance(), 107)
  }))

test('is reset before the replay of the previous epoch', () =>
  Site.run(async (site) => {
    const machine = account(site.path('balance'), 7)
    const replica = await site.single(machine)
    await proposeAll(replica, ['100'])
    // The first checkpoint of the next epoch has no state, and no other one succeeds.
    machine.snapshot = () => assert.unreachable('no snapshot') as never
    await replica.change({ kind: 'writes', isReadOnly: true }, false)
    await replica.close()
    assert.is(await balanceAfterRestart(site), 107)
  }))

test('is restored from a checkpoint once there is one, and the initial state is removed', () =>
  Site.run(async (site) => {
    await deposit(site, (replica) => site.backUp(replica))
    assert.is(await balanceAfterRestart(site), 107)
    assert.not(existsSync(site.path('0/initial-state')))
  }))

test('does not start without an intact initial state', () =>
  Site.run(async (site) => {
    await deposit(site)
    flipInValue(site.path('0/initial-state/1/data.mdb'), new Random(1))
    await rejects(balanceAfterRestart(site), ['corrupt', /failed to read the initial state/])
    rmSync(site.path('0/initial-state'), { recursive: true })
    await rejects(balanceAfterRestart(site), ['corrupt', /failed to read the initial state.*does not exist/])
  }))

test('survives a first start that ends before or after the initial state is stored', () =>
  Site.run(async (site) => {
    const options = () => site.options(account(site.path('balance'), 7))
    await (await Replica.create(options())).close()
    // The process was killed before the state was complete.
    rmSync(site.path('0/initial-state'), { recursive: true, force: true })
    const restore = () => {
      writeFileSync(site.path('balance'), '1')
      throw new Error('killed during the restore')
    }
    await rejects(site.single({ ...account(site.path('balance')), restore }), /killed/)
    await site.closeAll()
    assert.is(await balanceAfterRestart(site), 7)
  }))

test('is overwritten when the replica joins', () =>
  Site.run(async (site) => {
    const first = await site.single(account(site.path('balance'), 7))
    await proposeAll(first, ['100'])
    const machine = account(site.path('other'), 5000)
    const second = await site.open(site.options(machine, 1))
    await first.change({ kind: 'add', address: site.addresses[1] as string }, true)
    await second.ready()
    assert.is(machine.balance(), 107)
  }))

test('is reported if the initial members have different states', () =>
  Site.run(async (site) => {
    const open = (id: number) => site.open(site.options(account(site.path(`balance ${id}`), id >> 1), id, 3))
    await Promise.all([0, 1, 2].map(open))
    await until(() => site.problems.some((problem) => /differ/.test(problem)), 'the warning')
  }))

test.run()

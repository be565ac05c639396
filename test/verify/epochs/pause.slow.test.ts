import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { ResultReader } from '../../../src/consensus/execution/results.ts'
import type { GroupResponse } from '../../../src/consensus/node/base/requests.ts'
import type { Member } from '../../../src/consensus/node/member/member.ts'
import { get } from '../../../src/store/encoding/calls.ts'
import { getCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { some } from '../../support/volumes.ts'
import type { ReplicaRun } from '../simulator/cluster/replica-run.ts'
import type { World } from '../simulator/cluster/world.ts'
import { type Connect, type Costs, noticedDuring, plainClient, redisClient, rollOver, uniformCluster } from './pause.ts'
import { askGroup, type Replica, reached, settled, startLearner } from './steps.ts'

/** What clients notice of a change of epoch, on virtual time. */
const test = suite('the pause of a change')

/** The longest request. Over TCP, the handshake takes two more round trips; docs/guarantees.md states that sum. */
const MAX_ROUND_TRIPS = 7
const MAX_SYNCS = 14

/** Here a link that closes loses its frames in flight, unlike TCP. Two syncs are enough for the last ones to arrive. */
const NEAR: Costs = { roundTripMs: 1, syncMs: 2 }
const FAR: Costs = { roundTripMs: 16, syncMs: 4 }

const CLIENTS: Record<string, Connect> = {
  'Redis SET': redisClient((key) => ['SET', key, 'value']),
  'Redis GET': redisClient((key) => ['GET', key]),
  'a write': plainClient((key) => putCommand(key, 'value'), 'log'),
  'a read': plainClient(getCommand, 'linearizable'),
}

type Change = (world: World, asked: Replica) => Promise<void>

async function request(world: World, asked: Replica, ...change: Parameters<Replica['change']>): Promise<void> {
  assert.is(await settled(world, asked.change(...change)), null)
}

/** A removal or a replacement takes the last member. That is the one that is down, if there is any. */
const CHANGES: Record<string, Change> = {
  'a rollover': async (_, asked) => rollOver(asked),
  'an addition': async (world, asked) => {
    const { address } = await startLearner(world)
    await request(world, asked, { kind: 'add', address })
  },
  'a removal': (world, asked) => request(world, asked, { kind: 'remove', id: world.replicas.length - 1 }),
  'a replacement': async (world, asked) => {
    const id = world.replicas.length - 1
    const { address } = await startLearner(world)
    await request(world, asked, { kind: 'replace', id, address })
  },
  'the read-only switch': (world, asked) => request(world, asked, { kind: 'writes', isReadOnly: true }),
  'an upgrade': (world, asked) => request(world, asked, { kind: 'upgrade' }, true),
}

async function restartWithLaterBinary(world: World): Promise<void> {
  for (const replica of world.replicas) {
    replica.crash()
    replica.binary = world.binaries.later
    replica.start()
  }
  await reached(world, () => world.running.every(({ ready }) => ready), 'all are back')
}

const CASES = [NEAR, FAR].flatMap((costs) =>
  [3, 5].flatMap((members) => [0, 1].map((down) => ({ costs, members, down }))),
)

for (const [name, change] of Object.entries(CHANGES)) {
  test(`during ${name}, no request fails, and none takes more than a few round trips and syncs`, async () => {
    for (const { costs, members, down } of some(`clusters for ${name}`, CASES, 3)) {
      const world = await uniformCluster(members, costs)
      const [zero, one] = world.replicas as [Replica, Replica]
      if (name === 'an upgrade') await restartWithLaterBinary(world)
      if (down > 0) world.replicas.at(-1)?.crash()
      await world.run(600)
      const maxMs = MAX_ROUND_TRIPS * costs.roundTripMs + MAX_SYNCS * costs.syncMs
      for (const [kind, noticed] of await noticedDuring(world, [zero, one], CLIENTS, () => change(world, zero))) {
        const what = `${kind}, ${members} members, ${down} down, ${costs.roundTripMs} ms apart`
        const errors = [...noticed.errors].filter(
          (error) => name !== 'the read-only switch' || !/read.?only/i.test(error),
        )
        assert.equal(errors, [], what)
        assert.ok(noticed.longestMs <= maxMs, `${what}: ${noticed.longestMs} ms`)
      }
    }
  })
}

const memberOf = ({ run }: Replica): Member => (run as ReplicaRun).runner.member

/** Starts a rollover of three members, and runs until the second one has executed it. */
async function closing() {
  const world = await uniformCluster(3, FAR)
  const [zero, one] = world.replicas as [Replica, Replica]
  await reached(world, () => world.running.every((replica) => memberOf(replica).outages.isServing), 'all serve')
  rollOver(zero)
  await reached(world, () => memberOf(one).executor.closed, 'the epoch is closed')
  const until = (what: string, condition: (member: Member) => boolean) =>
    reached(world, () => memberOf(one).epoch === 1 && condition(memberOf(one)), what)
  return { world, zero, one, until }
}

test('a member serves as soon as it has a quorum, but only for a second unless its check passes', async () => {
  const { world, one, until } = await closing()
  await until('a quorum', ({ core }) => core.hasQuorum)
  memberOf(one).proposals.submitEmpty = () => {}
  assert.is(memberOf(one).notReady, null)
  await world.run(900)
  assert.is(memberOf(one).notReady, null)
  await world.run(200)
  assert.is(memberOf(one).notReady?.kind, 'catching up')
})

const DOUBTS: Record<string, (one: Replica) => void> = {
  'was outvoted while it closed the epoch': (one) => {
    const { core } = memberOf(one)
    for (const { differences } of core.peers.others) (differences as Set<unknown>).add('hash')
    assert.not(core.confirmState())
    // The simulator knows that the states are equal.
    for (const { differences } of core.peers.others) (differences as Set<unknown>).clear()
  },
  'took more than 2.5 s for the change': ({ directory }) => {
    directory.addedVersionMs = 2600
  },
}

for (const [what, cause] of Object.entries(DOUBTS)) {
  test(`a member that ${what} serves only after its check`, async () => {
    const { one, until } = await closing()
    cause(one)
    await until('ready', ({ notReady }) => notReady === null)
    assert.ok(memberOf(one).readiness.hasPassed)
  })
}

test('a local read at a member that starts the epoch late sees what the others have written meanwhile', async () => {
  const { world, zero, one, until } = await closing()
  one.directory.addedVersionMs = 2200
  await reached(world, () => zero.epoch === 1 && zero.ready, 'the others go on')
  await settled(world, askGroup(zero, encodeGroup([putCommand('k', '7')])))
  await until('ready', ({ notReady }) => notReady === null)
  assert.not(memberOf(one).readiness.hasPassed)
  const { command, parse } = get('k')
  const read = new Promise<GroupResponse>((resolve) =>
    one.runner?.requests.route(encodeGroup([command]), 'local', (response) => resolve(structuredClone(response))),
  )
  const response = await settled(world, read)
  assert.is(response.outcome, 'done')
  const reader = new ResultReader((response as GroupResponse & { outcome: 'done' }).results)
  reader.next()
  assert.is(Number(parse(reader.result)), 7)
})

test('an outage discards the messages that wait for a link, and the member serves only after its check', async () => {
  const { world, one, until } = await closing()
  await until('the start is durable', ({ handshakes }) => handshakes.handshakeState.journal > 0)
  const { outages, frames, readiness, proposals, core } = memberOf(one)
  proposals.submitEmpty(0, () => {})
  await world.run(FAR.roundTripMs - 1)
  assert.ok(frames.unsentBytes(0) > 0 && !core.hasQuorum, 'a proposal is kept')
  outages.onLag(true)
  assert.is(frames.unsentBytes(0), 0)
  await until('ready', ({ notReady }) => notReady === null)
  assert.ok(readiness.hasPassed)
})

test.run()

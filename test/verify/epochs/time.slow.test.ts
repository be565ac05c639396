import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { onlyResult, ResultReader } from '../../../src/consensus/execution/results.ts'
import type { Consistency, GroupResponse } from '../../../src/consensus/node/base/requests.ts'
import { MAX_HOLD_MS, REFUSAL_MS } from '../../../src/consensus/node/clients/time/time-hold.ts'
import type { EpochRunner } from '../../../src/consensus/node/epochs/epoch-runner.ts'
import type { EpaxosError } from '../../../src/core/base/errors.ts'
import { rolledOver } from '../../../src/core/protocol/membership.ts'
import { done } from '../../../src/store/encoding/calls.ts'
import { readResult, remainingMs } from '../../../src/store/encoding/command-results.ts'
import { getCommand, putCommand, statCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { setCommand } from '../../../src/store/encoding/string-commands.ts'
import { referenceEngine } from '../../support/clusters/engine-makers.ts'
import { quietOptions } from '../simulator/cluster/quiet.ts'
import { World } from '../simulator/cluster/world.ts'
import { type Replica, reached, settled } from './steps.ts'

const test = suite('the agreed time across starts and epoch changes')

/** One way. At this distance, measuring the time takes three heartbeats, and becoming ready takes less. */
const DELAY_MS = 15

const withTtl = (key: string, value = 'v') => setCommand(key, value, { ttl: { inMs: 60_000 } })

/** Three replicas of the key-value store that have just been started. */
function started(delayMs = DELAY_MS): World {
  const options = { ...quietOptions(3, { requestTimeoutMs: 10_000 }), machine: 'kv' as const }
  const world = new World(options, referenceEngine, {}, { delayMs: () => delayMs, fate: () => [delayMs] })
  // Agreeing on a hash key would make a new cluster ready only after it has measured the time.
  const { workload } = world
  const makeMachine = workload.machine.bind(workload)
  const withKey = () => {
    const machine = makeMachine()
    machine.keyspace?.hashing.setKey(1, 2)
    return machine
  }
  Object.assign(workload, { machine: withKey })
  for (const replica of world.replicas) replica.start()
  return world
}

let names = 0

/** Resolves with `done`, or with the code of the refusal or failure. */
function send({ runner }: Replica, command: Uint8Array, how: Consistency = 'log'): Promise<string> {
  // The simulator identifies a write by the first command of its group.
  const commands = how === 'log' ? [getCommand(`~${++names}`), command] : [command]
  return new Promise((resolve) => {
    runner?.requests.route(encodeGroup(commands), how, (response) => {
      if (response.outcome !== 'done') return resolve(response.code)
      try {
        if (how === 'log') done(lastResult(response.results))
        else remainingMs(readResult(onlyResult(response.results)))
        resolve('done')
      } catch (error) {
        resolve((error as EpaxosError).code)
      }
    })
  })
}

function lastResult(results: Uint8Array): Uint8Array {
  const reader = new ResultReader(results)
  reader.next()
  reader.next()
  return reader.result
}

function valueAt({ runner }: Replica, key: string): string {
  return Buffer.from(readResult(runner?.requests.readStale(getCommand(key)) as Uint8Array).value).toString()
}

const knowsTime = ({ runner }: Replica) => runner?.member.time.now() !== null

/** Proposes the next epoch with the same members. */
function rollOver({ runner }: Replica): Promise<void> {
  const { member } = runner as EpochRunner
  return member.epochEnd.propose(
    rolledOver(member.options.identity.members, ({ id }) => member.incarnations.incarnationOf(id) as Uint8Array),
  )
}

test('requests that need the time wait for it after a start, and the writes of other clients pass them', async () => {
  const world = started()
  const [, , two] = world.replicas as [Replica, Replica, Replica]
  await reached(world, () => two.ready, 'bootstrapped')
  assert.not.ok(knowsTime(two))
  const commands = [withTtl('k', 'first'), putCommand('k', 'second'), dataCommand('xadd', ['s'], ['*', 'f', 'v'])]
  const outcomes = await settled(world, Promise.all(commands.map((command) => send(two, command))))
  assert.equal(outcomes, ['done', 'done', 'done'])
  assert.is(valueAt(two, 'k'), 'first')
})

test('no request fails for lack of the time while the epoch changes', async () => {
  const world = started()
  const [zero, one] = world.replicas as [Replica, Replica]
  await reached(world, () => world.isAtRest() && world.replicas.every(knowsTime), 'bootstrapped')
  await settled(world, send(one, withTtl('k')))
  const outcomes: Promise<string>[] = []
  void rollOver(zero)
  for (let after = 0; after < 30; after += Number(one.epoch === 1 && one.ready)) {
    assert.is(world.failure, null)
    assert.ok(world.time.now < 5000, 'the next epoch begins')
    outcomes.push(send(one, withTtl('k')), send(one, dataCommand('xadd', ['s'], ['*', 'f', 'v'])))
    outcomes.push(send(one, statCommand('k'), 'linearizable'))
    await world.run(8)
  }
  const seen = new Set(await settled(world, Promise.all(outcomes)))
  assert.is(one.epoch, 1)
  assert.equal([...seen], ['done'])
})

test('the next epoch keeps the agreed time while a member is down and the other two clocks differ', async () => {
  const world = started()
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  one.wallOffMs = 3_600_000
  await reached(world, () => world.isAtRest() && world.replicas.every(knowsTime), 'bootstrapped')
  two.crash()
  await world.run(2000)
  await settled(world, rollOver(zero))
  await reached(world, () => zero.epoch === 1 && zero.ready, 'the next epoch has begun')
  assert.is(await settled(world, send(zero, withTtl('k'))), 'done')
})

test('a replica that cannot measure the time holds requests once, for 1 s, and refuses only those', async () => {
  // Heartbeats with a round trip of more than 400 ms measure nothing.
  const world = started(210)
  const [zero] = world.replicas as [Replica]
  await reached(world, () => zero.ready, 'bootstrapped')
  const sinceMs = world.time.now
  const held = await settled(world, Promise.all([send(zero, withTtl('k')), send(zero, putCommand('k', 'second'))]))
  assert.equal(held, ['clock', 'done'])
  const refusedMs = world.time.now
  assert.ok(refusedMs - sinceMs >= MAX_HOLD_MS && refusedMs - sinceMs < MAX_HOLD_MS + 100, `${refusedMs - sinceMs} ms`)
  assert.is(await send(zero, withTtl('k')), 'clock')
})

test('after the hold, what may need the time is refused for a few seconds, and accepted later', async () => {
  const world = started(210)
  const [zero] = world.replicas as [Replica]
  await reached(world, () => zero.ready, 'bootstrapped')
  const hset = () => settled(world, send(zero, dataCommand('hset', ['h'], ['f', 'v'])))
  assert.equal([await hset(), await hset()], ['clock', 'clock'])
  assert.is(await settled(world, send(zero, putCommand('k', 'v'))), 'done')
  await world.run(REFUSAL_MS)
  assert.is(await hset(), 'done')
})

test('a peer that restarts is no clock jump, although its last heartbeat is read after its link closed', async () => {
  const world = started()
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  await reached(world, () => world.isAtRest() && world.replicas.every(knowsTime), 'bootstrapped')
  const { time, options } = (zero.runner as EpochRunner).member
  two.crash()
  await world.run(500)
  // Each direction has its own connection. The monotonic clock of the old process is unrelated to that of the next.
  time.heard(two.id, options.clock.wall(), 3_600_000, 2 * DELAY_MS)
  two.start()
  for (const endMs = world.time.now + 3000; world.time.now < endMs; await world.run(20)) assert.ok(knowsTime(zero))
  assert.ok(two.ready)
})

test('each time a replica loses the time, it refuses XADD * so that clients can retry it elsewhere', async () => {
  const world = started()
  const [zero] = world.replicas as [Replica]
  await reached(world, () => world.isAtRest() && world.replicas.every(knowsTime), 'bootstrapped')
  const { requests, member } = zero.runner as EpochRunner
  const xadd = async () => {
    const group = encodeGroup([getCommand(`~${++names}`), dataCommand('xadd', ['s'], ['*', 'f', 'v'])])
    const response = await settled(
      world,
      new Promise<GroupResponse>((respond) => requests.route(group, 'log', respond)),
    )
    return response.outcome === 'done' ? 'proposed' : `${response.outcome}: ${response.code}`
  }
  for (let period = 0; period < 2; period++) {
    assert.is(await xadd(), 'proposed')
    await world.run(2 * REFUSAL_MS)
    zero.wallOffMs += 1000
    await reached(world, () => !knowsTime(zero) && !member.time.isBeingMeasured, 'the clock has jumped')
    assert.is(await xadd(), 'refused: clock')
    assert.is(await settled(world, send(zero, putCommand('k', 'v'))), 'done')
    await reached(world, () => knowsTime(zero), 'agreed time is known again')
  }
})

test('a held request is refused as not ready when its replica loses the quorum', async () => {
  const world = started(210)
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  await reached(world, () => zero.ready, 'bootstrapped')
  const held = send(zero, withTtl('k'))
  one.crash()
  two.crash()
  assert.is(await settled(world, held), 'not_ready')
})

test('a replica without a quorum responds to min reads at once, although it cannot measure the time', async () => {
  const world = started()
  const [zero, one, two] = world.replicas as [Replica, Replica, Replica]
  await reached(world, () => world.isAtRest() && world.replicas.every(knowsTime), 'bootstrapped')
  await settled(world, send(zero, dataCommand('hset', ['h'], ['f', 'v'])))
  const { requests } = zero.runner as EpochRunner
  const { token } = requests
  one.crash()
  two.crash()
  await reached(world, () => !zero.ready && !knowsTime(zero), 'the quorum is lost')
  const sinceMs = world.time.now
  const group = encodeGroup([dataCommand('hget', ['h'], ['f'])])
  const { outcome } = await settled(
    world,
    new Promise<GroupResponse>((respond) => requests.route(group, 'min', respond, token)),
  )
  assert.is(outcome, 'done')
  assert.ok(world.time.now - sinceMs < MAX_HOLD_MS / 2)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { ErrorCode } from '../../../src/core/base/errors.ts'
import { jsonMachine } from '../../../src/embedded/key-value-store.ts'
import { jsonCall } from '../../../src/store/json/call.ts'
import { referenceEngine } from '../../support/clusters/engine-makers.ts'
import { quietOptions } from '../simulator/cluster/quiet.ts'
import { World } from '../simulator/cluster/world.ts'
import { add, askGroup, type Replica, reached } from './steps.ts'

/** Whole clusters on virtual time, under writes that never pause for as long as a heartbeat interval. */
const test = suite('divergence under load')

const WRITE_EVERY_MS = 25
const DETECTION_MS = 10_000

/** The `glitch` function stores another value the first time that it runs anywhere: at one replica. */
function functions() {
  let glitches = 0
  const keys = (key: string) => [key]
  return jsonMachine({
    count: { keys, run: ([count = 0]: [number?], _key: string) => ({ values: [count + 1] }) },
    random: { keys, run: (_, _key: string) => ({ values: [Math.random()] }) },
    glitch: { keys, run: (_, _key: string) => ({ values: [glitches++ === 0] }) },
    remove: { keys, run: (_, _key: string) => ({ values: [undefined] }) },
  })
}

function call(replica: Replica, name: string, key: string): Promise<string> {
  return askGroup(replica, encodeGroup([jsonCall(name, [key]).command]))
}

/** Returns three replicas that take calls of the function `name` in turn, for as long as the world runs. */
async function loaded(name: string): Promise<World> {
  const world = new World(quietOptions(3), referenceEngine, { diverges: true })
  const machine = functions()
  Object.assign(world.workload, { machine: () => machine.create() })
  for (const replica of world.replicas) replica.start()
  await reached(world, () => world.isAtRest(), 'the cluster is bootstrapped')
  const write = (number: number): void => {
    const ready = world.running.filter((replica) => replica.ready)
    if (ready.length > 0) void call(ready[number % ready.length] as Replica, name, `key ${number % 7}`)
    world.time.after(WRITE_EVERY_MS, () => write(number + 1))
  }
  write(0)
  return world
}

/** Runs until `count` replicas have stopped for a contradiction, and fails if that takes too long. */
async function detected(world: World, count: number): Promise<Replica[]> {
  for (const replica of world.replicas) replica.exemptions.add(ErrorCode.contradiction)
  const stopped = () => world.replicas.filter(({ ended }) => ended === ErrorCode.contradiction)
  const isDetected = await world.until(() => stopped().length >= count, DETECTION_MS)
  assert.is(world.failure, null, String(world.failure?.stack))
  assert.ok(isDetected, `${stopped().length} of ${count} replicas have stopped`)
  await world.run(2000)
  return stopped()
}

test('a function that stores Math.random() leaves at most one replica running, within 10 s', async () => {
  await detected(await loaded('random'), 2)
})

test('that is also detected while a member is down', async () => {
  const world = await loaded('count')
  const [first, , last] = world.replicas as [Replica, Replica, Replica]
  await world.run(500)
  last.crash()
  await world.run(1000)
  void call(first, 'random', 'other')
  await detected(world, 1)
})

test('only the replica that stored a wrong value stops, even if the value is deleted at once', async () => {
  const world = await loaded('count')
  const [first] = world.replicas as [Replica]
  void call(first, 'glitch', 'other').then(() => call(first, 'remove', 'other'))
  assert.equal(await detected(world, 1), [first])
})

test('restarts and a new epoch raise no false alarm, and divergence is detected after them', async () => {
  const world = await loaded('count')
  const [first, second] = world.replicas as [Replica, Replica]
  await world.run(1500)
  second.crash()
  await world.run(500)
  second.start()
  await world.run(2000)
  await add(world, first)
  await world.run(2000)
  assert.is(world.failure, null, String(world.failure?.stack))
  void call(second, 'glitch', 'other')
  assert.is((await detected(world, 1)).length, 1)
})

test.run()

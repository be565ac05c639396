import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { RELEASED } from '../../../../src/consensus/execution/machine-gate.ts'
import { encodeWatch, FROM_PRESENT } from '../../../../src/consensus/execution/watch.ts'
import type { Consistency } from '../../../../src/consensus/node/base/requests.ts'
import { EpaxosError } from '../../../../src/core/base/errors.ts'
import { getCommand } from '../../../../src/store/encoding/commands.ts'
import { sizesCommand } from '../../../../src/store/encoding/queries.ts'
import { setCommand } from '../../../../src/store/encoding/string-commands.ts'
import { referenceEngine } from '../../../support/clusters/engine-makers.ts'
import { rejects, throws } from '../../../support/throws.ts'
import { askGroup, type Replica, reached, settled } from '../../../verify/epochs/steps.ts'
import type { ReplicaRun } from '../../../verify/simulator/cluster/replica-run.ts'
import { World } from '../../../verify/simulator/cluster/world.ts'
import { scripted } from '../../../verify/simulator/scenarios/scenario.ts'

/** The simulated world fails each of these tests if the machine is read while its state is released. */
const test = suite('a replica releases its state before it loads the checkpoint of a peer')

/** Returns a cluster in which replica 2 has just restarted with an old state, and needs a checkpoint. */
async function leftBehind(): Promise<{ world: World; peer: ReplicaRun; run: ReplicaRun }> {
  const checkpoints = { minBytes: 100, sliceBytes: 1 << 20, bytesPerMs: 1000, longFactor: 0 }
  const world = new World(scripted({ loadMs: 200, checkpoints }), referenceEngine)
  const [first, , laggard] = world.replicas as [Replica, Replica, Replica]
  const write = (key: string) => settled(world, askGroup(first, encodeGroup([setCommand(key, 'value')])))
  for (const replica of world.replicas) replica.start()
  await reached(world, () => world.isAtRest(), 'bootstrapped')
  await write('old')
  await world.run(300)
  laggard.crash()
  for (let i = 0; i < 10; i++) await write(`new ${i}`)
  await world.run(1100)
  laggard.start()
  return { world, peer: first.run as ReplicaRun, run: laggard.run as ReplicaRun }
}

/** Resolves with the outcome of a read. */
function read({ requests }: ReplicaRun, group: Uint8Array, consistency: Consistency, min = ''): Promise<string> {
  return new Promise((resolve) => {
    requests.route(group, consistency, (response) => resolve(response.outcome === 'done' ? 'done' : response.code), min)
  })
}

async function expectCaughtUp(world: World): Promise<void> {
  await reached(world, () => world.isAtRest(), 'caught up')
  assert.is(new Set(world.replicas.map(({ runner }) => runner?.stateHash)).size, 1)
}

test('meanwhile it refuses all reads, also those that waited, and reports its last size and no hash', async () => {
  const { world, peer, run } = await leftBehind()
  const { runner, requests } = run
  const [get, query] = [encodeGroup([getCommand('old')]), encodeGroup([sizesCommand()])]
  await reached(world, () => runner.member.executor.paused, 'behind')
  assert.is(await read(run, get, 'stale'), 'done')
  const { liveBytes } = runner.metrics
  assert.ok((liveBytes as number) > 0)
  const waiting = [encodeGroup([getCommand('new 9')]), query].map((group) =>
    read(run, group, 'min', peer.requests.token),
  )

  await reached(world, () => run.releases.isReleased, 'released')
  await world.run(100)
  assert.is(run.machine.sizes?.liveBytes, 0)
  const watch = encodeWatch(new Uint8Array(0), FROM_PRESENT)
  const refused = [get, query, watch].flatMap((group) => [read(run, group, 'stale'), read(run, group, 'min')])
  assert.equal(new Set(await settled(world, Promise.all([...waiting, ...refused]))), new Set(['not_ready']))
  throws(() => requests.readStale(getCommand('old')), ['not_ready', new RegExp(RELEASED)])
  await rejects(runner.backup(''), 'not_ready')
  assert.equal(
    [run.releases.isReleased, runner.notReady?.text, runner.stateHash, runner.metrics.liveBytes],
    [true, 'behind: loading a checkpoint', '', liveBytes],
  )

  await expectCaughtUp(world)
  assert.is(await read(run, get, 'stale'), 'done')
})

test('it keeps its state if the received checkpoint is corrupt', async () => {
  const { world, run } = await leftBehind()
  const { store } = run.boot
  const receive = store.receive.bind(store)
  let wasReleased: boolean | undefined
  store.receive = async (origin, seal) => {
    const receiver = await receive(origin, seal)
    const open = receiver.read.bind(receiver)
    receiver.read = () => {
      const reader = open()
      const intact = reader.chunks.bind(reader)
      reader.chunks = function* (section) {
        yield* intact(section)
        if (section !== 'machine' || wasReleased !== undefined) return
        wasReleased = run.releases.isReleased
        throw new EpaxosError('corrupt', 'the last chunk has a wrong checksum')
      }
      return reader
    }
    return receiver
  }
  await expectCaughtUp(world)
  assert.is(wasReleased, false)
})

test('after a crash during the load, it restarts with the state that it had', async () => {
  const { world, run } = await leftBehind()
  await reached(world, () => run.runner.member.executor.paused, 'behind')
  const { stateHash } = run.runner
  await reached(world, () => run.releases.isReleased, 'released')
  await world.run(150)
  assert.ok(run.releases.isReleased)
  const laggard = world.replicas[2] as Replica
  laggard.crash()
  laggard.start()
  await reached(world, () => laggard.runner?.member.executor.paused === true, 'behind again')
  assert.is(laggard.runner?.stateHash, stateHash)
  await expectCaughtUp(world)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { get } from '../../../../src/store/encoding/calls.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { quietOptions } from '../cluster/quiet.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import { World } from '../cluster/world.ts'

const test = suite('no write returns from the previous epoch')

type Run = NonNullable<SimulatedReplica['run']>

function put({ process, runner }: Run, value: string): void {
  process.run(() => runner.requests.submit(encodeGroup([putCommand('k', value)]), () => {}))
}

test('after a pause between two epochs, which no member notices', async () => {
  const world = new World({ ...quietOptions(4), machine: 'kv' }, wasmEngine, {}, {})
  for (const replica of world.replicas) replica.start()
  await world.until(() => world.isAtRest())
  const [survivor, victim] = world.replicas.map(({ run }) => run) as [Run, Run]
  const { member } = victim.runner
  const handOver = member.handOver.bind(member)
  let carried = 0
  member.handOver = () => {
    const inFlight = handOver()
    carried = inFlight.proposals.length
    victim.process.blocks(3000, 0)
    return inFlight
  }
  survivor.process.run(() => void survivor.runner.change({ kind: 'remove', id: 3 }, true))
  for (let i = 0; i < 60 && victim.runner.notReady === null; i++) {
    put(victim, '1')
    await world.run(0.5)
  }
  await world.run(1500)
  put(survivor, '2')
  await world.run(3500)
  const { command, parse } = get('k')
  assert.ok(carried > 0, 'writes are carried into the next epoch')
  assert.is(victim.runner.notReady, null)
  assert.is(Number(parse(survivor.runner.requests.readStale(command))), 2)
})

test.run()

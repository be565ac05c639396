import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../../src/consensus/execution/groups.ts'
import { putCommand } from '../../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../../src/store/key-value/machine.ts'
import { Random } from '../../../../support/random.ts'
import { KEYS, type Keys, startWorkload } from '../../../../support/sites/conflicts.ts'
import { assertCounted, Load } from '../../../../support/sites/load.ts'
import { FIVE_SITES_MS } from '../../../../support/sites/sites.ts'
import { some } from '../../../../support/volumes.ts'
import { degrade } from '../../../../verify/simulator/cost/degraded.ts'
import { type PausableCluster, withPausableCluster } from '../../pausable-cluster.ts'

const test = suite('full forwarding, in virtual time')

/** TCP delivers a lost frame this much later, and the frames behind it wait. */
const RETRANSMISSION_MS = 300

interface Links {
  loss: number
}

/** Runs `body` at three sites, of which the first is the target. */
function withLoad(body: (load: Load, links: Links) => Promise<void>): Promise<void> {
  const [random, links] = [new Random(1), { loss: 0 }]
  const fate = (from: number, to: number) => [
    (FIVE_SITES_MS[from]?.[to] as number) / 2 + (random.chance(links.loss) ? RETRANSMISSION_MS : 0),
  ]
  const options = { roundTripMs: FIVE_SITES_MS.slice(0, 3), links: { fate } }
  const machine = () => new KeyValueMachine()
  return withPausableCluster(machine, 2000, (cluster) => body(new Load(cluster), links), options)
}

function states({ cluster }: Load): boolean[] {
  return cluster.members.map(({ metrics }) => metrics.fullForwarding === 1)
}

async function startFullForwarding(load: Load): Promise<void> {
  const keys: Keys = (_, { ms }) => `w${Math.floor(ms / 700)}`
  startWorkload(load, { keys, rate: 100, durationMs: 4000, seed: 1 })
  await load.cluster.wait(5000)
  assert.equal(states(load), [true, true, true])
}

test('it starts when conflicts keep delaying writes, spares large values, ends, and returns', () =>
  withLoad(async (load) => {
    const { processes, members, wait } = load.cluster
    const forwardedAfter = async (value: Uint8Array) => {
      const before = load.forwarded(2)
      processes[2]?.run(() => members[2]?.requests.submit(encodeGroup([putCommand('own', value)]), () => {}))
      await wait(500)
      return load.forwarded(2) - before
    }
    await startFullForwarding(load)
    await wait(4000)
    assert.is(await forwardedAfter(new Uint8Array(1)), 1)
    assert.is(await forwardedAfter(new Uint8Array(200_000)), 0)
    await wait(25_000)
    assert.equal(states(load), [false, false, false])
    assert.is(await forwardedAfter(new Uint8Array(1)), 0)
    await startFullForwarding(load)
    assertCounted(load, 'w5')
  }))

test('it ends when the target freezes, and no write elsewhere fails', () =>
  withLoad(async (load) => {
    const { processes, wait } = load.cluster
    await startFullForwarding(load)
    for (const site of [1, 2]) load.stream(50, 3000, (count) => load.increment(site, `new${site}.${count}`))
    await wait(500)
    processes[0]?.pause()
    await wait(4000)
    assert.equal(states(load).slice(1), [false, false])
    processes[0]?.resume()
    const longestMs = load.latencies(({ key }) => key.startsWith('new')).at(-1) as number
    assert.ok(longestMs <= 1500, `a write took ${longestMs} ms`)
  }))

const FAULTS: Readonly<Record<string, (cluster: PausableCluster, links: Links) => (() => void) | undefined>> = {
  'a slightly slow disk at the target': (cluster) => degrade(cluster, { kind: 'disk', member: 0, ms: 40 }),
  'a slow disk at the target': (cluster) => degrade(cluster, { kind: 'disk', member: 0, ms: 300 }),
  'an overloaded target': (cluster) => degrade(cluster, { kind: 'cpu', member: 0, ms: 80 }),
  'a stalling target': (cluster) => degrade(cluster, { kind: 'cpu', member: 0, ms: 300 }),
  'a frozen target': (cluster) => degrade(cluster, { kind: 'cpu', member: 0, ms: 4000 }),
  'packet loss': (_, links) => {
    links.loss = 0.03
    return undefined
  },
}

const CASES = Object.entries(FAULTS).flatMap(([name, inject]) =>
  (['hot25', 'hot100', 'zipf.99'] as const).map((keys) => ({ name, inject, keys })),
)

for (const { name, inject, keys } of some('faults that must not start full forwarding', CASES, 4)) {
  test(`${name} does not start it, with the workload ${keys}`, () =>
    withLoad(async (load, links) => {
      const { cluster } = load
      startWorkload(load, { keys: KEYS[keys], rate: 150, durationMs: 10_000, seed: 1 })
      await cluster.wait(2000)
      const end = inject(cluster, links)
      await cluster.wait(8000)
      end?.()
      await cluster.wait(3000)
      assert.equal(
        cluster.members.map(({ member }) => member.steering.fullForwardingMs(member.core.nowMs)),
        [0, 0, 0],
      )
    }))
}

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { zipfian } from '../../../../../src/cli/bench/load.ts'
import { encodeGroup } from '../../../../../src/consensus/execution/groups.ts'
import { EVERYTHING } from '../../../../../src/core/engine/footprint.ts'
import { incrementCommand } from '../../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../../src/store/key-value/machine.ts'
import { quantile } from '../../../../../src/tools/planner/quantile.ts'
import { Random } from '../../../../support/random.ts'
import { compareWithLeader, KEYS } from '../../../../support/sites/conflicts.ts'
import { assertCounted, Load } from '../../../../support/sites/load.ts'
import { withPausableCluster } from '../../pausable-cluster.ts'

const test = suite('across regions, in virtual time')

/** Virginia, Ireland and Tokyo. Virginia is the best place for a leader. */
const ROUND_TRIP_MS = [
  [0, 70, 152],
  [70, 0, 200],
  [152, 200, 0],
]
const FLOOR_MS = [70, 70, 152]
const VIA_LEADER_MS = [70, 140, 222]
const SITES = [0, 1, 2]

function withLoad(body: (load: Load) => Promise<void>, forwarding = true): Promise<void> {
  const options = { roundTripMs: ROUND_TRIP_MS, forwarding }
  const machine = () => new KeyValueMachine()
  return withPausableCluster(machine, 2000, (cluster) => body(new Load(cluster)), options)
}

function assertAtMost(latencies: readonly number[], share: number, maxMs: number, what: string): void {
  const ms = quantile(latencies, share)
  assert.ok(ms <= maxMs, `${what}: quantile ${share} is ${ms} ms, above ${maxMs} ms`)
}

for (const [clients, restMs] of [
  [1, 50],
  [20, 200],
] as const) {
  test(`a key that ${clients} clients per site write is as fast as with a leader, and slows no other key`, () =>
    withLoad(async (load) => {
      const warmMs = load.nowMs + 5000
      for (const site of SITES) for (let i = 0; i < clients; i++) load.client(site, 'hot', restMs, 10_000)
      await load.cluster.wait(4000)
      for (const site of SITES) load.client(site, `own${site}`, 20, 6000)
      await load.cluster.wait(7000)
      for (const site of SITES) {
        const hot = load.latencies((write) => write.site === site && write.key === 'hot' && write.sentMs > warmMs)
        assertAtMost(hot, 0.99, 1.1 * (VIA_LEADER_MS[site] as number), `the contended key at ${site}`)
        const own = load.latencies(({ key }) => key === `own${site}`)
        assertAtMost(own, 1, 1.1 * (FLOOR_MS[site] as number), `the own key at ${site}`)
      }
      assertCounted(load, 'hot')
    }))
}

test('forwarding ends some seconds after the contention, although one site goes on writing', () =>
  withLoad(async (load) => {
    const startMs = load.nowMs
    for (let i = 0; i < 5; i++) for (const site of SITES) load.client(site, 'hot', 50, site === 2 ? 9000 : 3000)
    await load.cluster.wait(10_000)
    assert.ok(load.forwarded(2) > 0)
    const late = load.latencies(({ sentMs }) => sentMs > startMs + 7500)
    assertAtMost(late, 1, 1.1 * (FLOOR_MS[2] as number), 'the last site')
  }))

test('sites that use a key in turn do not forward it if each commit arrives before the next turn', () =>
  withLoad(async (load) => {
    for (let turn = 0; turn < 12; turn++) {
      load.increment(turn % 3, 'k')
      await load.cluster.wait(300)
    }
    assert.equal([load.forwarded(1), load.forwarded(2)], [0, 0])
  }))

test('a hot key that changes each second is nearly as fast as with a leader, from the start', async () => {
  const compare = await compareWithLeader(ROUND_TRIP_MS, { keys: KEYS.window, rate: 60, durationMs: 5000, seed: 1 })
  const { mean, failed } = compare(0)
  assert.is(failed, 0)
  assert.ok(mean <= 1.2, `the mean latency is ${mean} times a leader's`)
})

/** Starts clients at each site whose keys follow Zipf's law: the frequency of a key is about inverse to its rank. */
function startSkewed(load: Load, clients: number, keys: number, forMs: number): void {
  const random = new Random(2)
  const rankOf = zipfian(keys, 0.999)
  const key = () => `k${rankOf(random.next())}`
  for (const site of SITES) for (let i = 0; i < clients; i++) load.client(site, key, 100, forMs)
}

// Of the writes of 1,000 keys, more than half go to contended ones.
for (const { keys, medianMs, factor } of [
  { keys: 100_000, medianMs: FLOOR_MS, factor: 1.2 },
  { keys: 1000, medianMs: VIA_LEADER_MS, factor: 2.2 },
]) {
  test(`${keys} skewed keys: p50 near ${medianMs.join(', ')} ms, p99 within ${factor}× a leader's`, () =>
    withLoad(async (load) => {
      const warmMs = load.nowMs + 4000
      startSkewed(load, 20, keys, 10_000)
      await load.cluster.wait(11_000)
      for (const site of SITES) {
        const all = load.latencies((write) => write.site === site)
        assertAtMost(all, 1, 1500, `site ${site} from the start`)
        const warm = load.latencies((write) => write.site === site && write.sentMs > warmMs)
        assertAtMost(warm, 0.5, 1.1 * (medianMs[site] as number), `site ${site}`)
        assertAtMost(warm, 0.99, factor * (VIA_LEADER_MS[site] as number), `site ${site}`)
      }
      assertCounted(load, 'k1')
    }))
}

for (const [writer, afterMs] of [
  ['a known', 80],
  ['an unknown', 0],
] as const) {
  test(`one conflict with ${writer} write forwards a key until no other site has written it for 3 s`, () =>
    withLoad(async (load) => {
      const writeAfter = async (ms: number, site: number) => {
        await load.cluster.wait(ms)
        const before = load.forwarded(site)
        load.increment(site, 'k')
        await load.cluster.wait(1)
        return load.forwarded(site) > before
      }
      await writeAfter(0, 0)
      assert.is(await writeAfter(afterMs, 2), afterMs > 0)
      assert.ok(await writeAfter(1000, 2))
      await writeAfter(1000, 0)
      assert.ok(await writeAfter(2500, 2))
      assert.not.ok(await writeAfter(1000, 2))
      await load.cluster.wait(500)
    }))
}

test('a barrier makes no key contended', () =>
  withLoad(async (load) => {
    const { processes, members, wait } = load.cluster
    load.stream(20, 1500, () => load.increment(2, 'own'))
    await wait(300)
    processes[0]?.run(() => members[0]?.member.proposals.submitEmpty(EVERYTHING, () => {}))
    await wait(2000)
    assert.is(load.forwarded(2), 0)
  }))

test('a busy session that touches a contended key is forwarded only until that contention ends', () =>
  withLoad(async (load) => {
    for (const site of SITES) load.increment(site, 'k')
    load.stream(20, 6000, (count) => {
      load.increment(2, count === 50 ? 'k' : 'own', undefined, { session: 's', first: count + 1, acknowledged: 0 })
    })
    await load.cluster.wait(4000)
    const forwarded = load.forwarded(2)
    assert.ok(forwarded > 50)
    await load.cluster.wait(2500)
    assert.is(load.forwarded(2), forwarded)
  }))

test('nothing is forwarded if forwarding is turned off', () =>
  withLoad(async (load) => {
    for (let i = 0; i < 5; i++) for (const site of SITES) load.client(site, 'hot', 50, 4000)
    await load.cluster.wait(5000)
    assert.equal(
      SITES.map((site) => load.forwarded(site)),
      [0, 0, 0],
    )
  }, false))

test('the writes of a site keep their order while forwarding starts and ends', () =>
  withLoad(async (load) => {
    for (const site of [0, 1]) load.stream(30, 3000, () => load.increment(site, 'hot'))
    load.stream(10, 8000, (count) => {
      load.increment(2, count % 2 === 0 ? 'hot' : 'other', undefined, {
        session: 's',
        first: count + 1,
        acknowledged: 0,
      })
    })
    await load.cluster.wait(9000)
    assert.ok(load.forwarded(2) > 100)
    for (const key of ['hot', 'other']) {
      const values = load.writes.filter((write) => write.site === 2 && write.key === key).map(({ result }) => result)
      assert.equal(
        values,
        [...(values as number[])].sort((a, b) => a - b),
      )
      assert.ok(values.every((value) => typeof value === 'number'))
    }
  }))

test('a write does not overtake a forwarded one that its target has yet to propose', () =>
  withLoad(async (load) => {
    const { processes, members, wait } = load.cluster
    for (const site of SITES) load.stream(30, 3000, () => load.increment(site, 'hot'))
    await wait(3500)
    processes[0]?.pause()
    const forwarded = load.forwarded(1)
    const group = encodeGroup([incrementCommand('hot', 1), incrementCommand('x', 1)])
    processes[1]?.run(() => members[1]?.requests.submit(group, () => {}))
    await wait(10)
    assert.is(load.forwarded(1), forwarded + 2)
    load.increment(1, 'x')
    await wait(100)
    processes[0]?.resume()
    await wait(500)
    assert.is(load.writes.at(-1)?.result, 2)
  }))

for (const forwarding of [true, false]) {
  test(`a frozen site stalls only the contended key, with forwarding ${forwarding ? 'on' : 'off'}`, () =>
    withLoad(async (load) => {
      const { processes, wait } = load.cluster
      for (const site of SITES) load.stream(30, site === 0 ? 3000 : 9000, () => load.increment(site, 'hot'))
      await wait(1000)
      for (const site of [1, 2]) load.stream(50, 8000, (count) => load.increment(site, `new${site}.${count}`))
      await wait(2000)
      processes[0]?.pause()
      await wait(4000)
      processes[0]?.resume()
      await wait(4000)
      // The thrifty proposals that have chosen the frozen site wait for their timeout, and then take the slow path.
      const others = load.latencies(({ key }) => key !== 'hot')
      assertAtMost(others, 1, 2 * 152 + 2 * 200 + 10, 'new keys')
      assertAtMost(others, 0.9, 250, 'new keys')
      for (const site of [1, 2]) {
        const done = load.writes.filter((write) => write.site === site && write.key === 'hot')
        const times = done.flatMap(({ result, endedMs }) => (typeof result === 'number' ? [endedMs] : []))
        const silences = times.slice(1).map((ms, at) => ms - (times[at] as number))
        assertAtMost([Math.max(...silences)], 1, forwarding ? 1600 : 2000, `the silence of the hot key at ${site}`)
      }
      assertCounted(load, 'hot')
    }, forwarding))
}

test('no write of a burst waits for an earlier one', () =>
  withLoad(async (load) => {
    load.stream(1, 400, (count) => load.increment(0, `k${count}`))
    await load.cluster.wait(1000)
    assertAtMost(
      load.latencies(() => true),
      0.99,
      1.1 * (FLOOR_MS[0] as number),
      'the burst',
    )
  }))

test.run()

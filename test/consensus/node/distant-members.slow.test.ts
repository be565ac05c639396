import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { getCommand } from '../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Load } from '../../support/sites/load.ts'
import { type PausableCluster, withPausableCluster } from './pausable-cluster.ts'

const test = suite('distant members')

/** Runs two members that are 70 ms apart, and a third one whose round trip to them `body` can change. */
function withDistant(body: (cluster: PausableCluster, move: (ms: number) => void) => Promise<void>): Promise<void> {
  const roundTripMs: number[][] = []
  const move = (ms: number) => roundTripMs.splice(0, 3, [0, 70, ms], [70, 0, ms + 50], [ms, ms + 50, 0])
  const machine = () => new KeyValueMachine()
  move(150)
  return withPausableCluster(machine, 2000, (cluster) => body(cluster, move), { roundTripMs })
}

test('a member that is too far away for the agreed time warns in its log and its status, until it is nearer', () =>
  withDistant(async ({ members, warnings, wait }, move) => {
    const counts = () => members.map(({ member }) => member.time.warnings.length)
    move(450)
    await wait(5000)
    assert.equal(warnings, ['2: no agreed time (median of member clocks); cannot set TTLs or expire keys'])
    assert.equal(counts(), [0, 0, 1])
    assert.match(
      members[2]?.member.time.warnings[0] as string,
      'round trip to a majority of the members exceeds 400 ms',
    )
    move(150)
    await wait(3000)
    assert.equal(counts(), [0, 0, 0])
  }))

test('the round trip of a group of reads does not count as waiting for its slowest key', () =>
  withDistant(async (cluster) => {
    const { members, processes, addedSyncMs, wait } = cluster
    const group = encodeGroup([getCommand('written'), getCommand('other')])
    addedSyncMs[0] = 40
    new Load(cluster).increment(2, 'written')
    await wait(1)
    processes[2]?.run(() => members[2]?.requests.route(group, 'linearizable', () => {}))
    await wait(500)
    assert.is(members[2]?.member.reads.counts.complete, 1)
  }))

test('a member that stalls now and then does not become the target of a contended key', () =>
  withDistant(async (cluster) => {
    const { members, processes, wait } = cluster
    const slot = members[2]?.member.core.slot
    const load = new Load(cluster)
    for (const site of [0, 1]) load.stream(100, 15_000, () => load.increment(site, 'hot'))
    for (let stall = 0; stall < 4; stall++) {
      processes[2]?.pause()
      await wait(850)
      processes[2]?.resume()
      await wait(3000)
    }
    assert.is(members[2]?.member.core.slot, slot)
    assert.ok(load.forwarded(1) > 0)
  }))

test('thrifty proposals do not time out on the same slow member again and again', () =>
  withDistant(async (cluster) => {
    const load = new Load(cluster)
    const settledMs = load.nowMs + 7000
    for (const site of [0, 1, 2]) load.stream(125, 11_000, () => load.increment(site, 'hot'))
    await cluster.wait(2000)
    cluster.addedSyncMs[0] = 500
    await cluster.wait(10_000)
    const slowestMs = Math.max(...load.latencies(({ site, sentMs }) => site === 1 && sentMs > settledMs))
    assert.ok(slowestMs < 220, `${slowestMs} ms`)
  }))

test.run()

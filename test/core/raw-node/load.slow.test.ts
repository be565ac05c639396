import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startHosts } from './hosts.ts'
import { measureLatency, WORKLOADS } from './latency.ts'

const test = suite('RawNode with hot keys, large states and backlogs')

const MIB = 2 ** 20

for (const name of ['100 %', 'no keys', '2 of 50'] as const) {
  test(`conflicts across three regions cost at most 2.5 times the latency of a leader: ${name}`, async () => {
    const { meanMs, p99Ms, leaderMs } = await measureLatency(3, 200, WORKLOADS[name], 3000)
    assert.ok(meanMs <= 2.5 * leaderMs && p99Ms < 1000, `mean ${meanMs} ms, p99 ${p99Ms} ms`)
  })
}

test('proposals with several keys or none finish amid hot keys', async () => {
  const keys = [...'abcdef']
  const rare = (count: number) => (count % 400 === 0 ? null : keys)
  const { maxMs } = await measureLatency(3, 200, (random, n) => (n % 200 === 0 ? rare(n) : [random.pick(keys)]), 4000)
  assert.ok(maxMs < 1000, `${maxMs} ms`)
})

test('the members take their snapshots at different times', () => {
  const { cluster, a, write } = startHosts({ logBytes: 6 * MIB })
  const startsMs: number[] = []
  cluster.snapshotMs = () => {
    startsMs.push(cluster.time.nowMs)
    return 2000
  }
  while (startsMs.length < 2) write(a, 1, 'x'.repeat(8000))
  assert.ok(startsMs[1]! - startsMs[0]! > 2000, `${startsMs}`)
})

/** Member 2 is down, and needs a snapshot with a backlog of about 1 MB. */
function withAbsentMember(stateBytes: number) {
  const hosts = startHosts({ backlogBytes: 3.2 * MIB })
  hosts.cluster.paddingBytes = stateBytes
  hosts.c.crash()
  const write = (count: number) => hosts.write(hosts.a, count, 'x'.repeat(20_000))
  while (hosts.a.node?.status.epoch === 0) write(1)
  write(50)
  return { ...hosts, write }
}

test('a member catches up although the transport drops messages above 64 kB, and a tenth of the others', () => {
  const { cluster, a, c } = withAbsentMember(5 * MIB)
  cluster.delaysMs = () => (cluster.random.chance(0.1) ? [] : [20 * cluster.random.next()])
  c.start()
  cluster.run(5000)
  assert.equal([c.state, cluster.counts.installs], [a.state, 1])
})

test('after lost requests, a member catches up as soon as it is connected', () => {
  const { cluster, a, b, c } = withAbsentMember(0)
  cluster.maxMessageBytes = Number.POSITIVE_INFINITY
  b.crash()
  cluster.delaysMs = (from) => (from === 2 ? [] : [1])
  c.start()
  cluster.run(8000)
  cluster.delaysMs = () => [1]
  cluster.run(1000)
  assert.equal(c.state, a.state)
})

test('a transfer over 1 Mbit/s sends few pieces twice', () => {
  const { cluster, c } = withAbsentMember(2 * MIB)
  cluster.limitLinks(125)
  c.start()
  cluster.run(35_000)
  assert.is(cluster.counts.installs, 1)
})

for (const event of ['crashes', 'restarts']) {
  test(`a transfer starts again if its sender ${event}`, () => {
    const { cluster, a, c } = withAbsentMember(5 * MIB)
    const [freeMs, { state }] = [cluster.limitLinks(2500), a]
    c.start()
    cluster.run(1200)
    const sender = cluster.hosts[freeMs[2]! > freeMs[5]! ? 0 : 1]!
    assert.is(cluster.counts.installs, 0)
    sender.crash()
    if (event === 'restarts') sender.start()
    cluster.run(10_000)
    assert.equal([c.state, cluster.counts.installs], [state, 1])
  })
}

test('a member fetches a state of 20 MiB once, while writes use 16 % of its link', () => {
  const { cluster, a, c, write } = withAbsentMember(20 * MIB)
  cluster.maxMessageBytes = Number.POSITIVE_INFINITY
  cluster.limitLinks(6250)
  c.start()
  write(500)
  assert.equal([cluster.counts.installs, a.state.k![0] - c.state.k![0] < 5], [1, true])
})

test('the backlog of a quiet cluster retains no memory of a busy one in the same process', () => {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc')
  const liveBytes = () => {
    for (let round = 0; round < 3; round++) collect()
    return process.memoryUsage().arrayBuffers
  }
  const [quiet, busy] = [startHosts(), startHosts({ logBytes: 100_000 })]
  quiet.c.crash()
  const before = liveBytes()
  for (let round = 0; round < 200; round++) {
    quiet.write(quiet.a)
    busy.write(busy.a, 4, 'x'.repeat(8000))
  }
  const bytes = liveBytes() - before
  assert.ok(bytes < 6 * MIB, `${bytes} bytes for a backlog of ${quiet.b.node?.status.backlogBytes}`)
})

test.run()

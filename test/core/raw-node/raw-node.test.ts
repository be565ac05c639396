import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeMessage } from '../../../src/core/codec/core.ts'
import { PacketCodec, PacketKind } from '../../../src/core/codec/packet.ts'
import { type Effect, RawNode, type RawNodeOptions, ReferenceEngine } from '../../../src/core/index.ts'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import { freshSeed } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { Cluster, type Host } from './hosts.ts'
import { simulate } from './simulation.ts'

const test = suite('RawNode')

const COMMAND = Uint8Array.of(7)

function nodeOf(members: number, options: Partial<RawNodeOptions> = {}): RawNode {
  const engine = new ReferenceEngine(members)
  return new RawNode({ cluster: 'test', id: 0, engine, records: [], clock: () => 0, ...options })
}

/** Returns all effects of a node whose disk is synchronous, and whose state is one byte. */
function drain(node: RawNode): Effect[] {
  return Array.from(node.effects(), (effect) => {
    if (effect.type === 'persist') node.durable(effect.number)
    if (effect.type === 'snapshot') node.snapshot(Uint8Array.of(1))
    return effect
  })
}

const typesOf = (effects: Iterable<Effect>) => Array.from(effects, ({ type }) => type).join(' ')
const bytesOf = (effects: Effect[], type: 'send' | 'persist') =>
  effects.flatMap((effect) => (effect.type === type ? [effect.bytes] : []))

function threeHosts(limits: Cluster['limits'] = {}) {
  const cluster = new Cluster(
    [3, 3, 3].map((members) => new ReferenceEngine(members)),
    limits,
  )
  const [a, b, c] = cluster.hosts as [Host, Host, Host]
  const outcomes: string[] = []
  let value = 0
  const write = (host: Host, count = 1) => {
    for (let left = count; left > 0; left--) {
      host.propose({ key: 'k', value: ++value }, (result) =>
        outcomes.push(typeof result === 'string' ? result : 'done'),
      )
      cluster.run(20)
    }
  }
  cluster.run(500)
  return { cluster, a, b, c, write, outcomes }
}

test('a few seeds pass the simulation', async () => {
  for (const offset of [0, 3]) await simulate(freshSeed() + offset)
})

test('no vote counts or leaves before the host has reported its record as durable', () => {
  for (const slow of [0, 1]) {
    const { cluster, a, c, write, outcomes } = threeHosts()
    c.crash()
    cluster.run(1000)
    cluster.diskMs = (id) => (id === slow ? 200 : 1)
    write(a)
    cluster.run(170)
    assert.equal(outcomes, [])
    cluster.run(300)
    assert.equal(outcomes, ['done'])
  }
})

test('a proposal that recovery has made a no-op is refused', () => {
  const { cluster, a, b, write, outcomes } = threeHosts()
  cluster.delaysMs = () => []
  write(a)
  // The second proposal reveals the slot of the first, whose coordinator is then cut off.
  cluster.delaysMs = () => [1]
  write(a)
  cluster.delaysMs = (from, to) => (from === 0 || to === 0 ? [] : [1])
  cluster.run(3000)
  cluster.delaysMs = () => [1]
  cluster.run(3000)
  assert.equal([outcomes, [...cluster.applied], a.state], [['refused', 'done'], [2], b.state])
})

test('the log and the backlog stay bounded, and only a member that is down causes rollovers', () => {
  const { cluster, a, c, write } = threeHosts({ logBytes: 5000, backlogBytes: 50_000 })
  const writeAndCheck = () => {
    for (let round = 0; round < 300; round++) {
      write(a)
      assert.ok(a.log.length < 100 && a.node!.status.backlogBytes < 52_000)
    }
  }
  writeAndCheck()
  assert.is(a.node?.status.epoch, 0)
  c.crash()
  writeAndCheck()
  c.start()
  cluster.run(1000)
  assert.equal([c.state, c.state.k?.[0], cluster.counts.installs], [a.state, 600, 1])
})

test('a member is silent in an epoch until its snapshot is durable, and its open proposals end as unknown', () => {
  const { cluster, a, c, write, outcomes } = threeHosts({ backlogBytes: 5000 })
  cluster.delaysMs = (_, to) => (to === 2 ? [] : [1])
  write(c)
  write(a, 15)
  cluster.run(15_000)
  assert.is(a.node?.status.epoch, 1)
  let sent = 0
  cluster.diskMs = (id) => (id === 2 && cluster.counts.installs > 0 ? 5000 : 1)
  cluster.delaysMs = (from) => {
    if (from === 2 && cluster.counts.installs > 0) sent++
    return [1]
  }
  cluster.run(4000)
  assert.equal([outcomes.at(-1), c.state, sent], ['unknown', a.state, 0])
})

test('a read that is open at a rollover sees the writes of the next epoch', () => {
  const { cluster, a, c, write } = threeHosts({ backlogBytes: 5000 })
  cluster.delaysMs = (_, to) => [to === 2 ? 300 : 1]
  write(a, 15)
  assert.equal([a.node?.status.epoch, c.node?.status.epoch, a.state.k?.[0]], [1, 0, 15])
  const results: unknown[] = []
  c.read('k', (state) => results.push(state))
  cluster.run(3000)
  assert.equal(results, [a.state])
})

/** Member 2 has just returned, and is an epoch behind. */
function afterAbsence() {
  const hosts = threeHosts({ backlogBytes: 5000 })
  hosts.c.crash()
  hosts.write(hosts.a, 15)
  hosts.cluster.run(2000)
  hosts.c.start()
  return hosts
}

test('a member gets its snapshot from another peer if one cannot receive', () => {
  for (const deaf of [0, 1]) {
    const { cluster, a, c } = afterAbsence()
    cluster.delaysMs = (_, to) => (to === deaf ? [] : [1])
    cluster.run(3000)
    assert.equal(c.state, a.state)
  }
})

test('late duplicates of a request cause no snapshots', () => {
  const { cluster } = afterAbsence()
  const before = cluster.counts.snapshots
  cluster.delaysMs = () => [1, 500, 1000]
  cluster.run(3000)
  assert.is(cluster.counts.snapshots, before + 1)
})

test('a member whose disk hangs does not queue one snapshot after another', () => {
  const { cluster, a, write } = afterAbsence()
  cluster.diskMs = (id) => (id === 2 ? 1e6 : 1)
  write(a, 150)
  assert.is(cluster.counts.installs, 1)
})

test('a burst of the largest commands passes links of 20 Mbit/s that deliver in order', () => {
  const { cluster, a } = threeHosts({ logBytes: 1e9 })
  const freeMs: number[] = []
  cluster.delaysMs = (from, to, size) => {
    const [link, { nowMs }] = [3 * from + to, cluster.time]
    freeMs[link] = Math.max(freeMs[link] ?? 0, nowMs) + size / 2500
    return [1 + freeMs[link] - nowMs]
  }
  for (let value = 1; value <= 4; value++) a.propose({ key: 'k', value, padding: 'x'.repeat(1_048_000) })
  cluster.run(10)
  assert.ok(freeMs[1]! < cluster.time.nowMs + 500, 'only one command is in flight')
  cluster.run(8000)
  assert.is(cluster.applied.size, 4)
})

test('a member that returns without its disk stops, if its peers can tell', () => {
  for (const backlogBytes of [1e9, 5000]) {
    const { cluster, a, c, write } = threeHosts({ backlogBytes })
    write(a, 15)
    cluster.run(2000)
    c.crash(0)
    c.start()
    throws(() => cluster.run(2000), ['contradiction', /lost records/])
    throws(() => c.node?.read('k'), 'closed')
    throws(() => c.node?.effects().next(), 'closed')
  }
})

test('nothing is applied while a snapshot is open, and the log is truncated only when that is durable', () => {
  const node = nodeOf(1)
  drain(node)
  node.compact()
  throws(() => node.snapshot(COMMAND), 'misuse')
  assert.is(typesOf(node.effects()), 'snapshot')
  node.propose(COMMAND)
  assert.is(typesOf(drain(node)), 'persist')
  throws(() => node.snapshot('state' as never), 'misuse')
  node.snapshot(COMMAND)
  throws(() => node.snapshot(COMMAND), 'misuse')
  throws(() => node.durable(3), 'misuse')
  assert.is(typesOf(node.effects()), 'persist persist apply')
  for (const number of [3, 1, 3]) node.durable(number)
  assert.is(typesOf(node.effects()), '')
  node.durable(4)
  assert.equal([...node.effects()], [{ type: 'truncate', before: 4 }])
})

test('a loop that ends early loses no effect', () => {
  const node = nodeOf(1)
  const requests = ['a', 'b', 'c'].map((key) => node.read(key))
  const effects = [0, 1, 2, 3].map(() => node.effects().next().value)
  assert.equal(
    effects.slice(1),
    requests.map((request) => ({ type: 'read', request })),
  )
})

test('invalid requests and options get a coded error, and change nothing', () => {
  const engine = new ReferenceEngine(1)
  const node = nodeOf(1, { engine })
  drain(node)
  for (const command of ['text', null, new Uint8Array(0)]) throws(() => node.propose(command as never), 'bad_command')
  for (const keys of [null, {}, 'k', ['k'], { writes: 'k' }, { reads: ['a'], write: ['k'] }, { writes: ['k', 1] }])
    throws(() => node.propose(COMMAND, keys as never), 'bad_command')
  throws(() => node.propose(new Uint8Array((1 << 20) + 1)), 'too_large')
  throws(() => node.read(undefined as never), 'bad_command')
  for (const number of [-1, 0.5, 2, '1', undefined]) throws(() => node.durable(number as never), 'misuse')
  const invalid = { id: 1, cluster: '', engine: Promise.resolve(engine), records: null, clock: () => 0n, random: 1 }
  for (const [name, value] of Object.entries({ ...invalid, logBytes: 0, backlogBytes: '1', members: 3 }))
    throws(() => nodeOf(1, { engine, [name]: value }), ['configuration', new RegExp(name)])
  throws(() => new RawNode(undefined as never), 'configuration')
  assert.equal([drain(node), node.status.pending], [[], 0])
  for (let count = 0; count < 1024; count++) node.read('k')
  throws(() => node.propose(COMMAND), 'busy')
  assert.is(drain(node).length, 1024)
  nodeOf(1, { engine })
  throws(() => node.propose(COMMAND), ['closed', /another node uses its engine/])
})

test('an invalid message gets a coded error, and changes nothing', () => {
  const node = nodeOf(3)
  const [record] = bytesOf(drain(node), 'persist')
  const sentBy = (sender: RawNode) => bytesOf(drain(sender), 'send') as [Uint8Array, Uint8Array]
  const [heartbeat, misdirected] = sentBy(nodeOf(3, { id: 1 }))
  for (const [at, byte] of heartbeat.entries()) {
    throws(() => node.receive(heartbeat.with(at, byte ^ 1)), 'malformed')
    throws(() => node.receive(heartbeat.subarray(0, at)), 'malformed')
  }
  throws(() => node.receive(record as Uint8Array), 'malformed')
  throws(() => node.receive(heartbeat.buffer as never), 'misuse')
  for (const foreign of [misdirected, sentBy(nodeOf(5, { id: 1 }))[0], sentBy(nodeOf(3, { id: 1, cluster: 'x' }))[0]])
    throws(() => node.receive(foreign), 'foreign_cluster')
  // These have valid checksums, and start with a valid message.
  const [peer, packet] = [new PacketCodec('test', 3, 1), new PacketCodec('test', 3, 0).decode(heartbeat, 'message')]
  for (const rest of [new Uint8Array(8), encodeMessage({ type: MessageType.notYet, epoch: 0, percent: 0 })])
    throws(() => node.receive(peer.encode(packet, [packet.body, rest])), 'malformed')
  throws(() => node.receive(peer.encode({ ...packet, kind: PacketKind.snapshot, epoch: 1 }, [packet.body])), 'corrupt')
  assert.equal([drain(node), node.status.hasQuorum], [[], false])
  node.receive(heartbeat)
  assert.ok(node.status.hasQuorum)
})

test('a start refuses records that are missing, reordered, corrupt or foreign', () => {
  const node = nodeOf(1)
  const [first, second, third] = [1, 2, 3].flatMap(() => {
    node.propose(COMMAND)
    return bytesOf(drain(node), 'persist')
  }) as [Uint8Array, Uint8Array, Uint8Array]
  for (const records of [[second], [first, third], [second, first], [first, first], [first, second.subarray(0, -1)]])
    throws(() => nodeOf(1, { records }), 'corrupt')
  throws(() => nodeOf(1, { records: [first], cluster: 'x' }), 'foreign_directory')
  throws(() => nodeOf(3, { records: bytesOf(drain(nodeOf(3, { id: 1 })), 'persist') }), 'foreign_directory')
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { writeU32 } from '../../../src/core/base/bytes.ts'
import { encodeMessage } from '../../../src/core/codec/core.ts'
import { crc32 } from '../../../src/core/codec/frame.ts'
import { encodePiece, PacketCodec, PacketKind } from '../../../src/core/codec/packet.ts'
import { type Effect, RawNode, type RawNodeOptions, ReferenceEngine } from '../../../src/core/index.ts'
import { RAW_NODE_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import { freshSeed } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { type State, startHosts } from './hosts.ts'
import { simulate } from './simulation.ts'

const test = suite('RawNode')

const COMMAND = Uint8Array.of(7)

function nodeOf(members: number, options: Partial<RawNodeOptions> = {}): RawNode {
  const engine = new ReferenceEngine(members)
  const bootstrap = !('records' in options)
  return new RawNode({ cluster: 'test', id: 0, engine, records: [], bootstrap, clock: () => 0, ...options })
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

test('a few seeds pass the simulation', async () => {
  for (const offset of [0, 3]) await simulate(freshSeed() + offset)
})

test('no vote counts or leaves before the host has reported its record as durable', () => {
  for (const slow of [0, 1]) {
    const { cluster, a, c, write, outcomes } = startHosts()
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
  const { cluster, a, b, write, outcomes } = startHosts()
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
  const { cluster, a, c, write } = startHosts({ logBytes: 5000, backlogBytes: 50_000 })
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
  const { cluster, a, c, write, outcomes } = startHosts({ backlogBytes: 5000 })
  cluster.delaysMs = (_, to) => (to === 2 ? [] : [1])
  write(c)
  cluster.run(10_000)
  write(a, 15)
  cluster.run(5000)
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
  const { cluster, a, c, write } = startHosts({ backlogBytes: 5000 })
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
  const hosts = startHosts({ backlogBytes: 5000 })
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
  const { cluster, a } = startHosts({ logBytes: 1e9 })
  const freeMs = cluster.limitLinks(2500)
  cluster.maxMessageBytes = 1_049_000
  for (let value = 1; value <= 8; value++) a.propose({ key: 'k', value, padding: 'x'.repeat(1_048_000) })
  cluster.run(10)
  assert.ok(freeMs[1]! < cluster.time.nowMs + 500, 'only one command is in flight')
  cluster.run(16_000)
  assert.is(cluster.applied.size, 8)
})

test('a member that returns without its disk stops, if its peers can tell', () => {
  for (const backlogBytes of [1e9, 5000]) {
    const { cluster, a, c, write } = startHosts({ backlogBytes })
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
  for (const [name, value] of Object.entries({
    ...invalid,
    logBytes: 0,
    backlogBytes: '1',
    outageMs: 0,
    rejoin: true,
    bootstrap: 'yes',
    members: 3,
  }))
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
  for (const kind of [PacketKind.snapshot, PacketKind.snapshotAsk, PacketKind.rejoinGrant])
    throws(() => node.receive(peer.encode({ ...packet, kind }, [COMMAND])), 'malformed')
  node.receive(peer.encode({ ...packet, epoch: 1 }, [packet.body]))
  const piece = encodePiece({ id: 1, count: 1, index: 0, bytes: packet.body })
  throws(() => node.receive(peer.encode({ ...packet, kind: PacketKind.snapshot, epoch: 1 }, piece)), 'corrupt')
  assert.equal([drain(node), node.status.hasQuorum], [[], false])
  node.receive(heartbeat)
  assert.ok(node.status.hasQuorum)
})

test('a start without records needs either bootstrap or rejoin, and bootstrap cannot stay on', () => {
  const engine = new ReferenceEngine(3)
  const node = nodeOf(3, { engine })
  const records = bytesOf(drain(node), 'persist')
  for (const options of [{}, { rejoin: false }, { bootstrap: false }, { bootstrap: true, rejoin: true }])
    throws(() => nodeOf(3, { engine, records: [].values(), ...options }), ['configuration', /bootstrap.* rejoin/])
  throws(() => nodeOf(1, { records: [] }), ['configuration', /no records/])
  throws(() => nodeOf(3, { engine, records, bootstrap: true }), ['configuration', /has records: .*first start/])
  assert.equal(drain(node), [], 'a refused start does not take the engine')
  assert.ok(nodeOf(3, { records: [], rejoin: true }).status.isRejoining)
  for (const rejoin of [false, true]) assert.not.ok(nodeOf(3, { records, rejoin }).status.isRejoining)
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

test('a message or a record of an older or a newer format is refused', () => {
  const node = nodeOf(3)
  const records = bytesOf(drain(node), 'persist')
  const [heartbeat] = bytesOf(drain(nodeOf(3, { id: 1 })), 'send') as [Uint8Array]
  const inFormat = (format: number, packet: Uint8Array) => {
    const bytes = packet.slice()
    writeU32(bytes, 4, format)
    writeU32(bytes, 0, crc32(bytes.subarray(4)))
    return bytes
  }
  for (const format of [RAW_NODE_VERSION.format - 1, RAW_NODE_VERSION.format + 1]) {
    throws(() => node.receive(inFormat(format, heartbeat)), 'wrong_format')
    throws(() => nodeOf(3, { records: records.map((record) => inFormat(format, record)) }), 'wrong_format')
  }
  assert.equal([drain(node), node.status.hasQuorum], [[], false])
  node.receive(inFormat(RAW_NODE_VERSION.format, heartbeat))
  assert.ok(node.status.hasQuorum)
})

test('an idle node needs few calls, and stays up', () => {
  const { cluster, a } = startHosts()
  a.wakeups = 0
  for (let round = 0; round < 100; round++) {
    cluster.run(100)
    assert.ok(a.node?.status.hasQuorum)
  }
  assert.ok(a.wakeups <= 100, `${a.wakeups} in 10 s`)
})

test('the proposals of a turn share an instance, and each gets its own response', () => {
  const { cluster, a, b } = startHosts()
  const [before, previous] = [b.log.length, [] as unknown[]]
  a.pause(() => {
    for (let value = 1; value <= 100; value++)
      a.propose({ key: 'k', value }, (state) => previous.push(value - ((state as State).k?.[0] ?? 0)))
  })
  cluster.run(500)
  assert.equal([previous, b.state], [Array(100).fill(1), a.state])
  assert.ok(Buffer.concat(b.log.slice(before).map(({ bytes }) => bytes)).length < 100 * 50)
})

test('no message exceeds 64 kB with a full queue of commands, or of reads that every member writes', () => {
  const { cluster, a, write } = startHosts({}, 7)
  let [largest, ended] = [0, 0]
  cluster.maxMessageBytes = Number.POSITIVE_INFINITY
  cluster.delaysMs = (_, to, { length }) => {
    largest = Math.max(largest, length)
    return [to === 0 ? 200 : 1]
  }
  for (const host of cluster.hosts.slice(1)) write(host)
  const padding = 'x'.repeat(100)
  for (const isRead of [true, false]) {
    a.pause(() => {
      for (let value = 100; value < 1100; value++) {
        if (isRead) a.read('k', () => ended++)
        else a.propose({ key: 'k', value, padding }, () => ended++)
      }
    })
    cluster.run(1000)
  }
  assert.equal([ended, largest <= 64_000], [2000, true])
})

const ISOLATIONS = {
  'cut off': (from: number, to: number) => from === 0 || to === 0,
  mute: (from: number) => from === 0,
}

for (const [how, isLost] of Object.entries(ISOLATIONS)) {
  for (const when of ['running', 'paused', 'starting']) {
    test(`the writes of a member that is ${how} and ${when} do not overwrite newer ones`, () => {
      const { cluster, a, b, write, outcomes } = startHosts()
      cluster.delaysMs = (from, to) => (isLost(from, to) ? [] : [1])
      if (when === 'starting') {
        a.crash()
        a.start()
      }
      write(a)
      const failOver = () => {
        cluster.run(900)
        write(a)
        cluster.run(2700)
        write(b)
        cluster.run(500)
        cluster.delaysMs = () => [1]
      }
      if (when === 'paused') a.pause(failOver)
      else failOver()
      cluster.run(5000)
      assert.equal([outcomes.sort(), [...cluster.applied]], [['done', 'refused', 'refused'], [3]])
    })
  }
}

test('a withdrawn proposal that the peers have recovered is applied, and not refused', () => {
  const { cluster, a, write, outcomes } = startHosts()
  a.propose({ key: 'k', value: 100 }, (result) => outcomes.push(typeof result))
  cluster.delaysMs = (from, to) => (ISOLATIONS['cut off'](from, to) ? [] : [1])
  cluster.run(1000)
  write(a)
  cluster.run(5000)
  assert.equal(outcomes, ['refused'])
  cluster.delaysMs = () => [1]
  cluster.run(3000)
  assert.equal([outcomes, [...cluster.applied]], [['refused', 'object'], [100]])
})

test('a proposal that is held behind a slow snapshot is refused, although others commit', () => {
  const { cluster, a, b, write, outcomes } = startHosts()
  cluster.snapshotMs = () => 6000
  a.node?.compact()
  write(a, 3)
  for (let value = 100; value < 104; value++) {
    a.propose({ key: `k${value}`, value })
    cluster.run(1000)
  }
  write(b)
  cluster.run(4000)
  assert.equal([outcomes[0], b.state.k?.[0]], ['refused', 4])
})

test('a held proposal holds later ones that interfere with it, and neither others nor reads', () => {
  const { cluster, a, write, outcomes } = startHosts()
  cluster.snapshotMs = () => 1000
  a.node?.compact()
  write(a, 2)
  a.propose({ key: 'j', other: 'k', value: 3 })
  a.propose({ key: 'j', value: 4 })
  a.propose({ key: 'cold', value: 5 })
  a.read('j', () => outcomes.push('read'))
  cluster.run(500)
  assert.equal([[...cluster.applied], outcomes], [[1, 2, 5], ['read']])
  cluster.run(1000)
  assert.equal([...cluster.applied], [1, 2, 5, 3, 4])
})

test.run()

import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import * as assert from 'uvu/assert'
import { Differences, differencesIn } from '../../../src/consensus/transport/differences.ts'
import { WebSocketTransport } from '../../../src/consensus/transport/websocket.ts'
import { encodeMessage } from '../../../src/core/codec/core.ts'
import { sealedFrames, unsealed } from '../../../src/core/codec/frame.ts'
import { type AnyMessage, type Heartbeat, MessageType } from '../../../src/core/protocol/messages.ts'
import { bytes, message, messageTypes } from '../../core/codec/samples.ts'
import { members } from '../../support/clusters/members.ts'
import { assertPinned, digested, VERSIONS } from '../../support/formats/format-digest.ts'
import { freePorts, peersAt } from '../../support/ports.ts'
import { Random } from '../../support/random.ts'
import { serverSuite } from '../../support/servers.ts'
import { until } from '../../support/until.ts'
import { identityOf, Observer } from './observer.ts'
import { SimulatedTime } from './simulated-time.ts'

const test = serverSuite('frames as differences')

const MAX_BYTES = 1024

function sealed(messages: readonly AnyMessage[], epoch = 0): Uint8Array {
  return sealedFrames(messages.map(encodeMessage), epoch)[0] as Uint8Array
}

function sample(type: MessageType, seed = 1): AnyMessage {
  return message(new Random(seed), type, 5)
}

/** Frames of up to three messages of any type. Half of the messages equal an earlier one. */
function framesOf(random: Random, count: number, replicas = 5): Uint8Array[] {
  const draw = () => {
    const [, type] = random.pick(messageTypes)
    return message(random.chance(0.5) ? new Random(random.below(2)) : random, type, replicas)
  }
  return Array.from({ length: count }, () => sealed(Array.from({ length: 1 + random.below(3) }, draw)))
}

/** The heartbeat of an idle member after this many intervals. */
function idleHeartbeat(beat: number): Heartbeat {
  const ms = 200.123 * beat
  return { ...(sample(MessageType.heartbeat) as Heartbeat), sentMs: 9000 + ms, echoMs: 70 + ms, wallMs: 1.8e12 + ms }
}

test('each frame arrives as it was sent, and only small ones are changed on their way', () => {
  for (const replicas of [1, 3, 5, 16]) {
    const [sender, receiver] = [new Differences(0), new Differences(0)]
    for (const frame of framesOf(new Random(replicas), 500, replicas)) {
      const short = sender.shorten(frame)
      assert.is(short === frame, frame.length > MAX_BYTES)
      assert.is(Buffer.compare(receiver.expand(short), frame), 0)
    }
  }
})

test('frames of other epochs and of any other content arrive too', () => {
  const random = new Random(2)
  const [sender, receiver] = [new Differences(7), new Differences(7)]
  const garbled = (frame: Uint8Array) => frame.map((byte, at) => (at >= 12 && random.chance(0.1) ? byte ^ 0x85 : byte))
  const frames = [
    ...[0, 4, 8, 12, MAX_BYTES, MAX_BYTES + 4].map((length) => new Uint8Array(length).fill(7, 4, 5)),
    ...[7, 0, 8, 7].map((epoch) => sealed([idleHeartbeat(epoch)], epoch)),
    ...messageTypes.flatMap(([, type]) => Array.from({ length: 30 }, () => garbled(sealed([sample(type)], 7)))),
  ]
  for (const frame of frames) assert.is(Buffer.compare(receiver.expand(sender.shorten(frame)), frame), 0)
})

test('an idle heartbeat takes its checksum, a header and three clocks', () => {
  const sender = new Differences(0)
  const [, , ...sizes] = [0, 1, 2, 3].map((beat) => sender.shorten(sealed([idleHeartbeat(beat)])).length)
  assert.equal(sizes, [18, 18])
})

test('the Commit of the next slot takes its checksum, a header, one byte and its dependencies', () => {
  const sender = new Differences(0)
  const commit = (slot: number) => ({ ...sample(MessageType.commit), slot, batch: null }) as AnyMessage
  const [, , ...sizes] = [253, 254, 255, 256, 257].map((slot) => sender.shorten(sealed([commit(slot)])).length)
  assert.equal(sizes, [27, 27, 27])
})

/** The heartbeats of 16 members in which a word far behind all other changes rises by these amounts, or falls. */
function farChanges(): Uint8Array[] {
  const first = { ...(message(new Random(1), MessageType.heartbeat, 16) as Heartbeat), transfers: [] }
  let sum = 2 ** 32 - 300
  return [0, 0, 1, 255, 256, -1, -256, 2 ** 31, 0].map((increase) => {
    sum += increase
    return sealed([{ ...first, sums: first.sums.with(15, sum) }])
  })
}

test('a word arrives whatever its change, and however far it is from other changes', () => {
  const [sender, receiver] = [new Differences(0), new Differences(0)]
  for (const frame of farChanges()) {
    const short = sender.shorten(frame)
    assert.is.not(short, frame)
    assert.equal(receiver.expand(short), frame)
  }
})

test('the longest short frames arrive', () => {
  const oneWord = new Uint8Array(MAX_BYTES).map((_, at) => (at >= 8 && at % 4 === 0 ? (at >> 2) % 4 : 0))
  const changed = new Uint8Array(MAX_BYTES).fill(0xa5, 12)
  new DataView(changed.buffer).setUint32(8, MAX_BYTES - 12, true)
  changed[36] = MessageType.acceptOk
  for (const frame of [oneWord, changed]) {
    const short = new Differences(0).shorten(frame)
    assert.ok(short.length > MAX_BYTES)
    assert.equal(new Differences(0).expand(short), frame)
  }
})

test('results stay intact while later frames are shortened and expanded', () => {
  const [sender, receiver] = [new Differences(0), new Differences(0)]
  const frames = framesOf(new Random(3), 50)
  const arrived = frames.map((frame) => sender.shorten(frame)).map((short) => receiver.expand(short))
  assert.equal(arrived, frames)
})

/**
 * A conversation whose lengths, slots and times are fixed. `secret` draws all that follows from the data of clients,
 * from so few values that they often equal each other, their predecessors and the constants of a message.
 */
function* conversation(secret: Random): Generator<AnyMessage> {
  const plan = new Random(4)
  const few = (length: number) => Array.from({ length }, () => secret.pick([0, 1, 5, 70_000]))
  const batch = () => {
    // Fewer keys leave room for longer commands.
    const footprint = Uint32Array.of(0, ...few(2 + 2 * secret.below(2)))
    return { footprint, commands: Uint8Array.from(few(40 - 4 * footprint.length)) }
  }
  const [executed, sums] = [[1, 1, 1, 1, 1], few(5)]
  for (let slot = 1; slot < 100; slot++) {
    const about = { epoch: 0, row: 0, slot }
    const changed = (type: MessageType, changes: object) => ({ ...sample(type), ...about, ...changes }) as AnyMessage
    const decision = () => ({ command: 1, deps: few(5), batch: plan.chance(0.3) ? batch() : null })
    yield changed(MessageType.preAccept, { initDeps: few(5), batch: batch() })
    yield changed(MessageType.preAcceptOk, { deps: few(5), ok: secret.chance(0.5) })
    yield changed(MessageType.accept, decision())
    yield changed(MessageType.commit, decision())
    yield changed(MessageType.validate, { deps: few(5), initDeps: few(5), batch: batch() })
    yield changed(MessageType.forward, { batch: batch() })
    yield changed(MessageType.notice, { bytes: Uint8Array.from(few(8)) })
    yield changed(MessageType.probe, { keys: Uint32Array.from(few(2 * plan.below(3))) })
    yield changed(MessageType.probeOk, { writers: few(plan.below(3)).map((key) => ({ key, row: key % 5, slot: key })) })
    const row = plan.below(5)
    executed[row] = 1 + slot
    sums[row] = few(1)[0] as number
    yield { ...idleHeartbeat(slot), executed, sums, refuses: plan.chance(0.2) ? 1 : 0 }
  }
}

test('sizes do not depend on keys, values, dependencies or the effects of writes', () => {
  const sizesWith = (seed: number) => {
    const sender = new Differences(0)
    return Array.from(conversation(new Random(seed)), (one) => `${one.type}: ${sender.shorten(sealed([one])).length}`)
  }
  for (const seed of [2, 3, 4]) assert.equal(sizesWith(seed), sizesWith(1))
})

test('malformed differences fail the checksum, and never expand beyond a small frame', () => {
  const random = new Random(5)
  const frames = framesOf(random, 40).filter(({ length }) => length <= MAX_BYTES)
  const sender = new Differences(0)
  const shorts = frames.map((frame) => sender.shorten(frame))
  for (let round = 0; round < 2000; round++) {
    const receiver = new Differences(0)
    const index = random.below(8)
    for (const earlier of shorts.slice(0, index)) receiver.expand(earlier)
    const short = shorts[index] as Uint8Array
    const at = random.below(short.length)
    const malformed = random.pick([
      () => short.with(at, random.below(256)),
      () => short.subarray(0, at),
      () => Uint8Array.of(...short, ...bytes(random, 2 + random.below(9))),
      () => bytes(random, random.below(64)),
    ])()
    const frame = receiver.expand(malformed)
    assert.ok(frame === malformed || frame.length <= MAX_BYTES)
    // A change of the padding, or of an unused base, leaves the frame intact.
    if (unsealed(frame) !== null) assert.equal(frame, frames[index])
  }
})

test('a repeated head, a huge size and a long input are refused', () => {
  const head = (words: number, size: number[]) => [15, 2, words, 1, ...size]
  const repeated = (times: number) => [...head(101, [144, 1, 0, 0]), ...Array(times).fill([15, 1, 101]).flat()]
  const expanded = (messages: number[]) => {
    const short = Uint8Array.of(0, 0, 0, 0, ...messages)
    const frame = new Differences(0).expand(short)
    return frame === short ? 'refused' : frame.length
  }
  assert.is(expanded(repeated(1)), 8 + 2 * 404)
  assert.is(expanded([15, 0, 0, 0, 0]), 'refused')
  for (const times of [2, 601, 10_001]) assert.is(expanded(repeated(times)), 'refused')
  for (const size of [
    [252, 255, 255, 255],
    [0, 0, 0, 128],
    [0, 4, 0, 0],
  ]) {
    assert.is(expanded([...head(1, size), 0]), 'refused')
  }
})

test('short frames are the same in all binaries with this format version, and absent below 18', () => {
  for (const clusterVersion of VERSIONS) {
    const connect = () => differencesIn({ epoch: 0, clusterVersion })
    assert.is(connect() === null, clusterVersion.format < 18)
    if (connect() === null) continue
    const shortened = (frames: readonly Uint8Array[], sender: Differences) => frames.map((one) => sender.shorten(one))
    const pin = (name: string, frames: readonly Uint8Array[]) =>
      digested([name, () => shortened(frames, connect() as Differences)])
    // Each type has its own digest, so that a type of a later format changes none.
    const ofTypes = messageTypes.map(([name, type]) => {
      const frames = Array.from({ length: 50 }, (_, at) => sealed([sample(type, at % 20), sample(type, at % 3)]))
      return pin(name, frames)
    })
    const conversed = Array.from(conversation(new Random(1)), (one) => sealed([one]))
    assertPinned('differences', clusterVersion, [...ofTypes, pin('conversation', conversed), pin('far', farChanges())])
  }
})

for (const format of [17, 18]) {
  test(`in format ${format}, frames cross real links, also after some were lost or never sent`, async () => {
    const [first, second, relayPort] = (await freePorts(3)) as [number, number, number]
    const time = new SimulatedTime()
    const cluster = { ...members(2), clusterVersion: { format, machine: 0 } }
    const [sender, receiver] = [first, second].map((port, id) => {
      const identity = identityOf(id, 2, { members: cluster })
      const peers = id === 0 ? peersAt([first, relayPort]) : new Map()
      const options = { identity, listen: { host: '127.0.0.1', port }, peers, secret: null }
      return new WebSocketTransport({ ...options, server: test.server(), schedule: time.schedule })
    }) as [WebSocketTransport, WebSocketTransport]
    let [relayed, isLosing] = [0, false]
    const relay = createServer((near) => {
      const far = connect(second, '127.0.0.1')
      far
        .on('error', () => {})
        .on('close', () => near.destroy())
        .pipe(near)
      near.on('error', () => {}).on('close', () => far.destroy())
      near.on('data', (chunk) => {
        relayed += chunk.length
        if (!isLosing) far.write(chunk)
      })
    }).listen(relayPort, '127.0.0.1')
    await once(relay, 'listening')
    const [seen, seenThere] = [new Observer(), new Observer()]
    try {
      await receiver.start(seenThere)
      await sender.start(seen)
      for (let link = 0; link < 2; link++) {
        await until(() => seen.linked.has(1), 'the link')
        const frames = Array.from({ length: 20 }, (_, beat) => sealed([idleHeartbeat(beat)]))
        const large = sealed([idleHeartbeat(50), idleHeartbeat(51), idleHeartbeat(52)])
        sender.sendBulk(1, large)
        await until(() => sender.bulkInFlight(1) === 0, 'the bulk connection')
        seenThere.frames.clear()
        relayed = 0
        for (const frame of frames.toSpliced(10, 0, large)) assert.ok(sender.send(1, frame))
        await until(() => seenThere.from(0).length === 21, 'the frames')
        assert.is(Buffer.compare(Buffer.concat(seenThere.from(0)), Buffer.concat(frames.toSpliced(10, 0, large))), 0)
        assert.is(relayed < Buffer.concat(frames).length / 2, format >= 18, `${relayed} bytes`)

        isLosing = true
        const lost = sealed([{ ...idleHeartbeat(0), journal: 1 }])
        assert.ok(sender.send(1, lost))
        sender.drop(1)
        assert.not(sender.send(1, lost))
        await until(() => !seen.linked.has(1), 'the end of the link')
        isLosing = false
        if (link === 0) await time.pass(Math.min(...time.waiting))
      }
    } finally {
      await Promise.all([sender.close(), receiver.close()])
      await new Promise((resolve) => relay.close(resolve))
    }
  })
}

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { DropCounter } from '../../../../src/consensus/node/member/drop-counter.ts'
import { PeerFrames, type PeerFramesParts } from '../../../../src/consensus/node/member/peer-frames.ts'
import { encodeMessage } from '../../../../src/core/codec/core.ts'
import { sealedFrames } from '../../../../src/core/codec/frame.ts'
import { FootprintBuilder } from '../../../../src/core/engine/footprint.ts'
import type { Envelope } from '../../../../src/core/protocol/effects.ts'
import {
  type AcceptOk,
  type AnyMessage,
  type Message,
  MessageType,
  Mode,
} from '../../../../src/core/protocol/messages.ts'
import { OUTAGE_MS } from '../../../../src/core/protocol/timing.ts'
import { members } from '../../../support/clusters/members.ts'

const test = suite('frames of a turn')

const acceptOk = (slot: number): AcceptOk => ({ type: MessageType.acceptOk, epoch: 1, row: 0, slot, ballot: 7 })

/** The frames of a member of three, for which no batch is large. */
function framesOn(
  transport: PeerFramesParts['options']['transport'],
  linkBytes: () => number,
  add: DropCounter['add'] = () => assert.unreachable(),
): PeerFrames {
  return new PeerFrames({
    options: { identity: { members: members(3) }, transport, shares: { linkBytes }, congestedBytes: 1000 },
    transfers: { route: (_, message) => message, send() {}, bytesInFlight: () => 0 },
    drops: { add },
  })
}

/** The frames that each peer of replica 0 gets in one turn, by id. */
function sent(messages: readonly Envelope[]): Map<number, Uint8Array[]> {
  const got = new Map<number, Uint8Array[]>()
  const frames = framesTo((peer, frame) => got.set(peer, [...(got.get(peer) ?? []), frame]))
  frames.add(messages)
  frames.send()
  return got
}

function framesTo(send: (peer: number, frame: Uint8Array) => void, linkBytes = () => 1 << 30): PeerFrames {
  const transport = {
    send(peer: number, frame: Uint8Array) {
      send(peer, frame)
      return true
    },
    buffered: () => 0,
  }
  return framesOn(transport, linkBytes)
}

function slotsOf(frames: readonly Uint8Array[] = []): number[] {
  const slots: number[] = []
  const reader = framesTo(() => {})
  for (const frame of frames)
    reader.receive(0, frame, (_, message: AnyMessage) => slots.push((message as AcceptOk).slot))
  return slots
}

/** Returns the frames of a new epoch, its clock, and a turn that returns the slots which peer 1 has got so far. */
function awaitingLinks(linkBytes?: () => number) {
  const got: Uint8Array[] = []
  const frames = framesTo((peer, frame) => peer === 1 && got.push(frame), linkBytes)
  const clock = { ms: 0, now: () => clock.ms }
  frames.awaitLinks(clock)
  const turn = (...slots: number[]) => {
    frames.add(slots.map((slot) => ({ to: 1, message: acceptOk(slot) })))
    frames.send()
    return slotsOf(got)
  }
  return { frames, clock, turn }
}

test('the messages of a new epoch wait for their link, in order and without heartbeats', () => {
  const { frames, turn } = awaitingLinks()
  frames.add([{ to: 1, message: { type: MessageType.heartbeat } as AnyMessage }])
  frames.linkUp(2)
  assert.equal(turn(1, 2), [])
  frames.linkUp(1)
  assert.equal(turn(3), [1, 2, 3])
})

test('they are discarded after a second, or above the limit of the link', () => {
  for (const [ms, linkBytes] of [
    [OUTAGE_MS, 1000],
    [0, 1],
  ] as const) {
    const { frames, clock, turn } = awaitingLinks(() => linkBytes)
    turn(1)
    clock.ms = ms
    frames.linkUp(1)
    assert.equal([turn(), turn(2), frames.queuedBytes], [[], [2], 0])
  }
})

test('peers that get the same messages get the same frame, made once', () => {
  const [first, second] = [acceptOk(1), acceptOk(2)]
  const got = sent([first, second].flatMap((message) => [1, 2].map((to) => ({ to, message }))))
  assert.equal(slotsOf(got.get(1)), [1, 2])
  assert.is(got.get(2)?.[0], got.get(1)?.[0])
})

test('peers that get other messages, more of them, or the same in another order get their own', () => {
  const [first, second] = [acceptOk(1), acceptOk(2)]
  const cases: readonly (readonly [readonly AcceptOk[], readonly AcceptOk[]])[] = [
    [[first], [second]],
    [[first], [first, second]],
    [[first, second], [first]],
    [
      [first, second],
      [second, first],
    ],
    [[], [first]],
  ]
  for (const [one, other] of cases) {
    const to = (peer: number, messages: readonly AcceptOk[]) => messages.map((message) => ({ to: peer, message }))
    const got = sent([...to(1, one), ...to(2, other)])
    assert.equal(
      [slotsOf(got.get(1)), slotsOf(got.get(2))],
      [one, other].map((list) => list.map(({ slot }) => slot)),
    )
  }
})

test('a full link gets a batch only if no other batch is queued, however long small messages keep it full', () => {
  let bufferedBytes = 0
  const send = (_: number, frame: Uint8Array) => {
    bufferedBytes += frame.length
    return true
  }
  const frames = framesOn({ send, buffered: () => bufferedBytes }, () => 100)
  const turn = (...messages: Message[]) => {
    frames.add(messages.map((message) => ({ to: 1, message })))
    frames.send()
  }
  const batch = { commands: new Uint8Array(1000), footprint: new FootprintBuilder().take() }
  const about = { epoch: 1, row: 0, slot: 1, mode: Mode.all, initDeps: [0, 0, 0] }
  const preAccept = { type: MessageType.preAccept, ...about, batch }
  const votes = Array.from({ length: 20 }, (_, slot) => acceptOk(slot + 1))
  turn(...votes, preAccept)
  assert.is(frames.omitted, 0)
  turn(...votes, preAccept)
  assert.is(frames.omitted, 1)
  bufferedBytes = 200
  turn(preAccept)
  assert.is(frames.omitted, 1)
})

test('the footprints of batches that a full link omits do not fill it further', () => {
  const frames = framesOn({ send: () => true, buffered: () => 0 }, () => 10_000)
  const footprint = new Uint32Array(250)
  for (let slot = 1; slot <= 100; slot++) {
    frames.add([{ to: 1, message: { type: MessageType.batchFootprint, epoch: 1, row: 0, slot, footprint } }])
  }
  assert.is(Math.floor(frames.unsentBytes(1) / 1000), 10)
})

test('a frame of another epoch is counted and not handled, and a corrupt one is rejected', () => {
  const drops: string[] = []
  const transport = { send: () => true, buffered: () => 0 }
  const add = (reason: string, what: string) => void drops.push(`${reason}: ${what}`)
  const reader = framesOn(transport, () => Number.POSITIVE_INFINITY, add)
  const handled: AnyMessage[] = []
  const receive = (bytes: Uint8Array) => reader.receive(1, bytes, (_, message) => handled.push(message))
  const [own, other] = [0, 1].map((epoch) => sealedFrames([encodeMessage(acceptOk(1))], epoch)[0] as Uint8Array)
  assert.ok(receive(own as Uint8Array))
  assert.is(handled.length, 1)
  assert.ok(receive(other as Uint8Array))
  assert.equal([handled.length, drops], [1, ['epoch: from replica 1: a frame of epoch 1 in epoch 0']])
  const corrupt = (own as Uint8Array).slice()
  corrupt[4] = 1
  assert.not(receive(corrupt))
  assert.equal([handled.length, drops[1]], [1, 'corrupt: corrupt frame from replica 1'])
})

test('a member and its core count messages dropped for another epoch in one metric', () => {
  const dropped = new DropCounter(SILENT)
  dropped.add('epoch', 'a frame')
  dropped.add('corrupt', 'a frame')
  const byCore = { epoch: 2, slot: 3, field: 0, heartbeat: 0, ballot: 0 }
  const { epoch, corrupt, slot } = dropped.all(byCore as Parameters<DropCounter['all']>[0])
  assert.equal([epoch, corrupt, slot, dropped.count], [3, 1, 3, 2])
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isElided, Transfers } from '../../../../src/consensus/node/member/transfers.ts'
import {
  CommandKind,
  type Commit,
  MessageType,
  Mode,
  type PreAccept,
  type TransferMessage,
} from '../../../../src/core/protocol/messages.ts'
import { MAX_TRANSFER_MS } from '../../../../src/core/protocol/timing.ts'
import { Story } from '../../../core/protocol/story.ts'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { members } from '../../../support/clusters/members.ts'
import { batch } from '../../../support/formats/batches.ts'

const test = suite('transfers of large batches')

const LARGE_BYTES = 1000

const about = { epoch: 0, row: 0, slot: 1 }
const large = batch('x'.repeat(LARGE_BYTES), 'key')
const deps = [0, 0, 0]
const preAccept: PreAccept = { type: MessageType.preAccept, ...about, mode: Mode.all, initDeps: deps, batch: large }
const commit: Commit = { type: MessageType.commit, ...about, ballot: 0, command: CommandKind.batch, deps, batch: large }
const missing = { type: MessageType.batchMissing, ...about }

/** A member whose bulk connections deliver only when the test clears `inFlight`. */
function memberAt(row: number) {
  const story = new Story(3, wasmEngine)
  const { core } = story.at(row)
  const inFlight = [0, 0, 0]
  const bulk: ('batch' | 'short')[] = []
  const main: TransferMessage[] = []
  const transport = {
    bulkInFlight: (peer: number) => inFlight[peer] as number,
    sendBulk(peer: number, { length }: Uint8Array) {
      inFlight[peer] = (inFlight[peer] as number) + length
      return bulk.push(length > LARGE_BYTES ? 'batch' : 'short') > 0
    },
  }
  const transfers = new Transfers({
    options: { identity: { members: members(3) }, transport, largeBytes: LARGE_BYTES },
    core,
    frames: { add: (messages) => main.push(...messages.map(({ message }) => message)) },
    arm() {},
  })
  const send = <Kind extends PreAccept | Commit>(to: number, message: Kind, roomBytes = 1e9) => {
    const rest = transfers.route(to, message, () => roomBytes)
    transfers.send()
    return rest as Kind | null
  }
  return { story, core, transfers, inFlight, bulk, main, send }
}

test('later messages leave the batch out, and follow it until it has arrived', () => {
  const { send, bulk, inFlight } = memberAt(0)
  assert.equal([send(1, preAccept), send(1, preAccept), send(1, commit)], [null, null, null])
  inFlight.fill(0)
  assert.equal([send(1, commit), bulk], [{ ...commit, batch: null }, ['batch', 'short', 'short']])
})

test('a batch is sent again if it is missing or its link was reset, but not while it is in flight', () => {
  const { send, bulk, inFlight, transfers } = memberAt(0)
  send(1, preAccept)
  transfers.onMissing(1, missing)
  send(1, preAccept)
  inFlight.fill(0)
  transfers.onMissing(1, missing)
  send(1, preAccept)
  inFlight.fill(0)
  transfers.reset(1)
  send(1, preAccept)
  assert.equal(bulk, ['batch', 'short', 'batch', 'batch'])
})

test('a batch returns neither to its sender nor to its author, unless the author has lost it', () => {
  const { send, bulk, transfers } = memberAt(1)
  transfers.receive(2, commit)
  assert.equal([send(0, commit)?.batch, send(2, commit)?.batch, bulk], [null, null, []])
  transfers.onMissing(0, missing)
  assert.equal([send(0, commit), bulk], [null, ['batch']])
})

test('an elided batch is reported as missing, replaced by the own copy, or gets the Commit', () => {
  const sender = memberAt(0)
  sender.send(1, preAccept)
  sender.inFlight.fill(0)
  const elided = sender.send(1, preAccept) as PreAccept
  assert.ok(isElided(elided.batch))
  const { transfers, main, story } = memberAt(1)
  const responsesTo = (...messages: (PreAccept | Commit)[]) => {
    story.lose()
    for (const message of messages) transfers.receive(0, message)
    story.at(1).flush()
    return story.cluster.messages.map(({ message }) => message.type)
  }
  assert.equal([responsesTo(elided), main], [[], [missing]])
  assert.equal(responsesTo(preAccept, elided), [MessageType.preAcceptOk, MessageType.preAcceptOk])
  assert.equal([responsesTo(commit, elided), main], [[MessageType.commit], [missing]])
})

test('a full link takes one large batch, and no more', () => {
  const { send, bulk, transfers } = memberAt(0)
  for (const slot of [1, 2]) send(1, { ...preAccept, slot }, 0)
  assert.equal([bulk, transfers.omitted], [['batch'], 1])
})

test('a transfer is announced to all while its instance is open, for a limited time, and its footprint once', () => {
  const { send, transfers, core, main } = memberAt(0)
  const announced = () => [1, 2].map((to) => transfers.announce(to).length)
  send(1, preAccept)
  assert.equal(announced(), [1, 1])
  core.receive(2, commit)
  assert.equal(announced(), [1, 0])
  core.advance(core.nowMs + MAX_TRANSFER_MS)
  assert.equal(announced(), [0, 0])
  assert.equal(main, [{ type: MessageType.batchFootprint, ...about, footprint: large.footprint }])
})

test('the limit of a transfer starts when it is next on its link', () => {
  const { send, transfers, core, inFlight } = memberAt(0)
  send(1, preAccept)
  const frameBytes = inFlight[1] as number
  send(1, { ...preAccept, slot: 2 })
  const announcedAfter = (ms: number) => {
    core.advance(core.nowMs + ms)
    return transfers.announce(1).map(({ slot }) => slot)
  }
  inFlight[1] = frameBytes
  assert.equal([MAX_TRANSFER_MS - 1, MAX_TRANSFER_MS - 1, 1].map(announcedAfter), [[2], [2], []])
})

test('the limit doubles on a link that has exceeded it, so that a batch gets through any link in the end', () => {
  const { send, transfers, core, inFlight } = memberAt(0)
  const isAnnouncedUntilArrival = (slot: number) => {
    send(1, { ...preAccept, slot })
    core.advance(core.nowMs + 3 * MAX_TRANSFER_MS)
    const isAnnounced = transfers.announce(1).length > 0
    inFlight.fill(0)
    transfers.announce(1)
    return isAnnounced
  }
  assert.equal([1, 2, 3].map(isAnnouncedUntilArrival), [false, false, true])
})

test('a transfer to a silent member does not keep the others from recovering its instance', () => {
  const { send, transfers, core } = memberAt(0)
  send(1, preAccept)
  core.peers.of(1).alive = false
  assert.equal(transfers.announce(2), [])
})

test.run()

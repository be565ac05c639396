import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FollowerLog } from '../../../../src/consensus/node/followers/follower-log.ts'
import { FollowerStream } from '../../../../src/consensus/node/followers/follower-stream.ts'
import { decodePiece, EntryKind, MAX_CREDITS } from '../../../../src/consensus/node/followers/messages.ts'
import { testBudget } from '../../../support/clusters/test-budget.ts'
import { throws } from '../../../support/throws.ts'

const test = suite('the stream of a follower')

function setUp() {
  const budget = testBudget({ requestTimeoutMs: 1000 })
  let slot = 0
  const log = new FollowerLog(budget.open(), 2 << 20, () => ({ epoch: 0, executed: { prefix: [slot], runs: [] } }))
  const account = budget.open()
  const stream = new FollowerStream(account, log.addSegment(), null)
  /** The `freshMs` of each piece that was sent. */
  const sent: (number | null)[] = []
  return {
    log,
    account,
    stream,
    sent,
    append(bytes: number) {
      log.append({ kind: EntryKind.batch, row: 0, slot: slot + 1, change: 0, bytes: new Uint8Array(bytes) })
      slot++
    },
    credit(sentMs: number, arrivedMs: number) {
      const freshOf = (results: Uint8Array) => (decodePiece(results) as { freshMs: number | null }).freshMs
      stream.addCredit(
        (response) => response.outcome === 'done' && sent.push(freshOf(response.results)),
        sentMs,
        arrivedMs,
      )
    },
  }
}

test('the age is true although the clock of the member runs 10 % fast or slow', () => {
  for (const rate of [0.9, 1, 1.1]) {
    const { stream, credit, sent } = setUp()
    // The follower's clock is exact, and each request takes 50 ms.
    for (const sentMs of [1000, 5000, 9000]) credit(sentMs, rate * (sentMs + 50))
    for (const checkedMs of [1040, 8000, 8500]) stream.send({ freshMs: rate * checkedMs, timeMs: null }, true)
    assert.equal(sent, [null, 5000, null])
  }
})

test('only the piece that reaches the end of the log says anything about the age', () => {
  const { stream, credit, sent, append } = setUp()
  for (const _ of [1, 2]) append(200_000)
  for (const _ of [1, 2, 3]) credit(10, 10)
  stream.send({ freshMs: 20, timeMs: null }, false)
  assert.equal(sent, [null, 10])
})

test('a follower that does not read gets nothing, is limited in its requests, and is evicted', () => {
  const { log, account, stream, credit, sent, append } = setUp()
  for (let i = 0; i < MAX_CREDITS; i++) credit(i, i)
  throws(() => credit(0, 0), /too many requests/)
  account.take(1 << 20)
  append(100)
  assert.is(stream.send({ freshMs: 0, timeMs: null }, true), 0)
  for (let i = 0; i < 20; i++) append(200_000)
  assert.ok(log.bytes <= 2 << 20)
  throws(() => stream.send({ freshMs: 0, timeMs: null }, true), /lacks what the follower needs/)
  assert.equal(sent, [])
})

test('a stream starts at the last segment that the follower has reached, in its epoch', () => {
  const { log, append } = setUp()
  for (let i = 0; i < 20; i++) append(200_000)
  const startOf = (epoch: number, slot: number) =>
    log.find({ epoch, executed: { prefix: [slot], runs: [] } })?.before.executed.prefix[0]
  assert.equal([startOf(0, 11), startOf(0, 12), startOf(0, 99), startOf(1, 99)], [undefined, 12, 19, undefined])
})

test.run()

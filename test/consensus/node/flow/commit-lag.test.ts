import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CommitLag } from '../../../../src/consensus/node/flow/commit-lag.ts'
import { Peers } from '../../../../src/consensus/protocol/peers.ts'

const test = suite('the lag of a member')

/** Member 0 of three, whose peer commits one slot of row 1 in each ms. */
function setUp() {
  const core = { committed: [0, 0, 0], peers: new Peers(0, 3, 450) }
  const peer = core.peers.of(1)
  peer.alive = true
  const lag = new CommitLag(core)
  let nowMs = 0
  /** Returns the distinct verdicts, in order, of 3 s in which the member gets each commit this late. */
  const verdicts = (lateMs: number) => {
    const seen: boolean[] = []
    for (const endMs = nowMs + 3000; nowMs < endMs; nowMs += 10) {
      peer.committed = [0, nowMs, 0]
      core.committed[1] = Math.max(core.committed[1] as number, nowMs - lateMs)
      const isLagging = lag.check(nowMs)
      if (isLagging !== seen.at(-1)) seen.push(isLagging)
    }
    return seen
  }
  return { peer, verdicts }
}

test('a member lags from a delay of 500 ms, without interruption, until the delay is below half of that', () => {
  const { verdicts } = setUp()
  assert.equal([400, 700, 400, 200].map(verdicts), [[false], [false, true], [true], [true, false]])
})

test('the commits of a peer that is down do not count', () => {
  const { peer, verdicts } = setUp()
  assert.equal(verdicts(2000), [false, true])
  peer.alive = false
  assert.equal(verdicts(2000), [false])
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { withPausableCluster } from '../pausable-cluster.ts'

const test = suite('a paused process')

/** Long enough for PreAccept to be sent, and too short for a response to arrive. */
const MID_FLIGHT_MS = 7

async function outcomesAfter(stoppedMs: number): Promise<string[]> {
  const outcomes: string[] = []
  const machineOf = () => new KeyValueMachine()
  await withPausableCluster(machineOf, 60_000, async ({ members: [zero], processes, wait }) => {
    const put = () =>
      zero?.requests.submit(encodeGroup([putCommand('k', 'v')]), ({ outcome }) => outcomes.push(outcome))
    put()
    await wait(MID_FLIGHT_MS)
    assert.equal(outcomes, [], 'it is in flight')
    processes[0]?.pause()
    await wait(stoppedMs)
    // The request arrives before the first turn after the pause.
    put()
    processes[0]?.resume()
    await wait(2000)
    put()
    await wait(500)
  })
  return outcomes
}

test('ignores earlier peer messages and acknowledges no pending write: a copy may run in its place', async () => {
  assert.equal(await outcomesAfter(1500), ['refused', 'unknown', 'done'])
})

test('continues normally after a short pause', async () => {
  assert.equal(await outcomesAfter(300), ['done', 'done', 'done'])
})

test.run()

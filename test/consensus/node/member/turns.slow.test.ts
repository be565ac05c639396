import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { SLOW_KEY, SlowStore } from '../../../support/store/slow-store.ts'
import { suite } from '../../../support/suite.ts'
import type { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'
import { withPausableCluster } from '../pausable-cluster.ts'

const test = suite('the turns of a member')

const WRITES = 600
const WRITE_MS = 0.5
const CROWD_MS = 150
const REQUEST_TIMEOUT_MS = 2000

test('admitted writes execute in time although clients take most of each iteration of the event loop', () =>
  withPausableCluster(
    () => new SlowStore(WRITE_MS, () => {}),
    REQUEST_TIMEOUT_MS,
    async ({ members, processes, wait }) => {
      const process = processes[0] as SimulatedProcess
      const outcomes: string[] = []
      const serveCrowd = () => {
        process.blocks(CROWD_MS)
        if (outcomes.length < WRITES) process.soon(serveCrowd)
      }
      process.run(() => {
        for (let i = 0; i < WRITES; i++) {
          const group = encodeGroup([putCommand(SLOW_KEY, 'v')])
          members[0]?.requests.route(group, 'log', ({ outcome }) => outcomes.push(outcome))
        }
        process.soon(serveCrowd)
      })
      await wait(2 * REQUEST_TIMEOUT_MS)
      assert.is(outcomes.filter((outcome) => outcome === 'done').length, WRITES)
    },
  ))

test.run()

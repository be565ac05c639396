import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { Upgrade, type UpgradeOptions } from '../../../../src/consensus/node/epochs/upgrade.ts'
import { initialMembership } from '../../../../src/core/protocol/membership.ts'

const test = suite('the automatic upgrade and older followers')

const MINUTE_MS = 60_000
const DAY = 24 * 60

/** Returns the minute at which a cluster of one member starts the upgrade that is due after a day. */
function minuteOfUpgrade(hasOlderFollower: (minute: number) => boolean): number {
  let [minute, poll, hasStarted] = [0, () => {}, false]
  const members = initialMembership(['127.0.0.1:1'], { clusterVersion: { format: 17, machine: 0 } })
  const now = () => minute * MINUTE_MS
  const upgrade = new Upgrade({
    node: { members, identity: { id: 0, members }, notReady: null },
    cluster: { reportOf: () => undefined },
    known: { format: 17, machine: 1 },
    needs: { requiredVersion: members.clusterVersion },
    followers: { lacking: () => (hasOlderFollower(minute) ? ['old'] : []) },
    afterMs: DAY * MINUTE_MS,
    clock: { now, wall: now, every: (_: number, action: () => void) => (poll = action) },
    logger: SILENT,
  } as unknown as UpgradeOptions)
  upgrade.run = async () => {
    hasStarted = true
  }
  upgrade.start()
  for (poll(); !hasStarted && minute < 20 * DAY; poll()) minute++
  return minute
}

test('it waits for at most a week, also while such a follower restarts', () => {
  const cases: [(minute: number) => boolean, number][] = [
    [() => false, DAY],
    [() => true, 8 * DAY],
    [(minute) => minute % 10 < 5, 8 * DAY],
    [(minute) => minute <= 2 * DAY, 2 * DAY + 10],
  ]
  for (const [hasOlderFollower, expected] of cases) assert.is(minuteOfUpgrade(hasOlderFollower), expected)
})

test.run()

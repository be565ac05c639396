import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { UpgradeTimer } from '../../../../src/consensus/node/epochs/upgrade-timer.ts'
import { openCheckpoints } from '../../../../src/consensus/storage/lmdb-checkpoints.ts'
import { PENDING_UPGRADE_FILE, pendingUpgradeIn } from '../../../../src/consensus/storage/pending-upgrade.ts'

const test = suite('the timer of the automatic upgrade')

const DAY_MS = 86_400_000
const VERSION = { format: 16, machine: 1 }

const root = mkdtempSync(join(tmpdir(), 'upgrade-timer-'))
test.after(() => rmSync(root, { recursive: true }))

function setUp() {
  const [path, warnings] = [mkdtempSync(join(root, 'checkpoints-')), [] as unknown[]]
  const time = { nowMs: 0, offsetMs: 1e12 }
  const clock = { now: () => time.nowMs, wall: () => time.nowMs + time.offsetMs }
  const logger = { ...SILENT, warn: (_: unknown, message: unknown) => void warnings.push(message) }
  const start = () => new UpgradeTimer({ afterMs: DAY_MS, pendingUpgrade: pendingUpgradeIn(path), clock, logger })
  /** Returns whether the upgrade is due after all members have been up for this part of a day. */
  const isDueAfter = (timer: UpgradeTimer, days: number) => {
    timer.count(VERSION)
    time.nowMs += days * DAY_MS
    return timer.count(VERSION)
  }
  return { path, warnings, time, start, isDueAfter }
}

test('the count outlives the process, and the opening of the checkpoints', async () => {
  const { path, start, isDueAfter } = setUp()
  assert.not(isDueAfter(start(), 0.6))
  await (await openCheckpoints(path)).close()
  assert.ok(isDueAfter(start(), 0.6))
  start().reset()
  assert.equal([readdirSync(path), isDueAfter(start(), 0.6)], [[], false])
})

test('after a long stop, or while members come and go, the upgrade waits for a steady cluster', () => {
  const { time, start, isDueAfter } = setUp()
  start().count(VERSION)
  time.nowMs += 7 * DAY_MS
  const timer = start()
  assert.not(isDueAfter(timer, 0.009))
  timer.interrupt()
  assert.equal([isDueAfter(timer, 0.009), isDueAfter(timer, 0.002)], [false, true])
})

test('neither a clock that jumps ahead nor one start with a clock in the past brings the upgrade forward', () => {
  const { time, start, isDueAfter } = setUp()
  const timer = start()
  timer.count(VERSION)
  time.offsetMs += 365 * DAY_MS
  assert.not(isDueAfter(timer, 0.3))
  time.offsetMs = 0
  assert.not(isDueAfter(start(), 0.3))
  time.offsetMs = 1e12
  assert.equal([isDueAfter(start(), 0.3), isDueAfter(start(), 0.3)], [false, true])
})

test('with a time in the future, a day without a restart is enough', () => {
  const { time, start, isDueAfter } = setUp()
  start().count(VERSION)
  time.offsetMs = 0
  assert.ok(isDueAfter(start(), 1))
})

for (const text of ['', 'null', '{"format":16,"machine":1}', '{"format":16,"machine":1,"sinceMs":"0"}']) {
  test(`the count starts again with the file ${JSON.stringify(text)}`, () => {
    const { path, start, isDueAfter } = setUp()
    writeFileSync(join(path, PENDING_UPGRADE_FILE), text)
    assert.equal([isDueAfter(start(), 0.6), isDueAfter(start(), 0.6)], [false, true])
  })
}

test('if the file cannot be written, the replica warns once, and counts in memory', () => {
  const { path, warnings, start, isDueAfter } = setUp()
  mkdirSync(join(path, PENDING_UPGRADE_FILE))
  assert.equal([isDueAfter(start(), 1), warnings], [true, ['failed to record the time of a pending upgrade']])
})

test.run()

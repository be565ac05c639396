import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { LAGGING, type NotReady } from '../../../../src/consensus/node/base/not-ready.ts'
import { EpochRollover } from '../../../../src/consensus/node/epochs/rollover.ts'
import type { Backlog } from '../../../../src/consensus/node/limits/backlog.ts'
import { EpaxosError } from '../../../../src/core/base/errors.ts'
import { Refuses } from '../../../../src/core/protocol/messages.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'

const test = suite('EpochRollover')

const NOTHING: Backlog = { bytes: 0, lags: [] }

function down(bytes: number): Backlog {
  return { bytes, lags: [{ id: 2, isUp: false, instances: 1000 }] }
}

/** A replica with a backlog limit of 1000 bytes, whose backlog the test sets. */
class Subject {
  backlog = NOTHING
  readonly member = this
  notReady: NotReady | null = null
  readonly linked = new Map<number, boolean>()
  peersRefuse: number = Refuses.nothing
  moving = false
  freeBytes = Number.POSITIVE_INFINITY
  refusal: Error | null = null
  rollovers = 0
  notified = 0
  readonly time = new VirtualTime()
  readonly rollover: EpochRollover

  constructor(limitBytes = 1000) {
    this.rollover = new EpochRollover({
      limitBytes,
      clock: new SimulatedProcess(this.time, { rate: 1, turnMs: 0 }),
      logger: SILENT,
      node: this,
      cluster: { refusesOf: () => this.peersRefuse },
      isTransferring: () => this.moving,
      notifyPeers: () => {
        this.notified++
      },
      rollOver: async () => {
        this.rollovers++
        if (this.refusal !== null) throw this.refusal
        this.backlog = NOTHING
      },
    })
    this.time.unsettled = 1
    this.rollover.start()
  }

  hasSpace(bytes: number): boolean {
    return bytes <= this.freeBytes
  }

  async run(ms: number): Promise<void> {
    await this.time.run(this.time.now + ms, () => false)
  }
}

test('the epoch rolls over each time the backlog for a member exceeds the limit', async () => {
  const subject = new Subject()
  subject.backlog = down(1000)
  await subject.run(20_000)
  assert.is(subject.rollovers, 0)
  subject.backlog = { bytes: 5000, lags: [] }
  await subject.run(20_000)
  assert.is(subject.rollovers, 0)
  for (const rollovers of [1, 2, 3]) {
    subject.backlog = down(1001)
    await subject.run(1500)
    assert.is(subject.rollovers, rollovers)
  }
  assert.is(subject.notified, 0)
})

test('no rollover while this replica is not ready, or during a state transfer on any member', async () => {
  const subject = new Subject()
  subject.backlog = down(2000)
  subject.notReady = LAGGING
  await subject.run(5000)
  assert.not.ok(subject.rollover.isPostponed)
  subject.notReady = null
  subject.moving = true
  await subject.run(5000)
  assert.equal([subject.rollovers, subject.notified], [0, 5])
  assert.ok(subject.rollover.isPostponed)
  subject.moving = false
  for (let i = 0; i < 10; i++) {
    subject.rollover.postpone(1)
    await subject.run(1000)
  }
  assert.is(subject.rollovers, 0)
  await subject.run(4000)
  assert.is(subject.rollovers, 1)
})

test('no rollover while a checkpoint fetch makes progress, nor for some time afterwards', async () => {
  const subject = new Subject()
  subject.backlog = down(2000)
  for (let chunk = 1; chunk <= 30; chunk++) {
    subject.rollover.onCheckpointRequest(7, { chunk })
    await subject.run(1000)
  }
  // The peer may take as long to install the checkpoint as it took to fetch it.
  await subject.run(25_000)
  assert.is(subject.rollovers, 0)
  for (let i = 0; i < 40; i++) {
    subject.rollover.onCheckpointRequest(7, { chunk: i % 30 })
    await subject.run(1000)
  }
  assert.is(subject.rollovers, 1)
})

test('a backlog that fills the journal ends the wait for a peer once its link is closed', async () => {
  const subject = new Subject()
  subject.backlog = { ...down(2000), fillsJournal: true }
  subject.linked.set(2, false)
  subject.rollover.onCheckpointRequest(2, { chunk: 1 })
  await subject.run(3000)
  assert.is(subject.rollovers, 0)
  subject.linked.delete(2)
  await subject.run(1500)
  assert.is(subject.rollovers, 1)
})

test('an overdue rollover waits only for the checkpoint of a healthy member whose journal is full', () => {
  const rollovers = (peer: number, refuses: number) => {
    const subject = new Subject()
    subject.backlog = down(2000)
    subject.peersRefuse = refuses
    subject.rollover.onCheckpointRequest(2, { chunk: 1 })
    subject.rollover.postpone(peer)
    subject.rollover.poll(true)
    return subject.rollovers
  }
  assert.equal([rollovers(1, Refuses.writes), rollovers(1, Refuses.nothing), rollovers(2, Refuses.writes)], [0, 1, 1])
})

test('a fetch that ended long ago does not count towards the next one', async () => {
  const subject = new Subject()
  subject.rollover.onCheckpointRequest(7, { chunk: 5 })
  await subject.run(600_000)
  subject.rollover.onCheckpointRequest(7, { chunk: 6 })
  subject.backlog = down(2000)
  await subject.run(12_000)
  assert.is(subject.rollovers, 1)
})

test('a peer that waits for the state to be written still postpones the rollover afterwards', async () => {
  const subject = new Subject()
  subject.backlog = down(2000)
  subject.moving = true
  for (let i = 0; i < 60; i++) {
    subject.rollover.onCheckpointRequest(7, { chunk: 0 })
    await subject.run(500)
  }
  subject.moving = false
  await subject.run(5000)
  assert.is(subject.rollovers, 0)
})

test('no rollover while a member that was down catches up; one that was never down is just slow', async () => {
  const subject = new Subject()
  const lacking = (instances: number): Backlog => ({ bytes: 2000, lags: [{ id: 2, isUp: true, instances }] })
  subject.backlog = { ...down(0), bytes: 0 }
  await subject.run(2000)
  for (let instances = 60_000; instances > 1000; instances -= 1000) {
    subject.backlog = lacking(instances)
    await subject.run(1000)
  }
  assert.is(subject.rollovers, 0)
  subject.backlog = lacking(100)
  await subject.run(2000)
  assert.is(subject.rollovers, 0)
  for (let instances = 60_000; instances > 57_000; instances -= 1000) {
    subject.backlog = lacking(instances)
    await subject.run(1000)
  }
  assert.is(subject.rollovers, 3)
})

test('a refused rollover is retried after some seconds', async () => {
  const subject = new Subject()
  subject.refusal = new EpaxosError('no_quorum', 'too few are up')
  subject.backlog = down(2000)
  await subject.run(9000)
  assert.is(subject.rollovers, 1)
  await subject.run(10_000)
  assert.is(subject.rollovers, 2)
})

test('the epoch rolls over below the limit if the disk has no space for as much again', async () => {
  const subject = new Subject(1 << 30)
  subject.freeBytes = 100 << 20
  subject.backlog = down(90 << 20)
  await subject.run(5000)
  assert.is(subject.rollovers, 0)
  subject.backlog = down(101 << 20)
  await subject.run(1500)
  assert.is(subject.rollovers, 1)
  // A rollover does not help if something else fills the disk.
  subject.freeBytes = 0
  subject.backlog = down(1 << 20)
  await subject.run(5000)
  assert.is(subject.rollovers, 1)
})

test('0 is no limit, and there is no rollover after stop()', async () => {
  const never = new Subject(0)
  never.backlog = down(Number.MAX_SAFE_INTEGER)
  await never.run(20_000)
  const ended = new Subject()
  ended.backlog = never.backlog
  ended.rollover.stop()
  await ended.run(20_000)
  assert.equal([never.rollovers, ended.rollovers], [0, 0])
})

test.run()

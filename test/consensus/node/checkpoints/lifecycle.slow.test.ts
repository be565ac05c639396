import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { restoreBackup } from '../../../../src/consensus/node/checkpoints/restore-backup.ts'
import { backUpSurvivor } from '../../../../src/consensus/node/checkpoints/survivor.ts'
import { Replica } from '../../../../src/consensus/node/replica.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'
import { IncrementalNotes, Notes, proposeAll, Site } from './custom-machines.ts'

const test = suite('the lifecycle of a state machine')

type Call = 'apply' | 'endBatch' | 'snapshot' | 'restore' | 'close'

/** A machine that records which of its methods the replica calls. */
class Recording extends Notes {
  readonly calls: Call[] = []
  /** Whether the replica has returned to the event loop after an `apply`, without calling `endBatch`. */
  #hasLeftBatchOpen = false
  readonly lifecycle = {
    endBatch: () => {
      this.calls.push('endBatch')
    },
    close: async () => {
      this.calls.push('close')
    },
  }

  override apply(bytes: Uint8Array, start: number, end: number): void {
    this.calls.push('apply')
    queueMicrotask(() => {
      this.#hasLeftBatchOpen ||= this.calls.at(-1) === 'apply'
    })
    super.apply(bytes, start, end)
  }

  override snapshot(): Iterable<Uint8Array> {
    this.calls.push('snapshot')
    return super.snapshot()
  }

  override restore(chunks: Iterable<Uint8Array>): void {
    this.calls.push('restore')
    super.restore(chunks)
  }

  /** Asserts that `close` was the last call, and was not called before. */
  assertClosedOnce(): void {
    assert.equal(this.calls.slice(this.calls.indexOf('close')), ['close'])
  }

  /** Asserts that `endBatch` came before every return to the event loop, snapshot and restore, and before the close. */
  assertFullLifecycle(): void {
    this.assertClosedOnce()
    assert.not(this.#hasLeftBatchOpen, 'a batch was open at a return to the event loop')
    for (const [i, call] of this.calls.entries()) {
      const previous = this.calls[i - 1]
      if (call === 'snapshot' || call === 'restore') assert.is(previous, 'endBatch', `the call before ${call}`)
      if (call === 'close') assert.is.not(previous, 'apply', 'the call before close')
    }
  }
}

test('a batch ends before each return to the event loop, snapshot and restore, also in a replay and on a learner', () =>
  Site.run(async (site) => {
    const [machine, restarted, joined] = [new Recording(), new Recording(), new Recording()]
    const replica = await site.single(machine)
    await Promise.all(Array.from({ length: 100 }, () => replica.propose(Buffer.from('x'))))
    assert.match(machine.calls.join(), 'apply,apply', 'a batch has several commands')
    // Turns end in the middle of these batches.
    await Promise.all(Array.from({ length: 12 }, () => replica.propose(Buffer.alloc(1 << 20))))
    await Promise.all([replica.close(), replica.close()])
    // The status has a hash of the state, which must not come from a snapshot of the closed machine.
    replica.status()
    const first = await site.single(restarted)
    const second = await site.open(site.options(joined, 1))
    let isJoining = true
    const writing = until(() => proposeAll(first, ['y']).then(() => !isJoining), 'the join')
    await first.change({ kind: 'add', address: site.addresses[1] as string }, true)
    isJoining = false
    await writing
    await Promise.all([first.close(), second.close()])
    for (const one of [machine, restarted, joined]) one.assertFullLifecycle()
  }))

test('an error in endBatch stops the replica, which closes the machine and loses nothing', () =>
  Site.run(async (site) => {
    const machine = new Recording()
    const failures: string[] = []
    const replica = await site.single(machine, { onFailure: ({ message }) => failures.push(message) })
    await proposeAll(replica, ['a'])
    machine.lifecycle.endBatch = () => assert.unreachable('the disk is full')
    await proposeAll(replica, ['b']).catch(() => {})
    await until(() => failures.length > 0, 'the failure')
    assert.equal(failures, ['endBatch() of the state machine failed: the disk is full'])
    await replica.close()
    machine.assertClosedOnce()
    const restarted = new Notes()
    await site.single(restarted)
    assert.is(restarted.texts[0], 'a')
  }))

test('a failed open closes the machine, unless another replica uses it', () =>
  Site.run(async (site) => {
    const running = new Recording()
    await site.open(site.options(running))
    const failures = [
      [{ id: 7 }, 'configuration'],
      [{}, 'locked'],
      [{ data: site.path('other') }, /EADDRINUSE|in use/],
    ] as const
    for (const [wrong, expected] of failures) {
      const machine = new Recording()
      await rejects(Replica.open({ ...site.options(machine), ...wrong }), expected)
      machine.assertFullLifecycle()
      await rejects(Replica.open(site.options(machine)), ['configuration', /new object/])
    }
    await rejects(Replica.open({ ...site.options(running), id: 7 }), 'configuration')
    assert.not(running.calls.includes('close'))
  }))

test('a close during the start closes the machine last', () =>
  Site.run(async (site) => {
    for (let turns = 0; turns < 30; turns += 3) {
      const machine = new Recording()
      const replica = await Replica.create(site.options(machine))
      const started = replica.start().catch(() => {})
      for (let turn = 0; turn < turns; turn++) await new Promise((resolve) => setImmediate(resolve))
      await Promise.all([replica.close(), started])
      machine.assertFullLifecycle()
    }
  }))

test('offline backups and restores close the machine, and an error in close is only logged', () =>
  Site.run(async (site) => {
    const [machine, reading, restoring] = [new Recording(), new Recording(), new Recording()]
    machine.lifecycle.close = () => Promise.reject(new Error('still busy'))
    const replica = await site.single(machine)
    await proposeAll(replica, ['a'])
    await replica.close()
    assert.match(site.problems.join(), /failed to close the state machine: still busy/)
    const file = site.path('backup')
    await backUpSurvivor({ data: site.path('0'), file, machine: reading })
    await restoreBackup({ file, data: site.path('new'), id: 0, replicas: 1, machine: restoring })
    for (const one of [reading, restoring]) one.assertFullLifecycle()
  }))

test('the interval and the rate of checkpoints must be valid numbers', () =>
  Site.run(async (site) => {
    for (const wrong of [0, Number.NaN, '2048' as unknown as number]) {
      for (const name of ['checkpointIntervalBytes', 'checkpointBytesPerSecond'])
        await rejects(site.single(new Notes(), { [name]: wrong }), ['configuration', new RegExp(`invalid ${name}`)])
    }
  }))

/** Opens a replica, and writes 1 MB, by which a checkpoint is due. `captures.open` counts the unreleased captures. */
async function beginCheckpoint(site: Site, checkpointBytesPerSecond: number) {
  const machine = new IncrementalNotes()
  const replica = await site.single(machine, { checkpointIntervalBytes: 200_000, checkpointBytesPerSecond })
  const { capture } = machine.incremental
  const captures = { open: 0 }
  machine.incremental.capture = () => {
    captures.open++
    return { ...capture(), release: () => void captures.open-- }
  }
  await proposeAll(replica, ['x'.repeat(100_000)])
  assert.is(captures.open, 0, 'no checkpoint begins before the interval')
  await proposeAll(replica, ['x'.repeat(900_000)])
  await until(() => captures.open > 0 || replica.metrics().checkpoints > 0, 'a checkpoint to begin')
  return { replica, captures }
}

test('at an unlimited rate, a checkpoint completes and releases its capture', () =>
  Site.run(async (site) => {
    const { replica, captures } = await beginCheckpoint(site, Number.POSITIVE_INFINITY)
    await until(() => replica.metrics().checkpoints > 0, 'the checkpoint')
    assert.is(captures.open, 0)
    await replica.close()
    assert.is(captures.open, 0)
  }))

test('at a low rate, a capture stays open during later writes, until the replica closes', () =>
  Site.run(async (site) => {
    // At this rate, the checkpoint takes a quarter of an hour.
    const { replica, captures } = await beginCheckpoint(site, 1024)
    await proposeAll(replica, Array(50).fill('y'))
    assert.is(captures.open, 1)
    await replica.close()
    assert.is(captures.open, 0)
  }))

test.run()

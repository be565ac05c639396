import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { restoreBackup } from '../../../../src/consensus/node/checkpoints/restore-backup.ts'
import { backUpSurvivor } from '../../../../src/consensus/node/checkpoints/survivor.ts'
import type { Replica } from '../../../../src/consensus/node/replica.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'
import { IncrementalNotes, Notes, proposeAll, Site } from './custom-machines.ts'

const test = suite('the chunks of a custom state machine')

/** The first is larger than a stored chunk. */
const TEXTS = ['x'.repeat(300_000), ...Array.from({ length: 63 }, (_, i) => `note ${i}`)]

function assertTexts({ texts }: Notes, expected = TEXTS): void {
  assert.ok(texts.join() === expected.join() && texts.length === expected.length, `${texts.length} other texts`)
}

test('a capture may refill one buffer', () =>
  Site.run(async (site) => {
    const texts = Array.from({ length: 64 }, (_, i) => `${100 + i}`)
    const replica = await site.single(new IncrementalNotes())
    await proposeAll(replica, texts)
    await site.backUp(replica)
    await replica.close()
    const machine = new Notes()
    machine.restore = (chunks) => assert.is(Buffer.concat([...chunks]).toString(), texts.join(''))
    await site.single(machine)
  }))

for (const Machine of [Notes, IncrementalNotes]) {
  test(`${Machine.name} gets its own chunks back from a checkpoint, a backup and an offline backup`, () =>
    Site.run(async (site) => {
      const replica = await site.single(new Machine())
      await proposeAll(replica, TEXTS)
      const files = [await site.backUp(replica), site.path('offline')]
      await replica.close()
      const restarted = new Machine()
      await (await site.single(restarted)).close()
      assertTexts(restarted)
      await backUpSurvivor({ data: site.path('0'), file: site.path('offline'), machine: new Machine() })
      for (const file of files) {
        const [data, restored] = [`${file}-data`, new Machine()]
        await restoreBackup({ file, data, id: 0, replicas: 1, machine: new Machine() })
        await (await site.single(restored, { data })).close()
        assertTexts(restored)
      }
    }))

  test(`${Machine.name} gets its own chunks as a learner, and after missing a membership change`, () =>
    Site.run(async (site) => {
      const open = (id: number, machine = new Machine()) => site.open(site.options(machine, id, 3))
      const [first, , third] = (await Promise.all([0, 1, 2].map((id) => open(id)))) as [Replica, Replica, Replica]
      await Promise.all([first.ready(), third.ready()])
      await third.close()
      await proposeAll(first, TEXTS)
      const [joined, behind, restarted] = [new Machine(), new Machine(), new Machine()]
      const learner = await open(3, joined)
      await first.change({ kind: 'add', address: site.addresses[3] as string }, true)
      await learner.ready()
      await (await open(2, behind)).ready()
      await learner.close()
      await open(3, restarted)
      for (const machine of [joined, behind, restarted]) assertTexts(machine)
    }))

  test(`${Machine.name} gets its own chunks when it catches up from a peer's checkpoint`, () =>
    Site.run(async (site) => {
      const often = { checkpointIntervalBytes: 1024, checkpointBytesPerSecond: Number.POSITIVE_INFINITY }
      const open = (id: number, machine = new Machine()) => site.open({ ...site.options(machine, id, 3), ...often })
      const [first, second, third] = (await Promise.all([0, 1, 2].map((id) => open(id)))) as [Replica, Replica, Replica]
      await Promise.all([first.ready(), second.ready(), third.ready()])
      // After these barriers, neither lacks a batch of the third, for which it would need a checkpoint itself.
      for (const replica of [first, second]) (await replica.backup()).close()
      await third.close()
      // A peer is sent a checkpoint only if that is much smaller than the journal.
      await proposeAll(first, [...Array<string>(30).fill('!'.repeat(100_000)), ...TEXTS])
      for (const replica of [first, second]) await site.backUp(replica)
      const behind = new Machine()
      const restarted = await open(2, behind)
      await restarted.ready()
      assert.is(restarted.metrics().checkpointsInstalled, 1)
      assertTexts(behind)
    }))
}

const FAULTS = ['snapshot', 'capture', 'chunks', 'release'] as const

/** Returns a machine that throws once, at the given place, after each call of `arm`. */
function faulty(place: (typeof FAULTS)[number]): StateMachine & { arm(): void } {
  const notes = new Notes()
  let isArmed = false
  let isOpen = false
  const pass = (here: typeof place) => {
    if (here !== place || !isArmed) return
    isArmed = false
    throw new Error(`no ${place} today`)
  }
  function* chunks(all: Uint8Array[]) {
    yield* all
    pass('chunks')
  }
  const release = () => {
    pass('release')
    isOpen = false
  }
  const capture = () => {
    assert.not(isOpen, 'the previous capture was not released')
    pass('capture')
    isOpen = true
    return { chunks: chunks(notes.texts.map((text) => Buffer.from(text))), waitingBytes: 0, release }
  }
  const beginRestore = (all: Iterable<Uint8Array>) => ({ steps: [], finish: () => notes.restore(all) })
  return {
    arm: () => {
      isArmed = true
    },
    footprint: notes.footprint,
    apply: (bytes, start, end) => notes.apply(bytes, start, end),
    snapshot: () => {
      pass('snapshot')
      return notes.snapshot()
    },
    restore: (all) => notes.restore(all),
    // With these, only checkpoints take snapshots.
    checksums: { stateHash: () => notes.texts.join(), stateSum: () => 0 },
    incremental: place === 'snapshot' ? undefined : { capture, beginRestore },
  }
}

for (const place of FAULTS) {
  test(`an error in ${place} fails only that checkpoint and its backup`, () =>
    Site.run(async (site) => {
      const machine = faulty(place)
      const replica = await site.single(machine)
      await proposeAll(replica, ['a'])
      machine.arm()
      await rejects(replica.backup(), ['storage', new RegExp(`state machine failed: no ${place} today`)])
      assert.match(site.problems.join(), new RegExp(`failed to write checkpoint.*no ${place} today`))
      await proposeAll(replica, ['b'])
      await site.backUp(replica)
      await replica.close()
      const restarted = new Notes()
      await site.single(restarted)
      assertTexts(restarted, ['a', 'b'])
    }))
}

test('a checkpoint that has failed is repeated without a request', () =>
  Site.run(async (site) => {
    const machine = faulty('capture')
    const replica = await site.single(machine, { checkpointIntervalBytes: 50_000 })
    machine.arm()
    await proposeAll(replica, ['x'.repeat(60_000)])
    await until(() => replica.metrics().checkpointFailures === 1, 'the failure')
    site.skippedMs += 10_000
    await until(() => replica.metrics().checkpoints === 1, 'the retry')
  }))

test('a capture that throws on a learner, or at the end of an epoch, is repeated', () =>
  Site.run(async (site) => {
    const [leaving, joining] = [faulty('capture'), faulty('capture')]
    const first = await site.single(leaving)
    await proposeAll(first, ['a'])
    const second = await site.open(site.options(joining, 1))
    joining.arm()
    await first.change({ kind: 'add', address: site.addresses[1] as string }, true)
    await second.ready()
    assert.match(site.problems.join(), /failed to save the received state.*no capture today/)
    await site.backUp(first)
    // A removed replica always writes its state.
    leaving.arm()
    await second.change({ kind: 'remove', id: 0 }, true)
    await until(() => first.members().leaving, 'the end of the epoch')
    assert.match(site.problems.join(), /checkpoint for a membership change; retrying.*no capture today/)
    await proposeAll(second, ['b'])
    assert.is(joining.checksums?.stateHash(), 'a,b')
  }))

test.run()

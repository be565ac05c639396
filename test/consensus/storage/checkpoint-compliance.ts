import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { CheckpointReader, CheckpointStore } from '../../../src/consensus/storage/checkpoints.ts'
import { EpaxosError } from '../../../src/core/base/errors.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { rejects, throws } from '../../support/throws.ts'
import { volume } from '../../support/volumes.ts'
import { receivingTests } from './checkpoint-receiving.ts'
import {
  bytes,
  expectLatest,
  fill,
  header,
  join,
  randomSample,
  type Sample,
  same,
  sameBytes,
  sampleOf,
  take,
} from './checkpoint-samples.ts'
import { text } from './compliance.ts'

/** The storage under test, on which one test opens a checkpoint store repeatedly. */
export interface Subject {
  open(): Promise<CheckpointStore>
  /** Returns how many checkpoints occupy space, complete or not. */
  count(): number
  /** Simulates kill -9 of the process that has the store open. */
  crash(store: CheckpointStore): Promise<void>
  /** Corrupts a complete checkpoint: flips a bit, or truncates it. The store must be closed. */
  corruption(random: Random): void
  /** From now on writes fail, or succeed again. */
  breakDisk?(broken: boolean): void
  remove(): Promise<void>
}

/** The contract of a checkpoint store, run for each implementation. */
export function checkpointCompliance(name: string, create: () => Promise<Subject>, corruptions = 60): void {
  const checkpoints = suite(`checkpoints (${name})`)

  function test(title: string, body: (subject: Subject) => Promise<void>): void {
    checkpoints(title, async () => {
      const subject = await create()
      try {
        await body(subject)
      } finally {
        await subject.remove()
      }
    })
  }

  test('a new store has none', async (subject) => {
    const store = await subject.open()
    assert.is(store.latest(), null)
    await store.close()
  })

  test('a finished checkpoint is read as it was written, here and after opening again', async (subject) => {
    let store = await subject.open()
    const sample = { machine: text('the state'), sessions: text('who did what'), core: text('c') }
    await take(store, sample, { ...header(7), executed: [3, 0, 2 ** 40], beyond: [[5, 9], [], [2 ** 40 + 2]] })
    for (let round = 0; round < 2; round++) {
      const reader = store.latest() as CheckpointReader
      assert.equal(sampleOf(reader), sample)
      assert.equal(reader.header, { ...header(7), executed: [3, 0, 2 ** 40], beyond: [[5, 9], [], [2 ** 40 + 2]] })
      assert.equal(
        reader.sections.map((section) => section.name),
        ['machine', 'sessions', 'core'],
      )
      assert.equal([...reader.chunks('members')], [])
      assert.is(reader.bytes, 22)
      reader.close()
      await store.close()
      store = await subject.open()
    }
    await store.close()
  })

  test('a section may be empty, small, or larger than any chunk; chunks are counted over all', async (subject) => {
    const seed = freshSeed()
    const random = new Random(seed)
    const store = await subject.open()
    const sample = {
      none: new Uint8Array(0),
      large: bytes(random, 3_000_001),
      small: bytes(random, 1),
      core: text('x'),
    }
    await take(store, sample)
    const reader = store.latest() as CheckpointReader
    same(sampleOf(reader), sample, `seed ${seed}`)
    const indexes = Array.from({ length: reader.sections.reduce((sum, { chunks }) => sum + chunks, 0) }, (_, i) => i)
    assert.ok(sameBytes(join(indexes.map((index) => reader.chunk(index))), join(Object.values(sample))))
    throws(() => reader.chunk(indexes.length), 'corrupt')
    reader.close()
    await store.close()
  })

  test('bytes are copied before append returns, and the bytes that are read belong to the caller', async (subject) => {
    const store = await subject.open()
    const writer = store.begin(header(1))
    const buffer = new Uint8Array(1000)
    for (let i = 0; i < 10; i++) {
      const done = writer.append('machine', buffer.fill(i).subarray(100, 200))
      buffer.fill(99)
      await done
    }
    await writer.finish()
    const reader = store.latest() as CheckpointReader
    for (const chunk of reader.chunks('machine')) chunk.fill(77)
    const expected = join(Array.from({ length: 10 }, (_, i) => new Uint8Array(100).fill(i)))
    assert.equal(sampleOf(reader).machine, expected)
    reader.close()
    await store.close()
  })

  test('one that is unfinished or abandoned does not exist, and takes no space afterwards', async (subject) => {
    let store = await subject.open()
    const writer = store.begin(header(1))
    await writer.append('machine', new Uint8Array(2_000_000))
    assert.is(store.latest(), null)
    await writer.abandon()
    await writer.abandon()
    assert.is(store.latest(), null)
    await rejects(writer.append('machine', text('late')), 'closed')
    assert.is(subject.count(), 0)
    await take(store, { machine: text('kept') }, header(2))
    await store.begin(header(3)).append('machine', new Uint8Array(2_000_000))
    await subject.crash(store)
    store = await subject.open()
    expectLatest(store, 2, 'kept')
    assert.is(subject.count(), 1)
    await store.begin(header(4)).append('machine', new Uint8Array(2_000_000))
    await store.close()
    assert.is(subject.count(), 1, 'closing abandons it')
  })

  test('the previous checkpoint remains until the next is complete, and is then deleted', async (subject) => {
    let store = await subject.open()
    for (let round = 1; round <= 4; round++) {
      const writer = store.begin(header(round))
      await writer.append('machine', new Uint8Array(1_500_000).fill(round))
      if (round > 1) expectLatest(store, round - 1)
      await writer.append('core', text(`${round}`))
      const finished = writer.finish()
      if (round > 1) expectLatest(store, round - 1)
      await finished
      expectLatest(store, round)
      if (round === 2) {
        await store.close()
        store = await subject.open()
        expectLatest(store, round)
      }
    }
    await store.close()
    assert.is(subject.count(), 1)
  })

  test('a reader keeps its checkpoint until it is closed, whatever is taken meanwhile', async (subject) => {
    const store = await subject.open()
    await take(store, { machine: text('one') }, header(1))
    const readers = [store.latest(), store.latest()] as CheckpointReader[]
    await take(store, { machine: text('two') }, header(2))
    await take(store, { machine: text('three') }, header(3))
    for (const reader of readers) {
      assert.equal(sampleOf(reader), { machine: text('one') })
      reader.close()
      reader.close()
      throws(() => reader.chunk(0), 'closed')
    }
    expectLatest(store, 3, 'three')
    await store.close()
    assert.is(subject.count(), 1)
  })

  test('a checkpoint that a crash left behind is readable until the newest is known to be good', async (subject) => {
    let store = await subject.open()
    await take(store, { machine: text('one') }, header(1))
    store.latest()
    await take(store, { machine: text('two') }, header(2))
    await subject.crash(store)
    store = await subject.open()
    assert.is(store.complete.length, 2)
    expectLatest(store, 2, 'two')
    const before = store.read(store.complete[0] as number)
    assert.equal(sampleOf(before), { machine: text('one') })
    before.close()
    store.settle(header(2))
    await store.close()
    assert.is(subject.count(), 1)
  })

  test('a checkpoint without a state retains its predecessor, until there is one with a state', async (subject) => {
    let store = await subject.open()
    await take(store, { machine: text('one') }, header(1))
    await take(store, { machine: text('two') }, header(2))
    await take(store, { core: text('three') }, { ...header(3), withoutState: true })
    await take(store, { core: text('four') }, { ...header(4), withoutState: true })
    await store.close()
    assert.is(subject.count(), 3)
    store = await subject.open()
    const newest = store.latest() as CheckpointReader
    assert.is(newest.header.withoutState, true)
    newest.close()
    store.settle(newest.header)
    const before = store.read(store.complete[0] as number)
    assert.equal(sampleOf(before), { machine: text('two') })
    before.close()
    await take(store, { machine: text('five') }, header(5))
    await store.close()
    assert.is(subject.count(), 1)
  })

  test('checkpoints have numbers of their own, also across restarts', async (subject) => {
    const seen = new Set<number>()
    for (let round = 0; round < 4; round++) {
      const store = await subject.open()
      if (round % 2 === 1) await store.begin(header(9)).abandon()
      await take(store, { machine: text('x') })
      const reader = store.latest() as CheckpointReader
      seen.add(reader.number)
      reader.close()
      await store.close()
    }
    assert.is(seen.size, 4)
  })

  test('a closed store rejects reads and writes, and so do its readers', async (subject) => {
    const store = await subject.open()
    await take(store, { machine: text('x') })
    const reader = store.latest() as CheckpointReader
    const writer = store.begin(header(2))
    await Promise.all([store.close(), store.close()])
    throws(() => store.latest(), 'closed')
    throws(() => store.begin(header(3)), 'closed')
    throws(() => [...reader.chunks('machine')], 'closed')
    await rejects(writer.append('machine', text('late')), 'closed')
    reader.close()
  })

  test('corruption is detected and reported, and corrupt data is never returned', async (subject) => {
    const seed = freshSeed()
    const random = new Random(seed)
    const outcomes = { found: 0, harmless: 0 }
    for (let round = 0; round < corruptions; round++) {
      let store = await subject.open()
      const sample = { machine: bytes(random, 300_000), core: bytes(random, 5000) }
      await take(store, sample, header(round))
      await store.close()
      subject.corruption(random)
      store = await subject.open()
      try {
        const reader = store.latest() as CheckpointReader
        same(sampleOf(reader), sample, `seed ${seed}, round ${round}`)
        assert.equal(reader.header, header(round))
        outcomes.harmless++
      } catch (error) {
        if (!(error instanceof EpaxosError)) throw error
        assert.is(error.code, 'corrupt', error.message)
        assert.match(error.message, /checkpoint .*(chunk \d+ \((machine|core)\)|footer|data\.mdb)/)
        outcomes.found++
      }
      await store.close()
    }
    assert.ok(outcomes.found > corruptions / 12, `${JSON.stringify(outcomes)}, seed ${seed}`)
    volume('corrupt checkpoints', outcomes.found + outcomes.harmless)
  })

  test('a disk that fails is reported; the checkpoint before it stays, and the next one succeeds', async (subject) => {
    if (subject.breakDisk === undefined) return
    const store = await subject.open()
    await take(store, { machine: text('one') }, header(1))
    for (const size of [10, 5_000_000]) {
      const writer = store.begin(header(2))
      subject.breakDisk(true)
      await rejects(fill(writer, size), 'storage')
      await writer.abandon()
      expectLatest(store, 1, 'one')
      subject.breakDisk(false)
      assert.is(subject.count(), 1)
    }
    await take(store, { machine: text('three') }, header(3))
    expectLatest(store, 3, 'three')
    await store.close()
  })

  receivingTests(test)

  test('random writes, aborts, reads, crashes and reopens agree with a model', async (subject) => {
    const seed = freshSeed()
    const random = new Random(seed)
    let store = await subject.open()
    let model: Sample | null = null
    const read: { reader: CheckpointReader; sample: Sample }[] = []
    for (let step = 0; step < 150; step++) {
      const choice = random.next()
      if (choice < 0.5) {
        const sample = randomSample(random)
        const writer = store.begin(header(step))
        for (const [name, content] of Object.entries(sample)) await writer.append(name, content)
        if (random.chance(0.7)) {
          await writer.finish()
          model = sample
        } else await writer.abandon()
      } else if (choice < 0.7) {
        const reader = store.latest()
        assert.is(reader === null, model === null, `step ${step}, seed ${seed}`)
        if (reader !== null && model !== null) read.push({ reader, sample: model })
      } else if (choice < 0.9) {
        const entry = read.splice(random.below(read.length), 1)[0]
        if (entry !== undefined) same(sampleOf(entry.reader), entry.sample, `step ${step}, seed ${seed}`)
        entry?.reader.close()
      } else {
        if (random.chance(0.5)) await subject.crash(store)
        else await store.close()
        read.length = 0
        store = await subject.open()
      }
    }
    volume('checkpoint operations against a model', 150)
    await store.close()
  })

  checkpoints.run()
}

import * as assert from 'uvu/assert'
import type { CheckpointReader, CheckpointReceiver } from '../../../src/consensus/storage/checkpoints.ts'
import { MemoryCheckpoints } from '../../../src/testing/memory/memory-checkpoints.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { rejects } from '../../support/throws.ts'
import type { Subject } from './checkpoint-compliance.ts'
import { bytes, expectLatest, header, type Sample, same, sampleOf, take } from './checkpoint-samples.ts'
import { nextTurn, text } from './compliance.ts'

type Test = (title: string, body: (subject: Subject) => Promise<void>) => void
/** Returns a complete checkpoint of another replica, to be received. */
async function checkpointOf(sample: Sample, of = header(1)): Promise<CheckpointReader> {
  const store = new MemoryCheckpoints().open()
  await take(store, sample, of)
  return store.latest() as CheckpointReader
}

async function receiveRest(receiver: CheckpointReceiver, sender: CheckpointReader, upTo = sender.chunkCount) {
  while (receiver.received < upTo) await receiver.append(sender.chunk(receiver.received))
}

/** The contract of a checkpoint store for checkpoints that are received from a peer. */
export function receivingTests(test: Test): void {
  test('a checkpoint of a peer is received chunk by chunk, and is not the latest', async (subject) => {
    const random = new Random(freshSeed())
    const sample = { machine: bytes(random, 3_000_000), core: text('core'), none: new Uint8Array(0) }
    const sender = await checkpointOf(sample, header(77))
    const store = await subject.open()
    assert.is(store.received(), null)
    const receiver = await store.receive({ sender: 2, number: sender.number }, sender.seal)
    assert.equal(receiver.header, header(77))
    assert.equal([receiver.received, receiver.chunkCount, receiver.bytes], [0, sender.chunkCount, 3_000_004])
    await receiveRest(receiver, sender)
    const reader = receiver.read()
    same(sampleOf(reader), sample, 'received')
    reader.close()
    assert.is(store.latest(), null)
    assert.is(store.received(), receiver)
    await receiver.discard()
    assert.is(store.received(), null)
    assert.is(subject.count(), 0)
    await store.close()
  })

  test('received chunks survive restarts and kills, and the transfer resumes', async (subject) => {
    const seed = freshSeed()
    const random = new Random(seed)
    const sample = { machine: bytes(random, 6_000_000), sessions: bytes(random, 300_000) }
    const sender = await checkpointOf(sample)
    let store = await subject.open()
    const origin = { sender: 0, number: sender.number }
    let receiver = await store.receive(origin, sender.seal)
    for (let upTo = 0; upTo < sender.chunkCount; upTo += 1 + random.below(16)) {
      await receiveRest(receiver, sender, upTo)
      const before = receiver.received
      if (random.chance(0.5)) await subject.crash(store)
      else await store.close()
      store = await subject.open()
      const again = store.received()
      if (again === null) receiver = await store.receive(origin, sender.seal)
      else receiver = again
      assert.ok(receiver.received <= before && receiver.received >= before - 32, `${before}, seed ${seed}`)
      assert.equal(receiver.origin, origin)
    }
    await receiveRest(receiver, sender)
    await store.close()
    store = await subject.open()
    const whole = store.received() as CheckpointReceiver
    assert.is(whole.received, whole.chunkCount)
    same(sampleOf(whole.read()), sample, `seed ${seed}`)
    await store.close()
  })

  test('a checkpoint of another origin replaces the received chunks, a local checkpoint does not', async (subject) => {
    const store = await subject.open()
    const first = await checkpointOf({ machine: new Uint8Array(2_000_000) })
    const second = await checkpointOf({ machine: text('second') }, header(2))
    const old = await store.receive({ sender: 1, number: 5 }, first.seal)
    await receiveRest(old, first, 9)
    await take(store, { machine: text('own') })
    assert.is(store.received()?.received, 9)
    const receiver = await store.receive({ sender: 2, number: 5 }, second.seal)
    await rejects(old.append(first.chunk(9)), 'closed')
    await receiveRest(receiver, second)
    assert.equal(sampleOf(receiver.read()), { machine: text('second') })
    expectLatest(store, 1, 'own')
    await store.close()
    assert.is(subject.count(), 2)
  })

  test('overlapping transfers take turns, and none opens a file that is being written or removed', async (subject) => {
    const store = await subject.open()
    const sender = await checkpointOf({ machine: text('state') })
    const receiving = [1, 2, 3].map((number) => store.receive({ sender: 1, number }, sender.seal))
    let isPending = true
    const all = Promise.all(receiving).finally(() => {
      isPending = false
    })
    for (; isPending; await nextTurn()) assert.ok([undefined, 3].includes(store.received()?.origin.number))
    const [first, , last] = (await all) as [CheckpointReceiver, CheckpointReceiver, CheckpointReceiver]
    await rejects(first.append(sender.chunk(0)), 'closed')
    await first.discard()
    assert.is(store.received(), last)
    await receiveRest(last, sender)
    const discarded = last.discard()
    assert.is(store.received(), null)
    const late = rejects(store.receive({ sender: 2, number: 1 }, sender.seal), 'closed')
    await Promise.all([discarded, late, store.close()])
    assert.is(subject.count(), 0)
  })

  test('a received checkpoint is discarded without being opened', async (subject) => {
    const sender = await checkpointOf({ machine: text('state') })
    const before = await subject.open()
    await before.receive({ sender: 1, number: 1 }, sender.seal)
    await before.close()
    const store = await subject.open()
    store.discardReceived()
    assert.is(store.received(), null)
    await store.close()
    assert.is(subject.count(), 0)
  })

  test('an invalid seal, or a chunk of another checkpoint, is refused', async (subject) => {
    const store = await subject.open()
    const sender = await checkpointOf({ machine: new Uint8Array(200_000) })
    const flipped = sender.seal.slice()
    flipped[20] = (flipped[20] as number) ^ 1
    await rejects(store.receive({ sender: 1, number: 1 }, flipped), 'malformed')
    await rejects(store.receive({ sender: 1, number: 1 }, new Uint8Array(0)), 'malformed')
    const receiver = await store.receive({ sender: 1, number: 1 }, sender.seal)
    await rejects(receiver.append(new Uint8Array(0)), 'malformed')
    await rejects(receiver.append(new Uint8Array(1 << 20)), 'malformed')
    await receiveRest(receiver, sender)
    await rejects(receiver.append(sender.chunk(0)), 'malformed')
    await store.close()
    await rejects(receiver.append(sender.chunk(0)), 'closed')
  })

  test('a disk that fails while it is received is reported', async (subject) => {
    if (subject.breakDisk === undefined) return
    const store = await subject.open()
    const sender = await checkpointOf({ machine: new Uint8Array(5_000_000) })
    subject.breakDisk(true)
    await rejects(store.receive({ sender: 1, number: 1 }, sender.seal), 'storage')
    assert.is(store.received(), null)
    subject.breakDisk(false)
    const receiver = await store.receive({ sender: 1, number: 1 }, sender.seal)
    await receiveRest(receiver, sender, 3)
    subject.breakDisk(true)
    await rejects(receiveRest(receiver, sender), 'storage')
    await receiver.discard()
    subject.breakDisk(false)
    assert.is(subject.count(), 0)
    await store.close()
  })
}

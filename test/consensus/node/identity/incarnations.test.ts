import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EARLIER_START_BYTES } from '../../../../src/consensus/codec/limits.ts'
import { Incarnations } from '../../../../src/consensus/node/identity/incarnations.ts'
import type { Claim } from '../../../../src/consensus/transport/transport.ts'
import { type MemberRecord, RecordType } from '../../../../src/core/protocol/records.ts'
import { members } from '../../../support/clusters/members.ts'
import { claimOf } from '../../transport/observer.ts'

const test = suite('incarnations')

const nonce = (fill: number) => new Uint8Array(16).fill(fill)

/** Replica 0 of three, with a disk that is synced when the test says so. */
class Subject {
  readonly journal: MemberRecord[] = []
  readonly superseded: number[] = []
  heard = 0
  bootstrapped = 0
  startNonce = nonce(99)
  incarnations: Incarnations
  #waiting: (() => void)[] = []
  #durable = 0

  readonly origin: string | undefined

  constructor(origin?: string) {
    this.origin = origin
    this.incarnations = this.#make()
  }

  #make(): Incarnations {
    return new Incarnations({
      options: {
        identity: {
          id: 0,
          members: members(3),
          incarnation: nonce(1),
          ...(this.origin !== undefined && { origin: this.origin }),
        },
        epochStart: null,
        startNonce: this.startNonce,
        transport: { drop: (peer) => this.superseded.push(peer) },
      },
      journal: {
        write: (records) => {
          this.journal.push(...records)
          const number = this.journal.length
          return new Promise((resolve) => this.#waiting.push(() => resolve(number)))
        },
      },
      core: { peers: { of: () => ({ journal: this.heard }) }, markBootstrapped: () => this.bootstrapped++ },
    })
  }

  async sync(): Promise<void> {
    this.#durable = this.journal.length
    for (const written of this.#waiting.splice(0)) written()
    await new Promise((resolve) => setImmediate(resolve))
  }

  /** Returns a subject on a copy of the disk. */
  copy(): Subject {
    const copy = new Subject()
    copy.journal.push(...this.journal)
    copy.#durable = this.#durable
    return copy
  }

  restart(): void {
    this.journal.length = this.#durable
    this.#waiting = []
    this.heard = 0
    this.incarnations = this.#make()
    for (const record of this.journal) this.incarnations.restore(record)
    this.incarnations.restored()
  }

  /** The verdict, with all durable at once. */
  async admits(claim: Claim, dialled = false): Promise<string> {
    const verdict = this.incarnations.admit(claim.id, claim, dialled)
    for (let i = 0; i < 3; i++) await this.sync()
    return verdict
  }

  /** Admits replicas 1 and 2, and completes the bootstrap. */
  async bootstrap(): Promise<string> {
    for (const id of [1, 2]) assert.is(await this.admits(claimOf(id, 3), true), 'again')
    const { clusterId } = this.incarnations.handshakeState
    assert.ok(clusterId)
    for (const id of [1, 2]) assert.is(await this.admits(claimOf(id, 3, { clusterId }), true), 'yes')
    assert.is(this.bootstrapped, 1)
    return clusterId
  }
}

const startOf = (number: number, fill: number, journal: number) => ({
  start: { number, nonce: nonce(fill) },
  journal,
})

test('no peer is admitted before its record is durable', async () => {
  const subject = new Subject()
  let verdict = ''
  void subject.incarnations.admit(1, claimOf(1, 3), false).then((what) => {
    verdict = what
  })
  await new Promise((resolve) => setImmediate(resolve))
  assert.is(verdict, '')
  await subject.sync()
  assert.is(verdict, 'yes')
})

test('the cluster has an id when all members are durably known, and is bootstrapped when all reported it', async () => {
  const subject = new Subject()
  const { incarnations } = subject
  assert.equal(incarnations.missing, [1, 2])
  assert.is(await subject.admits(claimOf(1, 3), true), 'again')
  assert.is(incarnations.handshakeState.clusterId, null)
  const second = incarnations.admit(2, claimOf(2, 3), false)
  assert.is(incarnations.handshakeState.clusterId, null, 'the record of 2 is not durable yet')
  await subject.sync()
  assert.is(await second, 'yes')
  const { clusterId } = incarnations.handshakeState
  assert.match(clusterId ?? '', /^[0-9a-f]{32}$/)
  assert.is(await subject.admits(claimOf(1, 3, { clusterId }), false), 'yes')
  assert.equal(incarnations.missing, [1, 2], 'what a dialler names says nothing of its welcome')
  assert.is(await subject.admits(claimOf(1, 3, { clusterId: 'f'.repeat(32) }), true), 'again')
  assert.is(await subject.admits(claimOf(1, 3, { clusterId }), true), 'yes')
  assert.equal([incarnations.missing, subject.bootstrapped], [[2], 0])
  assert.is(await subject.admits(claimOf(2, 3, { clusterId }), true), 'yes')
  assert.equal([incarnations.missing, subject.bootstrapped, incarnations.handshakeState.bootstrapped], [[], 1, true])
})

test('members restored from different backups have no common cluster id and do not bootstrap', async () => {
  const names = new Set<string>()
  for (const origin of [undefined, 'a'.repeat(64), 'b'.repeat(64), 'a'.repeat(64)]) {
    names.add(await new Subject(origin).bootstrap())
  }
  assert.is(names.size, 3)
  const subject = new Subject('a'.repeat(64))
  for (const id of [1, 2]) await subject.admits(claimOf(id, 3), true)
  const clusterId = await new Subject('b'.repeat(64)).bootstrap()
  for (const id of [1, 2]) assert.is(await subject.admits(claimOf(id, 3, { clusterId }), true), 'again')
  assert.is(await subject.admits(claimOf(1, 3, { clusterId, bootstrapped: true })), 'foreign')
  assert.is(subject.bootstrapped, 0)
})

test('a replica that learns of the bootstrap from one member needs nothing from the others', async () => {
  const subject = new Subject()
  for (const id of [1, 2]) await subject.admits(claimOf(id, 3))
  const { clusterId } = subject.incarnations.handshakeState
  assert.is(await subject.admits(claimOf(1, 3, { clusterId, bootstrapped: true })), 'yes')
  assert.is(subject.bootstrapped, 1)
  const other = new Subject()
  for (const id of [1, 2]) await other.admits(claimOf(id, 3))
  await other.admits(claimOf(1, 3, { clusterId }), true)
  other.incarnations.onFrame(2)
  await other.sync()
  assert.is(other.bootstrapped, 0, 'what 2 knows was not named')
  other.incarnations.onFrame(1)
  await other.sync()
  assert.is(other.bootstrapped, 1)
})

test('the records survive a restart, except those that were not durable', async () => {
  const subject = new Subject()
  const clusterId = await subject.bootstrap()
  subject.restart()
  assert.equal([subject.bootstrapped, subject.incarnations.handshakeState.clusterId], [2, clusterId])
  assert.is(await subject.admits(claimOf(1, 3, { incarnation: nonce(50) })), 'amnesiac')
  const half = new Subject()
  void half.incarnations.admit(1, claimOf(1, 3), false)
  half.restart()
  assert.is(await half.admits(claimOf(1, 3, { incarnation: nonce(50) })), 'yes')
})

test('each start has a number one above the last, and reports its position in the journal', async () => {
  const subject = new Subject()
  const first = subject.incarnations.start()
  await subject.sync()
  await first
  assert.equal(subject.incarnations.handshakeState.start, { number: 1, nonce: nonce(99) })
  assert.is(subject.incarnations.handshakeState.journal, 1)
  subject.restart()
  const second = subject.incarnations.start()
  await subject.sync()
  await second
  assert.equal([subject.incarnations.handshakeState.start.number, subject.incarnations.handshakeState.journal], [2, 2])
})

test('another incarnation is refused permanently, and so is a bootstrapped peer with another cluster id', async () => {
  const subject = new Subject()
  const clusterId = await subject.bootstrap()
  for (const dialled of [true, false]) {
    assert.is(await subject.admits(claimOf(1, 3, { incarnation: nonce(50) }), dialled), 'amnesiac')
    assert.is(
      await subject.admits(claimOf(1, 3, { clusterId: 'f'.repeat(32), bootstrapped: true }), dialled),
      'foreign',
    )
    const fresh = new Subject()
    assert.is(await fresh.admits(claimOf(1, 3, { clusterId, bootstrapped: true }), dialled), 'foreign')
    assert.equal(fresh.journal, [], 'an unknown peer leaves no trace')
  }
})

test('a learner is admitted by no initial member, unless a member has asked for it', async () => {
  const subject = new Subject()
  await subject.bootstrap()
  const claim = { ...claimOf(2, 3), id: 3, replicas: 0 }
  for (const dialled of [true, false]) assert.is(await subject.admits(claim, dialled), 'unknown')
})

test('a later start is admitted and ends the earlier one; an earlier one, and its twin, are refused', async () => {
  const subject = new Subject()
  const clusterId = await subject.bootstrap()
  const announce = (number: number, fill: number, journal: number) =>
    subject.admits(claimOf(1, 3, { ...startOf(number, fill, journal), clusterId, bootstrapped: true }))
  subject.superseded.length = 0
  assert.is(await announce(2, 20, 10), 'yes')
  assert.equal(subject.superseded, [1])
  assert.is(await announce(2, 20, 10), 'yes', 'the same start links again')
  assert.is(await announce(2, 21, 10), 'copy', 'the same number with another nonce')
  assert.is(await announce(1, 7, 10), 'copy', 'a lower number')
  assert.is(await announce(3, 30, 10), 'copy', 'its start came where another one is in the journal')
  subject.heard = 40
  assert.is(await announce(3, 30, 40), 'copy', 'it lacks what was heard of')
  assert.is(await announce(3, 30, 41), 'yes')
  assert.equal(subject.superseded, [1, 1])
  subject.restart()
  assert.is(await announce(4, 40, 41), 'copy', 'the highest number heard is durable with the start')
  assert.is(await announce(4, 40, 42), 'yes')
})

test('of two starts that are being admitted concurrently, the later one wins', async () => {
  const subject = new Subject()
  const clusterId = await subject.bootstrap()
  const announce = (number: number, fill: number) =>
    subject.incarnations.admit(
      1,
      claimOf(1, 3, { ...startOf(number, fill, 10 * number), clusterId, bootstrapped: true }),
      false,
    )
  const [earlier, later] = [announce(2, 20), announce(3, 30)]
  await subject.sync()
  assert.equal([await earlier, await later], ['copy', 'yes'])
})

test('a start is refused if a later one connected while the bootstrap was being recorded', async () => {
  const subject = new Subject()
  for (const id of [1, 2]) await subject.admits(claimOf(id, 3), true)
  const { clusterId } = subject.incarnations.handshakeState
  const welcome = subject.incarnations.admit(1, claimOf(1, 3, { clusterId }), true)
  await new Promise((resolve) => setImmediate(resolve))
  const later = subject.incarnations.admit(1, claimOf(1, 3, { ...startOf(2, 20, 10), clusterId }), false)
  await subject.sync()
  assert.equal([await welcome, await later], ['copy', 'yes'])
})

test('an older copy is refused however often it starts', async () => {
  const [subject, original] = [new Subject(), new Subject()]
  const announced = async (one: Subject): Promise<Claim> => {
    one.startNonce = crypto.getRandomValues(new Uint8Array(16))
    one.restart()
    const started = one.incarnations.start()
    await one.sync()
    await started
    return { ...claimOf(1, 3), ...one.incarnations.handshakeState }
  }
  for (let i = 0; i < 3; i++) assert.is(await subject.admits(await announced(original)), 'yes')
  const copy = original.copy()
  assert.is(await subject.admits(await announced(original)), 'yes')
  for (let i = 0; i < 100; i++) assert.is(await subject.admits(await announced(copy)), 'copy', `start ${i} of the copy`)
  for (let i = 0; i < 10; i++) await announced(original)
  assert.is(
    await subject.admits(await announced(original)),
    'yes',
    'a start that comes after some that were not heard of',
  )
  for (let i = 0; i < 1000; i++) await announced(original)
  assert.is(await subject.admits(await announced(original)), 'yes', 'however many were not heard of')
})

test('the snapshot restores starts, peers and the bootstrap, including pending writes', async () => {
  const subject = new Subject()
  const clusterId = await subject.bootstrap()
  subject.heard = 17
  const snapshot = subject.incarnations.snapshot()
  const restored = new Subject()
  for (const record of snapshot) restored.incarnations.restore(record)
  restored.incarnations.restored()
  const { start, earlier, bootstrapped } = restored.incarnations.handshakeState
  assert.equal([start.number, earlier.length, bootstrapped], [2, EARLIER_START_BYTES, true])
  assert.is(restored.incarnations.handshakeState.clusterId, clusterId)
  assert.is(await restored.admits({ ...claimOf(1, 3, { clusterId }), ...startOf(2, 7, 17) }), 'copy', 'it had said 17')

  const early = new Subject()
  for (const id of [1, 2]) void early.incarnations.admit(id, claimOf(id, 3), true)
  const waiting = new Subject()
  for (const record of early.incarnations.snapshot()) waiting.incarnations.restore(record)
  waiting.incarnations.restored()
  assert.ok(waiting.incarnations.handshakeState.clusterId, 'PEER was given to the journal')
  assert.equal(waiting.incarnations.missing, [1, 2])
  for (let i = 0; i < 3; i++) await early.sync()
  const named = early.incarnations.handshakeState.clusterId as string
  void early.incarnations.admit(1, claimOf(1, 3, { clusterId: named }), true)
  await new Promise((resolve) => setImmediate(resolve))
  const met = early.incarnations.snapshot().filter(({ type }) => type === RecordType.met)
  assert.is(met.length, 1, 'MET was given to the journal')
})

test('a start that the journal repeats after the checkpoint counts once', () => {
  const subject = new Subject()
  const snapshot = subject.incarnations.snapshot()
  const restored = new Subject()
  for (const record of [...snapshot, ...snapshot]) restored.incarnations.restore(record)
  restored.incarnations.restored()
  assert.equal(restored.incarnations.handshakeState.start.number, 2)
  assert.is(restored.incarnations.handshakeState.earlier.length, EARLIER_START_BYTES)
})

test.run()

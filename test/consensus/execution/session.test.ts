import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Status } from '../../../src/consensus/execution/results.ts'
import { MAX_KEPT_BYTES, MAX_REQUEST_WINDOW, Session } from '../../../src/consensus/execution/session.ts'
import { SessionRegistry } from '../../../src/consensus/execution/sessions.ts'
import { EpaxosError } from '../../../src/core/base/errors.ts'
import { restore, snapshotOf } from '../../support/machines/sessions.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { volume } from '../../support/volumes.ts'

const test = suite('sessions')

const result = (number: number) => Uint8Array.of(0, ...String(number).split('').map(Number))

/** A model of a session, built on a Map. */
class Model {
  acknowledged = 0
  readonly executed = new Map<number, Uint8Array>()

  execute(number: number, acknowledged: number): Status {
    if (number <= this.acknowledged) return Status.expired
    if (this.executed.has(number)) return Status.kept
    if (number > Math.max(acknowledged, this.acknowledged) + MAX_REQUEST_WINDOW) return Status.refused
    this.executed.set(number, result(number))
    this.acknowledged = Math.max(this.acknowledged, acknowledged)
    for (const old of this.executed.keys()) if (old <= this.acknowledged) this.executed.delete(old)
    return Status.applied
  }
}

function execute(session: Session, number: number, acknowledged: number): Status {
  const status = session.classify(number, acknowledged)
  if (status === Status.applied) {
    session.trim(acknowledged)
    session.enter(number, result(number))
  }
  return status
}

function assertEqual(session: Session, model: Model, what: string): void {
  assert.is(session.acknowledged, model.acknowledged, what)
  assert.equal(
    [...session.entries()],
    [...model.executed].sort(([a], [b]) => a - b),
    what,
  )
  assert.is(session.size, model.executed.size, what)
}

test('random requests in a window, with gaps and retries, are judged as by a plain model', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  let requests = 0
  for (let round = 0; round < 60; round++) {
    const session = new Session()
    const model = new Model()
    const far = round % 3 === 0 ? MAX_REQUEST_WINDOW * 1.2 : round % 3 === 1 ? 500 : 20
    for (let i = 0; i < 400; i++, requests++) {
      const what = `seed ${seed}, round ${round}, request ${i}`
      const number = Math.max(1, model.acknowledged - 3 + random.below(random.chance(0.1) ? far : 30))
      const acknowledged = Math.max(0, random.chance(0.3) ? number - 1 - random.below(20) : 0)
      assert.is(execute(session, number, acknowledged), model.execute(number, acknowledged), what)
      if (model.executed.has(number)) {
        assert.is(session.classify(number, 0), Status.kept, what)
        assert.equal(session.kept, result(number), what)
      }
      if (i % 50 === 0) assertEqual(session, model, what)
    }
    assertEqual(session, model, `seed ${seed}, round ${round}`)
  }
  volume('requests of sessions against the model', requests)
})

test('a request far beyond the others costs no memory for the gap, one beyond the window is refused', () => {
  const session = new Session()
  assert.is(execute(session, MAX_REQUEST_WINDOW, 0), Status.applied)
  assert.is(execute(session, 1, 0), Status.applied)
  assert.is(session.classify(MAX_REQUEST_WINDOW, 0), Status.kept)
  assert.is(session.classify(MAX_REQUEST_WINDOW + 1, 0), Status.refused)
  assert.is(session.classify(MAX_REQUEST_WINDOW + 1, 1), Status.applied)
  const before = process.memoryUsage().heapUsed
  const sessions = Array.from({ length: 2000 }, () => {
    const sparse = new Session()
    execute(sparse, MAX_REQUEST_WINDOW, 0)
    return sparse
  })
  const perSession = (process.memoryUsage().heapUsed - before) / sessions.length
  assert.ok(perSession < 4096, `${perSession} bytes per session`)
})

test('numbers near 2⁵³ are distinguished', () => {
  const session = new Session()
  const last = Number.MAX_SAFE_INTEGER - 1
  assert.is(execute(session, last, last - 2), Status.applied)
  assert.is(session.classify(last, 0), Status.kept)
  assert.is(session.classify(last - 1, 0), Status.applied)
  assert.is(session.classify(last - 2, 0), Status.expired)
})

test('a large window is freed once it is acknowledged', () => {
  const session = new Session()
  for (let number = 1; number <= 50_000; number++) execute(session, number, 0)
  assert.is(session.size, 50_000)
  assert.is(execute(session, 50_001, 50_000), Status.applied)
  assert.is(session.size, 1)
  assert.equal([...session.entries()], [[50_001, result(50_001)]])
})

test('equal registries have equal hashes and snapshots whatever the order of their sessions, and are restored', () => {
  const fill = (ids: readonly string[]) => {
    const registry = new SessionRegistry()
    for (const id of ids) {
      const session = registry.open(id) as Session
      for (let number = 1; number <= 3000; number++) execute(session, number, number - 1 - (number % 9))
      execute(session, 900_000, 0)
    }
    registry.expire('gone')
    return registry
  }
  const one = fill(['a', 'b', 'ÿ'])
  const other = fill(['ÿ', 'a', 'b'])
  assert.is(other.hash(), one.hash())
  const restored = new SessionRegistry()
  restore(restored, [snapshotOf(one)])
  assert.is(restored.hash(), one.hash())
  assert.is(restored.open('gone'), null)
  assert.is(restored.open('a')?.classify(900_000, 0), Status.kept)

  const changed: ((registry: SessionRegistry) => void)[] = [
    (registry) => registry.open('new'),
    (registry) => registry.expire('a'),
    (registry) => (registry.open('a') as Session).trim(3000),
    (registry) => (registry.open('a') as Session).enter(3001, Uint8Array.of(0)),
  ]
  for (const change of changed) {
    const registry = fill(['a', 'b', 'ÿ'])
    change(registry)
    assert.is.not(registry.hash(), one.hash(), String(change))
  }
})

test('the hash after any changes is that of a registry restored from the snapshot', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const registry = new SessionRegistry()
  for (let round = 0; round < 200; round++) {
    for (let i = random.below(5); i > 0; i--) {
      const id = String(random.below(12))
      if (random.chance(0.05)) registry.expire(id)
      const session = registry.open(id)
      if (session !== null) execute(session, 1 + random.below(30), random.below(20))
    }
    const restored = new SessionRegistry()
    restore(restored, registry.capture().chunks)
    assert.is(registry.hash(), restored.hash(), `seed ${seed}, round ${round}`)
  }
})

test('hashing reads no session, because it is called under load', () => {
  const registry = new SessionRegistry()
  const sessions = Array.from({ length: 100 }, (_, i) => registry.open(`session ${i}`) as Session)
  for (const session of sessions) {
    execute(session, 1, 0)
    session.entries = () => {
      throw new Error('a session is read')
    }
  }
  const before = registry.hash()
  execute(registry.open('session 7') as Session, 2, 0)
  assert.is.not(registry.hash(), before)
})

test('a session that was opened by a command leaves nothing behind, and its name never opens again', () => {
  const opened = '\0opened by one'
  const registry = new SessionRegistry()
  const empty = registry.hash()
  assert.is(registry.open(opened), null, 'before its opening')
  execute(registry.openNew(opened), 1, 0)
  assert.is(registry.openNew(opened).classify(1, 0), Status.kept, 'an opening that comes again changes nothing')
  const restored = new SessionRegistry()
  restore(restored, registry.capture().chunks)
  assert.is(restored.hash(), registry.hash())
  registry.expire(opened)
  assert.is(registry.open(opened), null)
  assert.equal([registry.size, registry.hash(), registry.kept.sessions], [0, empty, 0])
  registry.expire('chosen')
  assert.equal([registry.size, registry.open('chosen')], [1, null])
})

test('a corrupt snapshot is refused and changes nothing', () => {
  const registry = new SessionRegistry()
  execute(registry.open('a') as Session, 1, 0)
  const hash = registry.hash()
  const bytes = snapshotOf(registry)
  const twice = Buffer.concat([bytes, bytes.subarray(-14)])
  twice[8 + 4 + 2 + 1 + 8 + 8] = 2
  for (const corrupt of [bytes.subarray(0, -1), Buffer.concat([bytes, bytes]), twice]) {
    throws(() => restore(registry, [corrupt]), EpaxosError)
    assert.is(registry.hash(), hash)
  }
})

test('a client that acknowledges nothing is refused when its kept results have filled their bytes', () => {
  const session = new Session()
  const large = new Uint8Array(MAX_KEPT_BYTES / 4)
  for (let number = 1; number <= 4; number++) {
    assert.is(session.classify(number, 0), Status.applied)
    session.enter(number, large)
  }
  assert.is(session.classify(5, 0), Status.refused)
  assert.is(session.classify(4, 0), Status.kept)
  // A request frees space for itself through what it acknowledges.
  assert.is(session.classify(5, 2), Status.applied)
  session.trim(2)
  session.enter(5, large)
  assert.is(session.classify(6, 2), Status.applied)
})

test.run()

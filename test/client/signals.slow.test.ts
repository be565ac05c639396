import { getEventListeners } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, type CommandError, connect, type EmbeddedReplica } from '../../src/client/index.ts'
import { IN_PROCESS } from '../../src/store/base/in-process.ts'
import { putCommand } from '../../src/store/encoding/commands.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { rejects, throws } from '../support/throws.ts'
import { until } from '../support/until.ts'
import { reduced } from '../support/volumes.ts'

const test = suite('the AbortSignal of a call of the client')
let replicas: Replicas
let db: Client

test.before(async () => {
  replicas = await Replicas.open()
  db = await connect(replicas.url(1))
})
test.after(async () => {
  await db.close()
  await replicas.close()
})

const turn = () => new Promise(setImmediate)
const outcomeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'done',
    ({ code, outcome }: CommandError) => (code === 'aborted' ? outcome : code),
  )

/** A replica whose responses can be held back, and whose connections can be broken. */
class Unreliable implements EmbeddedReplica {
  #held: (() => void)[] | null = null
  break = () => {}

  async ready(): Promise<void> {}

  [IN_PROCESS](): ReturnType<EmbeddedReplica[typeof IN_PROCESS]> {
    const port = replicas.replica(0)[IN_PROCESS]()
    return {
      runtime: port.runtime,
      closing: port.closing,
      open: (client) => {
        this.break = () => client.closed()
        const message = (frame: Uint8Array) => this.#held?.push(() => client.message(frame)) ?? client.message(frame)
        return port.open({ ...client, message })
      },
    }
  }

  hold(): void {
    this.#held = []
  }

  release(): void {
    const held = this.#held ?? []
    this.#held = null
    for (const deliver of held) deliver()
  }
}

function everyCall(signal: AbortSignal, key: string): Promise<unknown>[] {
  const view = db.withSignal(signal)
  return [
    ...[view.put(key, 'v'), view.increment(key), view.delete(key), view.expire(key, 1000), view.get(key)],
    ...[view.compareAndSet(key, null, 'v'), view.transaction({ then: [{ put: key, value: 'v' }] }), view.keys()],
    ...[view.list(key).push('v'), view.hash(key).size(), view.rateLimit(key, { limit: 1, windowMs: 1000 })],
    ...[view.execute(putCommand(key, 'v')), view.lock(key), view.elect(key), view.ttl(key), view.entries()],
    ...[db.put(key, 'v', { signal }), db.get(key, { signal }), db.read(key, { signal }), db.keys({ signal })],
    ...[db.execute(putCommand(key, 'v'), { signal }), db.lock(key, { signal }), db.elect(key, { signal })],
    view.withSignal(new AbortController().signal).put(key, 'v', { signal: new AbortController().signal }),
  ]
}

test('every call that is aborted before it is sent is refused, with the reason as its cause', async () => {
  const reason = new Error('enough')
  const later = new AbortController()
  const calls = [...everyCall(AbortSignal.abort(reason), 'never'), ...everyCall(later.signal, 'never')]
  later.abort(reason)
  for (const error of await Promise.all(calls.map((call) => call.catch((error) => error)))) {
    const { name, code, outcome, cause } = error as CommandError
    assert.equal([name, code, outcome, cause === reason], ['CommandError', 'aborted', 'refused', true])
  }
  assert.is(await db.get('never', { consistency: 'log' }), null)
  await (await db.lock('never')).release()
})

test('a signal has one listener while calls are pending, and none afterwards', async () => {
  const { signal } = new AbortController()
  const view = db.withSignal(signal)
  const watches = Array.from({ length: 20 }, () => view.watch('none/'))
  const calls = Array.from({ length: 20 }, () => view.increment('listened'))
  assert.is(getEventListeners(signal, 'abort').length, 1)
  await Promise.all([...calls, rejects(view.list('listened').push('v'), 'wrong_type')])
  await (await view.lock('listened')).release()
  for (const watch of watches) watch.close()
  assert.equal(getEventListeners(signal, 'abort'), [])
})

test('an abort ends watches, but does not release a lock', async () => {
  const stop = new AbortController()
  const view = db.withSignal(stop.signal)
  const lock = await view.lock('kept')
  const leaders = view.leaders('vacant')
  assert.is((await leaders.next()).value, null)
  const watches = [view.watch('none/'), db.watch('none/', { signal: stop.signal }), leaders]
  const pending = watches.map((watch) => watch[Symbol.asyncIterator]().next())
  stop.abort()
  for (const { done } of await Promise.all([...pending, view.watch()[Symbol.asyncIterator]().next()])) assert.ok(done)
  assert.ok(lock.held)
  await lock.release()
  assert.is(await db.get('locks/kept/holder'), null)
})

test('what is no signal is rejected', async () => {
  const signal = new AbortController() as never
  throws(() => db.withSignal(signal), ['bad_command', /invalid signal/])
  throws(() => db.watch('', { signal }), 'bad_command')
  for (const call of [db.put('k', 'v', { signal }), db.get('k', { signal }), db.lock('k', { signal })]) {
    await rejects(call, ['bad_command', /invalid signal/])
  }
})

test('calls that were sent reject without a response: a write as unknown, a read and a lock as refused', async () => {
  const replica = new Unreliable()
  const client = await connect(replica)
  await client.put('sent', '0')
  const stop = new AbortController()
  const view = client.withSignal(stop.signal)
  replica.hold()
  const calls = [view.increment('sent'), view.get('sent'), view.lock('sent', { ttlMs: 600_000 })].map(outcomeOf)
  await until(async () => (await db.get('sent')) === '1', 'the write')
  stop.abort()
  assert.equal(await Promise.all(calls), ['unknown', 'refused', 'refused'])
  replica.break()
  replica.release()
  assert.is(await client.increment('sent'), 2)
  await db.lock('sent')
  await client.close()
})

test('an aborted write uses its number in a named session', async () => {
  const client = await connect(replicas.replica(0), { session: 'counted' })
  const stop = new AbortController()
  const aborted = outcomeOf(client.withSignal(stop.signal).increment('counted', 100))
  const second = client.increment('counted')
  stop.abort()
  assert.equal([await aborted, await second], ['refused', 1])
  await client.close()
  const again = await connect(replicas.replica(0), { session: 'counted', firstRequest: 2 })
  assert.equal([await again.increment('counted'), await db.get('counted')], [1, '1'])
  await again.close()
})

for (const session of [true, 'named', false]) {
  test(`with session ${session}, aborts amid broken connections leave the other writes in order`, async () => {
    const replica = new Unreliable()
    const client = await connect(replica, { session, requestTimeoutMs: 60_000 })
    const key = `order ${session}`
    const calls: Promise<string>[] = []
    // Each bit pattern selects what happens in one round, and which of its writes are aborted.
    for (let round = 0; round < reduced(64, 24); round++) {
      const stop = new AbortController()
      if (round & 1 && session !== false) replica.break()
      for (let at = 0; at < 5; at++) {
        const caller = ((round >> 3) + at) % 3 === 0 ? client.withSignal(stop.signal) : client
        calls.push(outcomeOf(caller.list(key).push(String(calls.length))))
      }
      for (let turns = (round >> 1) & 3; turns > 0; turns--) await turn()
      stop.abort()
      if (round % 3 === 0) await client.get('k', { consistency: 'log' })
    }
    const outcomes = await Promise.all(calls)
    await client.close()
    const applied = (await db.list(key).range()).map(Number)
    const mustBeApplied = (outcome: string, at: number) =>
      outcome === 'done' || (outcome === 'unknown' && applied.includes(at))
    assert.equal(
      applied,
      outcomes.flatMap((outcome, at) => (mustBeApplied(outcome, at) ? [at] : [])),
    )
    assert.equal([...new Set(outcomes)].sort(), ['done', 'refused', 'unknown'])
  })
}

test.run()

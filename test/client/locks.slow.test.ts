import { type ChildProcess, spawn } from 'node:child_process'
import { getEventListeners, once } from 'node:events'
import { createInterface } from 'node:readline'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import * as assert from 'uvu/assert'
import { type Client, connect, type Leader, type Lease } from '../../src/client/index.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { programLine } from '../support/program.ts'
import { sideBySide } from '../support/side-by-side.ts'
import { rejects, throws } from '../support/throws.ts'
import { HANG_MS, until } from '../support/until.ts'

const test = sideBySide('locks, leaders and limits', 4)

const HOLDER = await programLine(fileURLToPath(new URL('holder.ts', import.meta.url)))
const replicas = await Replicas.open()
const db = await connect(replicas.urls)
const others = await Promise.all([1, 2, 0].map((id) => connect(replicas.url(id))))

test.after(async () => {
  await Promise.all([db, ...others].map((client) => client.close()))
  await replicas.close()
})

interface Holder {
  readonly process: ChildProcess
  readonly token: number
  /** The next line that it prints. */
  output(): Promise<string>
}

async function startHolder(kind: 'lock' | 'elect', name: string, ttlMs: number): Promise<Holder> {
  const child = spawn(process.execPath, [...HOLDER, kind, name, String(ttlMs), ...replicas.urls], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  const output = async () => String((await lines.next()).value)
  const [word, token] = (await output()).split(' ')
  assert.is(word, 'has')
  return { process: child, token: Number(token), output }
}

/** Makes a call that has to wait for the lock, and resolves with it once it is queued. */
async function inLine<Result>(name: string, call: () => [Promise<Result>]): Promise<[Promise<Result>]> {
  const last = () => db.get(`locks/${name}/last`)
  const before = await last()
  const result = call()
  while ((await last()) === before) await pause(5)
  return result
}

test('a holder that was paused for too long knows that it has lost the lock as soon as it wakes up', async () => {
  const holder = await startHolder('lock', 'paused', 1500)
  holder.process.kill('SIGSTOP')
  const lock = await db.lock('paused')
  const takenMs = Date.now()
  assert.ok(lock.token > holder.token)
  holder.process.stdin?.write('wake up')
  await pause(50)
  holder.process.kill('SIGCONT')
  const [word, code, believedMs, more] = (await holder.output()).split(' ')
  assert.equal([word, code, more], ['lost', 'lost', undefined])
  assert.ok(Number(believedMs) < takenMs, `both believed that they had it, ${believedMs} ${takenMs}`)
  await once(holder.process, 'exit')
  assert.is(lock.held, true, 'what the first one gives back is not its own any more')
  await lock.release()
})

test('when the leader is killed, another one leads with a greater term, and observers learn of it', async () => {
  const seen: (Leader | null)[] = []
  const watching = (async () => {
    for await (const leader of (others[0] as Client).leaders('job')) if (seen.push(leader) && leader === null) break
  })()
  await watching
  assert.equal(seen, [null], 'there is no leader')
  const holder = await startHolder('elect', 'job', 4000)
  const later = (async () => {
    for await (const leader of db.leaders('job')) if (seen.push(leader) && leader?.value === 'the second') break
  })()
  await until(() => seen.length > 1, 'the leader')
  assert.equal(seen.slice(1), [{ term: holder.token, value: 'the first' }])
  const next = db.elect('job', { value: 'the second' })
  holder.process.kill('SIGKILL')
  const leadership = await next
  assert.ok(leadership.term > holder.token)
  await later
  assert.equal(seen.at(-1), { term: leadership.term, value: 'the second' })
  await leadership.resign()
  assert.is(leadership.held, false)
  const stop = new AbortController()
  for await (const _ of db.leaders('job', { signal: stop.signal })) break
  assert.equal(getEventListeners(stop.signal, 'abort'), [])
  for await (const _ of db.leaders('job', { signal: stop.signal })) stop.abort()
})

test('a lock has one holder at a time, in FIFO order, and tokens increase', async () => {
  const first = await db.lock('line')
  const order: number[] = []
  const tokens: number[] = [first.token]
  let [holders, done] = [0, 0]
  const wait = async (client: Client, id: number) => {
    const lock = await client.lock('line')
    assert.is(++holders, 1)
    order.push(id)
    tokens.push(lock.token)
    await pause(2)
    holders--
    // A client that returns queues behind the others.
    const again = id < 3 ? client.lock('line') : null
    await lock.release()
    await (await again)?.release()
    done++
  }
  const waiting: Promise<void>[] = []
  for (let id = 0; id < 6; id++) {
    waiting.push(...(await inLine('line', () => [wait(others[id % 3] as Client, id)])))
  }
  await first.release()
  await Promise.all(waiting)
  assert.is(done, 6)
  assert.equal(order, [0, 1, 2, 3, 4, 5])
  assert.equal(tokens, tokens.map((_, i) => (tokens[0] as number) + i).slice(0, tokens.length))
})

test('a new client does not acquire a free lock ahead of a waiter that has not woken up yet', async () => {
  await db.put('locks/handover/last', 'a waiter', { ttlMs: 60_000 })
  await rejects(db.lock('handover', { waitMs: 0 }), 'held')
  await db.delete('locks/handover/last')
  await (await db.lock('handover', { waitMs: 0 })).release()
})

test('a waiter gives up after waitMs, and those behind it keep their positions', async () => {
  const [a, b, c] = others as [Client, Client, Client]
  const lock = await db.lock('limited')
  await rejects(a.lock('limited', { waitMs: 0 }), 'held')
  const stop = new AbortController()
  const [second] = await inLine('limited', () => [a.lock('limited')])
  const [third] = await inLine('limited', () => [b.lock('limited', { signal: stop.signal })])
  const [fourth] = await inLine('limited', () => [c.lock('limited')])
  await rejects(a.lock('limited', { waitMs: 100 }), 'held')
  stop.abort(new Error('enough'))
  await rejects(third, ['aborted', /aborted/])
  await lock.release()
  const next = await second
  const isTaken = await Promise.race([fourth.then(() => true), pause(150, false)])
  assert.is(isTaken, false)
  await next.release()
  await (await fourth).release()
  await (await db.lock('limited'))[Symbol.asyncDispose]()
})

test('a waiter that cancels before it knows its predecessor leaves the queue unchanged', async () => {
  const [a, b] = others as [Client, Client]
  const lock = await db.lock('early')
  const [second] = await inLine('early', () => [a.lock('early')])
  const last = () => b.get('locks/early/last')
  const before = await last()
  const stop = new AbortController()
  const third = b.lock('early', { signal: stop.signal })
  stop.abort(new Error('enough'))
  await rejects(third, ['aborted', /aborted/])
  for (let now = await last(); now !== before; now = await last()) {
    assert.is.not(now, null, 'the queue is lost')
    await pause(5)
  }
  await rejects(b.lock('early', { waitMs: 1 }), 'held')
  await lock.release()
  await (await second).release()
})

test('a lock is renewed while it is held, and lost if its key is deleted', async () => {
  const lock: Lease = await db.lock('renewed', { ttlMs: 9000 })
  const leftMs = async () => (await db.ttl('locks/renewed/holder')) as number
  for (let [before, now] = [9000, await leftMs()]; now <= before; [before, now] = [now, await leftMs()]) await pause(20)
  assert.equal([lock.held, lock.signal.aborted], [true, false])
  await db.delete('locks/renewed/holder')
  await new Promise((resolve) => lock.signal.addEventListener('abort', resolve))
  assert.is(lock.signal.reason.code, 'lost')
  assert.is(lock.held, false)
  throws(() => lock.signal.throwIfAborted(), ['lost', /was revoked/])
  await lock.release()
})

test('a lock stays taken for its minimum hold time: from the start, after a renewal, and when released', async () => {
  const ttlOf = async () => (await db.ttl('locks/minimum/holder')) as number
  const lock = await db.lock('minimum', { ttlMs: 9000, minHoldMs: 600_000 })
  assert.ok((await ttlOf()) > 500_000)
  await pause(4000)
  assert.ok((await ttlOf()) > 500_000)
  await lock.release()
  const leftMs = await ttlOf()
  assert.ok(leftMs > 500_000 && leftMs <= 596_000, `${leftMs}`)
  await rejects(db.lock('minimum', { waitMs: 0 }), 'held')
  await rejects(db.lock('minimum', { minHoldMs: -1 }), 'bad_command')
})

test('a released lock is free when its minimum hold time is over, not when its TTL is', async () => {
  const options = { ttlMs: 600_000, minHoldMs: 1500 }
  const startedMs = performance.now()
  await (await db.lock('brief hold', options)).release()
  const second = await db.lock('brief hold', options)
  // The replicas may end a TTL 200 ms early.
  assert.ok(performance.now() - startedMs >= 1300)
  await pause(1600)
  await second.release()
  assert.is(await db.get('locks/brief hold/holder'), null)
})

test('closing a client releases its locks and cancels its waiters', async () => {
  const client = await connect(replicas.urls)
  // Neither the lock nor the waiter expires during the test.
  const options = { ttlMs: 10 * HANG_MS }
  const lock = await client.lock('closed', options)
  const [waiting] = await inLine('closed', () => [client.lock('closed', options)])
  waiting.catch(() => {})
  await client.close()
  assert.is(lock.held, false)
  assert.ok(lock.signal.aborted, 'the holder is notified')
  await rejects(waiting, 'closed')
  await (await db.lock('closed', { waitMs: HANG_MS })).release()
})

test('a rate limit is exact across all replicas, and reports when to retry', async () => {
  const limit = { limit: 20, windowMs: 60_000 }
  const uses = await Promise.all(
    Array.from({ length: 60 }, (_, i) => (others[i % 3] as Client).rateLimit('api', limit)),
  )
  assert.is(uses.filter(({ allowed }) => allowed).length, 20)
  assert.equal(
    uses
      .filter(({ allowed }) => allowed)
      .map(({ remaining }) => remaining)
      .sort((a, b) => a - b),
    Array.from({ length: 20 }, (_, i) => i),
  )
  const refused = await db.rateLimit('api', limit)
  assert.ok(refused.retryAfterMs > 10_000 && refused.retryAfterMs <= 60_000, `${refused.retryAfterMs}`)
  const brief = { limit: 1, windowMs: 700 }
  const startedMs = performance.now()
  const first = await db.rateLimit('brief', brief)
  assert.equal(first, { allowed: true, remaining: 0, retryAfterMs: 700 })
  // A key may outlive its TTL slightly.
  for (let use = first; ;) {
    await pause(use.retryAfterMs)
    use = await db.rateLimit('brief', brief)
    if (use.allowed) break
  }
  assert.ok(performance.now() - startedMs > 400)
})

test('wrong options are refused', async () => {
  await rejects(db.lock('x', { ttlMs: 999 }), 'bad_command')
  await rejects(db.lock('x', { waitMs: -1 }), 'bad_command')
  await rejects(db.lock('x'.repeat(9000)), 'too_large')
  await rejects(db.rateLimit('x', { limit: 0, windowMs: 1 }), 'bad_command')
  await rejects(db.rateLimit('x', { limit: 1, windowMs: 0.5 }), 'bad_command')
  await rejects(db.lock('x', { signal: AbortSignal.abort(new Error('enough')) }), ['aborted', /aborted/])
})

test('tokens grow also after all replicas were restarted', async () => {
  const durable = await Replicas.open({ durability: 'fsync' })
  const client = await connect(durable.urls)
  const before = await client.lock('restarted')
  await client.close()
  await Promise.all([0, 1, 2].map((id) => durable.stop(id)))
  await Promise.all([0, 1, 2].map((id) => durable.start(id)))
  await durable.ready()
  const again = await connect(durable.urls)
  const lock = await again.lock('restarted')
  assert.ok(lock.token > before.token)
  await again.close()
  await durable.close()
})

test.run()

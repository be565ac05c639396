import { AsyncLocalStorage } from 'node:async_hooks'
import { tracingChannel } from 'node:diagnostics_channel'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type CallTrace, connect, KeyValueStore } from '../../src/index.ts'
import { testCluster } from '../../src/testing/index.ts'
import { rejects } from '../support/throws.ts'

const test = suite('the tracing channel of the client')

test('it has each call once, in the context of its caller, and none of the requests that make up a call', async () => {
  await using cluster = await testCluster({ machine: () => new KeyValueStore(), replicas: 1 })
  await using db = await connect(cluster.replica(0))
  const [request, seen] = [new AsyncLocalStorage<string>(), [] as string[]]
  const callers = new Map<object, string | undefined>()
  const handlers = {
    start: (trace: object) => void callers.set(trace, request.getStore()),
    asyncEnd(trace: object) {
      const { method, key, error } = trace as CallTrace
      seen.push(`${callers.get(trace)} ${method} ${key} ${(error as { code: string } | undefined)?.code ?? 'ok'}`)
    },
  }
  const channel = tracingChannel('epaxos:call')
  channel.subscribe(handlers as never)
  using _ = { [Symbol.dispose]: () => channel.unsubscribe(handlers as never) }
  // These two share one request.
  await Promise.all(['one', 'two'].map((name) => request.run(name, () => db.put(name, ''))))
  await request.run('three', async () => {
    await db.withSignal(new AbortController().signal).get(Uint8Array.of(1))
    await using _lock = await db.lock('job', { ttlMs: 1000 })
    await cluster.advance(2000)
    await db.rateLimit('login', { limit: 1, windowMs: 1000 })
    await rejects(db.list('one').push('a'), 'wrong_type')
    await rejects(db.delete(''), 'bad_command')
  })
  const third = ['get undefined ok', 'lock job ok', 'rateLimit login ok', 'rpush one wrong_type', 'delete  bad_command']
  assert.equal(seen, ['one put one ok', 'two put two ok', ...third.map((call) => `three ${call}`)])
})

test.run()

import { setTimeout as sleep } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../src/consensus/node/base/logger.ts'
import { connect, jsonMachine, KeyValueStore, type StateMachine } from '../../src/index.ts'
import { Random } from '../../src/testing/base/random.ts'
import { testCluster } from '../../src/testing/index.ts'

const test = suite('testCluster')

const store = () => new KeyValueStore()

/** Resolves with the error of a call. */
const errorOf = (call: Promise<unknown>) =>
  call.then(
    () => assert.unreachable('the call has succeeded'),
    (error) => error,
  )

/** A command is one byte to append; 255 makes `apply` throw. The result is the whole list. */
function list(): StateMachine {
  let items: number[] = []
  return {
    footprint: (_bytes, _start, _end, keys) => keys.write('list'),
    apply(bytes, start, _end, result) {
      if (bytes[start] === 255) throw new Error('a bug in apply')
      items.push(bytes[start] as number)
      result.text(items.join())
    },
    snapshot: () => [Uint8Array.from(items)],
    restore(chunks) {
      items = [...Buffer.concat([...chunks])]
    },
  }
}

test('replicates typed commands, without a socket, a file or a real timer', async () => {
  const commands = {
    add: { keys: (key: string) => [key], run: ([n = 0]: [number?]) => ({ values: [n + 1], result: n }) },
  }
  const before = process.getActiveResourcesInfo()
  const cluster = await testCluster({ machine: () => new KeyValueStore({ commands }) })
  const results: number[] = []
  for (const replica of cluster.replicas) results.push(await replica.call('add', 'a'))
  results.push(await (await connect(cluster.replica(1))).call('add', 'a'))
  assert.equal(results, [0, 1, 2, 3])
  const added = process.getActiveResourcesInfo().filter((kind) => kind !== 'Immediate' && !before.includes(kind))
  assert.equal(added, [])
  // @ts-expect-error: there is no such command.
  assert.is((await errorOf(cluster.replica(0).call('remove', 'a'))).code, 'bad_command')
  await cluster.close()

  const shared = await testCluster({ machine: jsonMachine(commands), replicas: 1 })
  assert.is(await shared.replica(0).withSignal(new AbortController().signal).call('add', 'a'), 0)
  await shared.close()
})

test('a crash ends the calls and clients of a replica, and a restart catches up', async () => {
  const cluster = await testCluster({ machine: store })
  const [old, db] = [cluster.replica(0), await connect(cluster.replica(0))]
  await db.put('a', '1')
  const pending = [errorOf(old.put('b', '1')), errorOf(db.put('c', '1'))]
  await cluster.advance(0.1)
  const beforeMs = cluster.now
  await cluster.crash(0)
  await cluster.crash(0)
  assert.ok(cluster.now - beforeMs < 100, 'a crash does not wait for calls')
  for (const error of await Promise.all(pending)) assert.is(error.outcome, 'unknown')
  assert.is((await errorOf(old.put('a', '2'))).outcome, 'refused')
  assert.is((await errorOf(db.get('a'))).code, 'closed')
  await cluster.replica(1).put('a', '3')
  await cluster.restart(0)
  assert.is.not(cluster.replica(0), old)
  assert.is(cluster.replica(0).notReady, null)
  assert.is(await cluster.replica(0).get('a'), '3')
  await cluster.close()
})

test('a replay of the journal does not use the real file system, and so logs no warning', async () => {
  const warnings: string[] = []
  const warn = (_: object, message: string) => void warnings.push(message)
  const cluster = await testCluster({ machine: store, replicas: 1, logger: { ...SILENT, warn } })
  await cluster.replica(0).put('a', '1')
  await cluster.restart(0)
  assert.equal(warnings, [])
  await cluster.close()
})

test('only the majority of a partition serves calls', async () => {
  const cluster = await testCluster({ machine: store, replicas: 5 })
  await cluster.partition([0, 1])
  await cluster.replica(2).put('a', '1')
  await errorOf(cluster.replica(0).get('a'))
  await cluster.partition([0, 1, 2], [3])
  assert.is(await cluster.replica(0).get('a'), '1')
  await errorOf(cluster.replica(4).put('b', '1'))
  await cluster.heal()
  for (const replica of cluster.replicas) assert.is(await replica.get('a'), '1')
  await cluster.close()
})

test('time passes only while the test waits for the cluster', async () => {
  const cluster = await testCluster({ machine: store })
  const db = await connect(cluster.replica(0))
  await db.put('a', '1', { ttlMs: 5000 })
  const beforeMs = cluster.now
  await sleep(50)
  assert.is(cluster.now, beforeMs)
  await cluster.advance(4000)
  assert.is(await db.get('a'), '1')
  await cluster.advance(2000)
  assert.is(await db.get('a'), null)
  await cluster.close()
})

test('a lock passes on when its holder is cut off, and the holder notices', async () => {
  const cluster = await testCluster({ machine: store })
  const [first, second] = [await connect(cluster.replica(0)), await connect(cluster.replica(1))]
  const held = await first.lock('job', { ttlMs: 10_000 })
  await cluster.partition([0])
  const next = await second.lock('job')
  assert.ok(next.token > held.token && held.signal.aborted)
  await cluster.close()
})

test('a watch of a replica or a client can be awaited', async () => {
  const cluster = await testCluster({ machine: store })
  for (const source of [cluster.replica(1), await connect(cluster.replica(2))]) {
    await cluster.replica(0).put('a', '1', { ttlMs: 3000 })
    const beforeMs = cluster.now
    for await (const _ of source.watch('a')) if (cluster.now - beforeMs > 2000) break
    assert.is(await cluster.replica(0).get('a'), null)
  }
  await cluster.close()
})

/** Appends numbers among random faults. Returns what each call has seen, after checking it against the final list. */
async function faultyRun(seed: number): Promise<string[]> {
  const cluster = await testCluster({ machine: list, seed, checkpointIntervalBytes: 1024 })
  const random = new Random(7)
  const append = async (id: number, item: number) =>
    Buffer.from(await cluster.replica(id).propose(Uint8Array.of(item))).toString()
  const calls: Promise<string>[] = []
  for (let item = 0; item < 120; item++) {
    calls.push(append(random.below(3), item).catch(({ outcome }) => outcome))
    await cluster.advance(random.below(8))
    if (item % 8 < 7) continue
    const id = random.below(3)
    await random.pick([
      () => cluster.crash(id),
      () => cluster.restart(id),
      () => cluster.restart(id),
      () => cluster.partition([id]),
      () => cluster.heal(),
    ])()
  }
  await Promise.all([cluster.heal(), cluster.crash(1), cluster.crash(2), ...[0, 1, 2].map((id) => cluster.restart(id))])
  const seen = await Promise.all(calls)
  const last = await append(0, 200)
  for (const [item, result] of seen.entries()) {
    if (result === 'refused') assert.not(last.split(',').includes(`${item}`))
    else if (result !== 'unknown') assert.ok(last.startsWith(`${result},`), `seed ${seed} has lost ${item}`)
  }
  assert.ok(seen.includes('unknown') && seen.some((result) => result.includes(',')))
  await cluster.close()
  return [...seen, `${cluster.now}`]
}

test('faults lose no acknowledged write, and the seed decides the run', async () => {
  const alone = await faultyRun(1)
  const [again, other] = await Promise.all([faultyRun(1), faultyRun(2)])
  assert.equal(again, alone)
  assert.not.equal(other, alone)
})

test('a crash loses writes that were not synced', async () => {
  const found = new Set<string | null>()
  for (let seed = 1; seed <= 8; seed++) {
    const cluster = await testCluster({ machine: store, replicas: 1, seed })
    const put = errorOf(cluster.replica(0).put('a', '1'))
    await cluster.advance(0.1)
    await cluster.restart(0)
    assert.is((await put).outcome, 'unknown')
    found.add(await cluster.replica(0).get('a'))
    await cluster.close()
  }
  assert.equal([...found].sort(), ['1', null])
})

test('closes every machine that it has made', async () => {
  let [made, closed] = [0, 0]
  const machine = (): StateMachine => {
    if (++made === 5) throw new Error('no machine')
    return { ...list(), lifecycle: { endBatch() {}, close: () => void closed++ } }
  }
  const cluster = await testCluster({ machine })
  await cluster.restart(0)
  assert.is((await errorOf(cluster.restart(1))).message, 'no machine')
  await cluster.restart(1)
  await cluster.replica(2).close()
  await cluster.restart(2)
  await cluster.close()
  assert.equal([made, closed], [7, 6])
})

test('close reports the error that has stopped a replica, unless onFailure takes it', async () => {
  const failures: Error[] = []
  for (const options of [{}, { onFailure: (error: Error) => void failures.push(error) }]) {
    const cluster = await testCluster({ machine: list, replicas: 1, ...options })
    await errorOf(cluster.replica(0).propose(Uint8Array.of(255)))
    await cluster.close().catch((error) => failures.push(error))
  }
  assert.equal(
    failures.map(({ message }) => message.includes('a bug in apply')),
    [true, true],
  )
})

test('a member can be removed', async () => {
  const cluster = await testCluster({ machine: store, replicas: 4 })
  await cluster.replica(0).put('a', '1')
  await cluster.replica(0).change({ kind: 'remove', id: 3 })
  await cluster.advance(3000)
  await cluster.restart(1)
  assert.equal([await cluster.replica(1).get('a'), cluster.replica(1).members().members.length], ['1', 3])
  await cluster.close()
})

/** Virginia, Ireland, Tokyo and Sydney. */
const REGIONS = [
  [0, 70, 152, 200],
  [70, 0, 205, 260],
  [152, 205, 0, 110],
  [200, 260, 110, 0],
]

test('a write takes the round trips of its site, and a follower follows the nearest member', async () => {
  await using cluster = await testCluster({ machine: store, followers: 1, roundTripMs: REGIONS })
  assert.equal([cluster.replicas.length, cluster.followers], [3, [cluster.replica(3)]])
  assert.match(cluster.replica(3).status().following?.source ?? '', ':7103')
  await cluster.replica(3).put('opens the connection', 'v')
  for (const [id, expectedMs] of [70, 70, 152, 110 + 152].entries()) {
    const beforeMs = cluster.now
    await cluster.replica(id).put(`key ${id}`, 'v')
    const extraMs = cluster.now - beforeMs - expectedMs
    assert.ok(extraMs >= 0 && extraMs < 20, `a write at ${id} took ${extraMs} ms more than ${expectedMs}`)
  }
})

test('a follower misses no write of a partition, however short that is', async () => {
  for (const roundTripMs of [undefined, REGIONS]) {
    await using cluster = await testCluster({ machine: store, followers: 1, roundTripMs })
    for (const ms of [0, 50, 300, 6000]) {
      await cluster.partition([3])
      await cluster.replica(0).increment('count')
      await cluster.advance(ms)
      await cluster.heal()
      const count = await cluster.replica(0).increment('count')
      await cluster.advance(3000)
      assert.is(await cluster.replica(3).get('count', { consistency: 'stale' }), `${count}`)
    }
    assert.is(cluster.replica(3).status().following?.loads, 1)
  }
})

test('rejects invalid arguments', async () => {
  const one = list()
  const cluster = await testCluster({ machine: list })
  const cases: [() => Promise<unknown>, string][] = [
    [() => testCluster(undefined as never), 'testCluster'],
    [() => testCluster({} as never), 'invalid machine'],
    [() => testCluster({ machine: one as never }), 'a single machine'],
    [() => testCluster({ machine: () => one }), 'the same machine twice'],
    [() => testCluster({ machine: list, replicas: 0 }), 'invalid replicas'],
    [() => testCluster({ machine: list, seed: 0.5 }), 'invalid seed'],
    [() => testCluster({ machine: list, roundTripMs: 70 as never }), 'invalid roundTripMs: must have a row'],
    [() => testCluster({ machine: list, replicas: 1, followers: 1, roundTripMs: [[0]] }), 'each of the 2 replicas'],
    [() => testCluster({ machine: list, replicas: 2, roundTripMs: [[0, 1], [1]] }), 'a row and a column'],
    [() => testCluster({ machine: list, replicas: 1, roundTripMs: [[-1]] }), 'invalid roundTripMs[0][0]'],
    [() => testCluster({ machine: list, replicas: 1, roundTripMs: [['1' as never]] }), 'got string'],
    [() => testCluster({ machine: list, requestTimeoutMs: 0 }), 'invalid requestTimeoutMs'],
    [() => testCluster({ machine: list, onFailure: 1 as never }), 'invalid onFailure'],
    [() => testCluster({ machine: list, data: 'here' } as never), 'data'],
    [async () => cluster.replica(3), 'invalid id: must be an integer from 0 to 2, got 3'],
    [() => cluster.crash(cluster.replica(0) as never), 'got object'],
    [() => cluster.restart(-1), 'invalid id'],
    [() => cluster.partition(), 'invalid groups'],
    [() => cluster.partition(0 as never), 'invalid groups'],
    [() => cluster.partition([0], [0, 1]), 'each id once'],
    [() => cluster.partition([7]), 'invalid id'],
    [() => cluster.advance(Number.NaN), 'invalid ms'],
  ]
  for (const [call, text] of cases) {
    const { code, message } = await errorOf(call())
    assert.match(message, text)
    assert.is(code, 'configuration')
  }
  await cluster.close()
  await cluster.close()
  assert.is((await errorOf(cluster.restart(0))).code, 'closed')
})

test.run()

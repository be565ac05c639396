import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { TransientError } from '../../src/client/connection/retries.ts'
import { Feed } from '../../src/client/watches/feed.ts'
import { systemRuntime } from '../../src/consensus/base/runtime.ts'
import { type Client, connect, type FeedEntry, jsonMachine } from '../../src/index.ts'
import { dataCommand } from '../../src/store/encoding/data-command.ts'
import { testCluster } from '../../src/testing/index.ts'
import { STEP_COMMANDS, type Step } from '../store/transaction-steps.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { rejects, throws } from '../support/throws.ts'

const test = suite('feeds')

const machine = jsonMachine(STEP_COMMANDS)

const run = (db: Client<typeof machine>, ...steps: Step[]) => db.call('do', ['f'], ...steps)
const appends = (...events: unknown[]) => events.map((event): Step => ['append', 'f', event])
const numbers = (count: number, first = 1) => Array.from({ length: count }, (_, i) => first + i)

/** The next entries of a follower, which stays open. */
async function take(follower: AsyncGenerator<FeedEntry, void>, count: number): Promise<FeedEntry[]> {
  const entries: FeedEntry[] = []
  while (entries.length < count) entries.push((await follower.next()).value as FeedEntry)
  return entries
}

const eventsOf = (entries: readonly FeedEntry[]) => entries.map(({ event }) => event)
const next = (feed: Feed, after: string | null) => feed.follow({ after }).next()

test('a follower gets each event once, resumes at any replica, and outlasts a loss of the quorum', async () => {
  await using cluster = await testCluster({ machine })
  const db = await connect(cluster.replica(0), { requestTimeoutMs: 500 })
  const other = await connect(cluster.replica(1))
  const follower = db.feed('f').follow()
  const first = take(follower, 300)
  assert.equal(await run(other, ...appends(...numbers(600))), numbers(600))
  await other.put('fx', 'another key with the same prefix')
  const entries = await first
  // The rest of its page is buffered, and then its reads time out.
  await cluster.partition([0])
  const rest = take(follower, 301)
  await run(other, ...appends(601))
  await cluster.advance(10_000)
  await cluster.heal()
  entries.push(...(await rest))
  assert.equal([eventsOf(entries), entries.map(({ seq }) => seq)], [numbers(601), numbers(601)])
  for (const id of [0, 1, 2]) await cluster.restart(id)
  assert.is((await follower.next()).done, true)
  const feed = (await connect(cluster.replica(2))).feed('f')
  assert.equal(await take(feed.follow({ after: entries[598]?.position }), 2), entries.slice(599))
  assert.equal(await feed.last(2), [entries[600], entries[599]])
  assert.equal(await feed.last(5, { before: entries[2]?.position }), [entries[1], entries[0]])
  assert.equal(await feed.last(5, { before: entries[0]?.position }), [])
})

const REMOVALS: Readonly<Record<string, (db: Client<typeof machine>) => Promise<unknown>>> = {
  deleted: (db) => db.delete('f'),
  flushed: (db) => db.execute(dataCommand('flushall', [], [])),
  expired: (db) => run(db, ['redis', 'pexpireat', 'f', 1]),
}

for (const [how, remove] of Object.entries(REMOVALS)) {
  test(`a position of a feed that was ${how} is refused, however many equal events follow`, async () => {
    await using cluster = await testCluster({ machine, replicas: 1 })
    const db = await connect(cluster.replica(0))
    const feed = db.feed('f')
    await run(db, ...appends('e', 'e'))
    const follower = feed.follow()
    const { position } = (await take(follower, 2))[1] as FeedEntry
    await remove(db)
    await rejects(follower.next(), 'feed_replaced')
    for (let count = 0; count <= 3; count++) {
      await rejects(next(feed, position), 'feed_replaced')
      await rejects(feed.trim(position), 'feed_replaced')
      await run(db, ...appends('e'))
    }
    assert.is((await feed.last(9)).length, 4)
  })
}

test('a trim removes nothing of a feed that replaces its own between any two of its commands', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const db = await connect(cluster.replica(0))
  for (let at = 0, left = -1; left < 0; at++) {
    await run(db, ['delete', 'f'], ...appends(1, 2, 3))
    const through = (await db.feed('f').last(2))[1]?.position as string
    left = at
    const execute: typeof db.execute = async (...args) => {
      if (left-- === 0) await run(db, ['delete', 'f'], ...appends('a', 'b', 'c'))
      return db.execute(...args)
    }
    const trimmed = new Feed({ execute }, 'f', () => db.watch('f'), systemRuntime).trim(through)
    await trimmed.catch(({ code }) => assert.is(code, 'feed_replaced'))
    assert.equal(eventsOf(await db.feed('f').last(9)), left < 0 ? ['c', 'b', 'a'] : [3], `before command ${at}`)
  }
})

test('a trim covers many events, and large ones', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const db = await connect(cluster.replica(0))
  for (let left = 12; left > 0; left--) await run(db, ...appends('x'.repeat(1_000_000)))
  await run(db, ...appends(...numbers(600)))
  await db.feed('f').trim((await db.feed('f').last(2))[1]?.position as string)
  assert.equal(eventsOf(await db.feed('f').last(9)), [600])
})

test('a trim repeats a command of bounded size, and reads no event', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const db = await connect(cluster.replica(0))
  for (const [count, expectedCommands] of [
    [4096, 1],
    [4097, 2],
  ] as const) {
    await run(db, ['delete', 'f'])
    for (let left = count + 1; left > 0; left -= 1000) await run(db, ...appends(...numbers(Math.min(left, 1000))))
    const [last, through] = (await db.feed('f').last(2)) as [FeedEntry, FeedEntry]
    let commands = 0
    const execute: typeof db.execute = (...args) => {
      commands++
      return db.execute(...args)
    }
    await new Feed({ execute }, 'f', () => db.watch('f'), systemRuntime).trim(through.position)
    assert.equal([commands, await db.feed('f').last(9)], [expectedCommands, [last]])
  }
})

test('a trim works if the event at its position was deleted, and if the cluster lacks its command', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const db = await connect(cluster.replica(0))
  await run(db, ...appends(...numbers(5)))
  const [, second, , fourth] = (await take(db.feed('f').follow(), 5)) as FeedEntry[]
  await run(db, ['redis', 'xdel', 'f', second?.position])
  await db.feed('f').trim(second?.position as string)
  assert.equal(eventsOf(await db.feed('f').last(9)), [5, 4, 3])
  const renamed = (command: Uint8Array) =>
    Buffer.from(Buffer.from(command).toString('latin1').replace('xcut', 'xxxx'), 'latin1')
  const execute: typeof db.execute = (command, options) => db.execute(renamed(command), options)
  await new Feed({ execute }, 'f', () => db.watch('f'), systemRuntime).trim(fourth?.position as string)
  assert.equal(eventsOf(await db.feed('f').last(9)), [5])
})

test('a feed that is begun again within one call has other positions', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const db = await connect(cluster.replica(0))
  const life: Step[] = [...appends('e', 'e'), ['redis', 'xrevrange', 'f', '+', '-', 'COUNT', 1]]
  const results = await run(db, ...life, ['delete', 'f'], ...life)
  const [[position]] = results[2] as [[string]]
  await rejects(next(db.feed('f'), position), 'feed_replaced')
})

test('a feed that returns to an earlier state keeps the positions up to there, and only those', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const db = await connect(cluster.replica(0))
  const feed = db.feed('f')
  await db.call('do', ['f', 'saved'], ...appends(1), ['redis', 'copy', 'f', 'saved'], ...appends(2))
  const [kept, lost] = (await take(feed.follow(), 2)) as [FeedEntry, FeedEntry]
  await cluster.advance(1)
  await db.call('do', ['f', 'saved'], ['redis', 'rename', 'saved', 'f'], ...appends(2, 3))
  assert.equal(eventsOf(await take(feed.follow({ after: kept.position }), 2)), [2, 3])
  await rejects(next(feed, lost.position), 'feed_replaced')
  await feed.trim((await feed.last(2))[1]?.position as string)
  await rejects(next(feed, lost.position), 'feed_replaced')
})

test('a gap is an error at the start, in the middle and at the end, and the numbers continue', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const db = await connect(cluster.replica(0))
  const feed = db.feed('f')
  assert.equal([await feed.start(), await feed.end(), await feed.last(1)], ['0-0', '0-0', []])
  await run(db, ...appends(...numbers(5)))
  const [, second, third, fourth, fifth] = (await take(feed.follow(), 5)).map(({ position }) => position)
  await feed.trim(second as string)
  await rejects(next(feed, null), ['feed_trimmed', /event 1 /])
  assert.is(await feed.start(), second)
  await run(db, ['redis', 'xdel', 'f', fourth])
  const follower = feed.follow({ after: second })
  assert.equal(eventsOf(await take(follower, 1)), [3])
  await rejects(follower.next(), ['feed_trimmed', /event 4 /])
  await feed.trim(fifth as string)
  await feed.trim(third as string)
  await rejects(next(feed, fourth as string), ['feed_trimmed', /event 5 /])
  assert.equal([await feed.start(), await feed.end()], [fifth, fifth])
  const waiting = next(feed, fifth as string)
  assert.equal(await run(db, ...appends(6)), [6])
  assert.is((await waiting).value?.event, 6)
})

test('a follower repeats a refused read without a further event, and ends when its client closes', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const db = await connect(cluster.replica(0))
  await run(db, ...appends(1))
  for (const code of ['closed', 'timeout', 'busy'] as const) {
    const feed = db.feed('f')
    feed.end = () => {
      Reflect.deleteProperty(feed, 'end')
      return Promise.reject(new TransientError(code, 'refused', 'the replica has refused the read'))
    }
    assert.is((await next(feed, null)).value?.event, 1)
  }
  const feed = db.feed('f')
  feed.end = () => db.close().then(() => db.feed('f').end())
  assert.is((await next(feed, null)).done, true)
})

test('bad input, other types and failed calls', async () => {
  await using cluster = await testCluster({ machine, replicas: 1 })
  const db = await connect(cluster.replica(0))
  for (const after of [7, '7', '', {}]) throws(() => db.feed('f').follow({ after: after as never }), 'bad_command')
  throws(() => db.feed('f').follow({ from: '0-0' } as never), 'bad_command')
  await rejects(db.feed('f').last(0), 'bad_command')
  const others: Step[] = [
    ['put', 'f', 1],
    ['redis', 'rpush', 'f', 1],
    ['redis', 'xadd', 'f', '*', 'json', 1],
  ]
  for (const other of others) {
    await run(db, other)
    await rejects(run(db, ...appends(1)), 'wrong_type')
    await rejects(next(db.feed('f'), null), 'wrong_type')
    await db.delete('f')
  }
  await run(db, ...appends(1))
  await rejects(run(db, ...appends('lost'), ['get', 'undeclared']), /not declared/)
  await run(db, ...appends(2))
  assert.equal(eventsOf(await take(db.feed('f').follow({ after: 0 }), 2)), [1, 2])
})

test('a remote follower reads large events in smaller pages, fails over, and ends with its signal', async () => {
  const replicas = await Replicas.open({ machine: () => machine.create(), commandLimits: { maxReplyBytes: 2 << 20 } })
  const db = await connect<typeof machine>(replicas.urls)
  try {
    const large = numbers(8).map((n) => `${n}`.repeat(500_000))
    for (const event of large) await run(db, ...appends(event))
    await rejects(db.feed('f').last(8), 'too_large')
    const stop = new AbortController()
    const follower = db.withSignal(stop.signal).feed('f').follow()
    assert.ok(eventsOf(await take(follower, 8)).every((event, at) => event === large[at]))
    const waiting = follower.next()
    await replicas.replica(0).close()
    await run(db, ...appends(9))
    assert.is((await waiting).value?.seq, 9)
    const last = follower.next()
    stop.abort()
    assert.is((await last).done, true)
  } finally {
    await db.close()
    await replicas.close()
  }
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MAX_LOCAL_AGE_MS } from '../../../../src/consensus/node/base/requests.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import type { Reply } from '../../../verify/simulator/applications/redis-client.ts'
import { assertAtMost, brief, ONE_ROUND_TRIP, send, times } from './pipelines.ts'

const test = suite('READONLY on the Redis port, in virtual time')

const parse = (text: string) => text.split('; ').map((command) => command.split(' '))

interface Fixture extends Sites {
  /** The farthest site. */
  readonly site: Site
  readonly connection: ReturnType<Site['redis']>
  /** Sends a pipeline, and resolves with its last reply, and the number of round trips that it took. */
  ask(text: string): Promise<[Reply, number]>
}

/** Defines a test with a connection that has sent `READONLY`, and has set `k` to `old`. */
function withReadOnly(name: string, body: (fixture: Fixture) => Promise<void>): void {
  test(name, () =>
    withSites(async (cluster) => {
      const site = cluster.sites[2]
      const connection = site.redis()
      assert.equal(await connection.pipeline(parse('READONLY; SET k old')), ['OK', 'OK'])
      await cluster.sleep(4000)
      const ask: Fixture['ask'] = async (text) => {
        const { result, roundTrips } = await site.cost(() => connection.pipeline(parse(text)))
        return [brief(result.at(-1) as Reply), Math.round(roundTrips)]
      }
      await body({ ...cluster, site, connection, ask })
    }),
  )
}

withReadOnly('plain reads take no round trip, even directly after a write', async ({ ask }) => {
  await ask('HSET h f v; XADD s 1-1 f v')
  assert.equal(await ask('GET k'), ['old', 0])
  assert.equal(await ask('MGET k none'), [['old', null], 0])
  assert.equal(await ask('XREAD STREAMS s 0; TTL k; PING; HGET h f'), ['v', 0])
  assert.equal(await ask('SELECT 1; GET k'), [null, 0])
})

withReadOnly('transactions, scripts, blocking commands and scans still ask a quorum', async ({ ask }) => {
  await ask('XADD s 1-1 f v')
  const texts = ['MULTI; GET k; EXEC', 'EVAL_RO return(1) 1 k', 'XREAD BLOCK 1 STREAMS s 0', 'DBSIZE', 'WATCH s']
  for (const text of [...texts, 'GET k']) assert.is((await ask(text))[1], 1, text)
  assert.equal(await ask('UNWATCH; GET k'), ['old', 0])
})

withReadOnly('READWRITE and RESET end the mode, which CLIENT INFO shows', async ({ ask }) => {
  for (const command of ['READWRITE', 'RESET']) {
    assert.match(String(await ask('READONLY; CLIENT INFO')), ' flags=r ')
    assert.equal(await ask(`GET k; ${command}; GET k`), ['old', 1])
    assert.match(String(await ask('CLIENT INFO')), ' flags=N ')
  }
  assert.equal(await ask('MULTI; READONLY; EXEC'), ['EXECABORT', 0])
  assert.equal(await ask('GET k'), ['old', 1])
})

for (const gapMs of [0, 5]) {
  withReadOnly(`reads see exactly the earlier writes of their connection, ${gapMs} ms apart`, async (fixture) => {
    const parts = times(20, (at) => [[at % 2 === 0 ? 'GET' : 'INCR', 'n']])
    const { result, roundTrips } = await fixture.site.cost(() => send(fixture, fixture.connection, parts, gapMs))
    assert.equal(
      result.map(Number),
      times(20, (at) => Math.ceil(at / 2)),
    )
    assertAtMost(roundTrips, ONE_ROUND_TRIP + (parts.length * gapMs) / fixture.site.floorMs, 'round trips')
  })
}

withReadOnly('a read behind a write waits only for its reply', async ({ ask, sleep }) => {
  const first = ask('SET k first')
  await sleep(140)
  const many = times(300, () => 'GET k').join('; ')
  const [, ...replies] = await Promise.all([first, ask('GET k'), ask(many)])
  for (const reply of replies) assert.equal(reply, ['first', 0])
})

withReadOnly('a write does not wait for earlier reads, nor for a PING among them', async ({ ask }) => {
  const replies = await Promise.all(['INCR n', 'GET n', 'PING', 'INCR n'].map(ask))
  assert.equal(replies.at(-1), [2, 1])
})

withReadOnly('a burst of reads after a lull waits for no quantum', async ({ site, ask }) => {
  const startMs = site.process.now()
  for (let count = 0; count < 200; count++) await ask('GET k')
  assert.is(site.process.now(), startMs)
})

withReadOnly('a key is invisible as soon as its TTL has run out', async ({ ask, sleep }) => {
  await ask('SET e v PX 500')
  assert.equal(await ask('GET e'), ['v', 0])
  await sleep(360)
  assert.equal((await ask('MGET k e'))[0], ['old', null])
})

withReadOnly('a replica that has just been cut off shows no key that has expired since', async (fixture) => {
  const { sites, network, ask, sleep } = fixture
  await ask('SET later v PX 60000; SET e v PX 500')
  for (const id of [0, 1]) network.cut(id, 2, 'silent')
  await sleep(380)
  const elsewhere = sites[0].redis().call('GET', 'e')
  assert.equal(await ask('GET later'), ['v', 0])
  const read = ask('GET e').catch(() => ['disconnected'])
  assert.is(await elsewhere, null)
  assert.is.not((await read)[0], 'v')
})

withReadOnly('a replica without the agreed time asks a quorum for keys that may be due', async ({ site, ask }) => {
  await ask('SET e v PX 60000; HSET h f v; HPEXPIRE h 60000 FIELDS 1 f')
  site.runner.member.time.now = () => null
  // This is the state after the first seconds without the time, in which no request is held or refused any more.
  site.runner.member.timeHold.mustHold = () => false
  assert.equal(await ask('GET k'), ['old', 0])
  for (const text of ['GET e', 'HGET h f']) assert.equal(await ask(text), ['v', 0])
  site.runner.member.time.latest = () => site.process.wall() + 61_000
  for (const text of ['GET e', 'HGET h f']) assert.equal(await ask(text), ['v', 1])
})

for (const mode of ['READONLY', 'READWRITE']) {
  withReadOnly(`after ${mode}, a read that is carried into the next epoch sees no expired key`, async (fixture) => {
    const { sites, site, ask, sleep } = fixture
    // Only reads expire keys.
    for (const { machine } of sites) Object.assign(machine.timestamps.expiries as object, { due: () => [] })
    await ask(`${mode}; SET e v PX 1`)
    const { member } = site.runner
    member.proposals.turn = () => {}
    const read = ask('GET e')
    await sleep(1)
    await sites[0].runner.change({ kind: 'writes', isReadOnly: true }, false)
    assert.is((await read)[0], null)
    assert.ok(site.runner.member !== member)
  })
}

withReadOnly(
  'a replica without the agreed time expires no key by its time from before a jump',
  async ({ site, ask }) => {
    const { time, expiries } = site.runner.member
    await ask('READWRITE; SET lock v PX 60000')
    expiries.lastKnown = { passedMs: time.passed() + 3_600_000, atMs: Number.POSITIVE_INFINITY }
    time.passed = () => Number.NEGATIVE_INFINITY
    assert.is((await ask('GET lock'))[0], 'v')
  },
)

withReadOnly('reads whose replies exceed one response are all served', async ({ connection }) => {
  await connection.call('SETRANGE', 'k', 999_999, 'x')
  const replies = await connection.pipeline([...times(40, () => ['GET', 'k']), ['DEL', 'k']])
  assert.equal(
    replies.map((reply) => String(reply).length),
    [...times(40, () => 1_000_000), 1],
  )
})

for (const mode of ['READONLY', 'READWRITE']) {
  withReadOnly(`after ${mode}, large reads of separate callers between two writes are all served`, async (fixture) => {
    await fixture.ask(`${mode}; HSET h f ${'x'.repeat(1_000_000)}`)
    for (let count = 0; count < 8; count++) await fixture.ask('HGET h f')
    const parts = ['INCR n', ...times(40, () => 'HGET h f'), 'INCR n'].map(parse)
    const replies = await send(fixture, fixture.connection, parts, 1)
    assert.equal(
      replies.map((reply) => String(reply).length),
      [1, ...times(40, () => 1_000_000), 1],
    )
  })
}

withReadOnly('a ready replica that cannot confirm the age of its state asks a quorum', async (fixture) => {
  const { sites, site, ask, sleep } = fixture
  site.runner.member.freshness.turn = () => {}
  await sleep(MAX_LOCAL_AGE_MS)
  await sites[1].redis().call('SET', 'k', 'new')
  assert.equal(await ask('GET k'), ['new', 1])
})

withReadOnly('a replica that is cut off refuses reads, and catches up before it serves them', async (fixture) => {
  const { sites, site, network, ask, sleep } = fixture
  for (const id of [0, 1]) {
    network.cut(id, 2, 'silent')
    network.cut(2, id, 'silent')
  }
  await sites[0].redis().call('SET', 'k', 'new')
  assert.equal(await ask('GET k'), ['old', 0])
  const read = async () => brief((await site.redis().pipeline(parse('READONLY; GET k')))[1] as Reply)
  while (site.runner.notReady === null) await sleep(10)
  assert.is(await read(), 'LOADING')
  await sleep(3000)
  network.healAll()
  while (site.runner.notReady !== null) await sleep(1)
  assert.is(await read(), 'new')
})

test.run()

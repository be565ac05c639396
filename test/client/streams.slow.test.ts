import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Client, CommandError } from '../../src/client/index.ts'
import { GroupReader } from '../../src/consensus/execution/group-reader.ts'
import { encodeExpire } from '../../src/consensus/execution/groups.ts'
import type { Respond } from '../../src/consensus/node/base/requests.ts'
import { dataCommand } from '../../src/store/encoding/data-command.ts'
import { freshSeed, Random } from '../support/random.ts'
import { type Site, type Sites, withSites } from '../support/sites/sites.ts'

const test = suite('the stream of a library client across regions')

const LOG = { consistency: 'log' } as const
const INVALID = Uint8Array.of(255)

/** With this memory limit, a bitmap of 1 MB halts its group. */
const SMALL_LIMIT = 128 << 20

const upTo = (count: number) => Array.from({ length: count }, (_, i) => i + 1)

/** Creates a large value by a small command. `SETBIT` would store only one page of it. */
const bitmap = (client: Client, key: string, bytes: number) =>
  client.execute(dataCommand('setrange', [key], [`${bytes}`, '1']))

const failure = ({ outcome, code }: CommandError) => `${outcome} ${code}`

/** Connects a client, and opens its session. */
async function clientAt(site: Site, session: string | true = true): Promise<Client> {
  const client = await site.library({ session, requestTimeoutMs: 10_000 })
  await client.put('first', 'v')
  return client
}

/** Starts the calls at this interval, so that each is a group. Resolves with their results or failures. */
async function paced(sleep: Sites['sleep'], ms: number, calls: (() => Promise<unknown>)[]): Promise<unknown[]> {
  const results: Promise<unknown>[] = []
  for (const call of calls) {
    results.push(call().catch(failure))
    await sleep(ms)
  }
  return Promise.all(results)
}

/** Passes each group that reaches a site to `handle`, which may submit it. */
function intercept(site: Site, handle: (group: Uint8Array, respond: Respond, submit: (to: Respond) => void) => void) {
  const { requests } = site.runner
  const route = requests.route.bind(requests)
  requests.route = (group, mode, respond, ...rest) => handle(group, respond, (to) => route(group, mode, to, ...rest))
}

for (const [bytes, memoryLimitBytes, maxRoundTrips] of [
  [25_000, SMALL_LIMIT, 1.3],
  [1e6, 1 << 30, 1.3],
  [1e6, SMALL_LIMIT, 8],
] as const) {
  test(`85 writes a second all succeed if every tenth creates a bitmap of ${bytes} of ${memoryLimitBytes} bytes`, () =>
    withSites(
      async ({ sites: [, , site], sleep }) => {
        const client = await clientAt(site)
        let slowest = 0
        const write = (i: number): Promise<unknown> =>
          i % 10 === 0 ? bitmap(client, `b${i}`, bytes) : client.put(`k${i}`, 'v')
        const calls = upTo(100).map((i) => async () => {
          const { roundTrips } = await site.cost(() => write(i))
          slowest = Math.max(slowest, roundTrips)
        })
        assert.equal((await paced(sleep, 1000 / 85, calls)).filter(Boolean), [])
        assert.ok(slowest <= maxRoundTrips, `${slowest} round trips`)
        assert.ok(site.machine.liveBytes > 10 * bytes)
      },
      { memoryLimitBytes },
    ))
}

test('log reads behind a halted write see no later write of their client, although they fill a response', () =>
  withSites(
    async ({ sites: [site], sleep }) => {
      const client = await clientAt(site)
      const created = bitmap(client, 'b', 1e6)
      const lengths = upTo(12).map(async () => (await client.getBytes('b', LOG))?.length)
      await sleep(10)
      await Promise.all([created, client.put('b', 'later')])
      assert.equal(await Promise.all(lengths), new Array(12).fill(1e6 + 1))
      assert.is(site.runner.metrics.resends.growth, 1)
    },
    { memoryLimitBytes: SMALL_LIMIT },
  ))

test('log reads work between refused writes in a read-only epoch, with or without an open session', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const clients = [await clientAt(site), await clientAt(site, 'named'), await site.library()]
    await site.runner.change({ kind: 'writes', isReadOnly: true }, false)
    await sleep(1000)
    for (const client of clients) {
      const calls = upTo(6).map((i) => (i % 2 ? client.put('first', 'w') : client.get('first', LOG)).catch(failure))
      assert.equal(
        await Promise.all(calls),
        upTo(6).map((i) => (i % 2 ? 'refused read_only' : 'v')),
      )
    }
  }))

for (const isLost of [false, true]) {
  test(`only what never ran moves to a new session, in call order${isLost ? ': a response is lost' : ''}`, () =>
    withSites(async ({ sites: [site], sleep }) => {
      const client = await clientAt(site)
      let groups = 0
      intercept(site, (group, respond, submit) => {
        if (++groups > 1) return submit(respond)
        submit(isLost ? () => respond({ outcome: 'unknown', code: 'timeout', message: '' }) : respond)
        const reader = new GroupReader()
        reader.reopen(group, 0)
        site.runner.requests.submit(encodeExpire(group.slice(reader.sessionStart, reader.sessionEnd)), () => {})
      })
      const results = await paced(
        sleep,
        10,
        upTo(30).map(() => () => client.increment('n')),
      )
      assert.equal(results, [isLost ? 'unknown session_expired' : 1, ...upTo(30).slice(1)])
    }))
}

// A named session cannot reuse the number of a refused command, so the next one waits until it can abandon it.
for (const [session, maxRoundTrips] of [
  [true, 1.3],
  ['named', 52],
] as const) {
  test(`the valid commands among 50 invalid ones run in order, with few requests: session ${session}`, () =>
    withSites(async ({ sites: [site] }) => {
      const client = await clientAt(site, session)
      let groups = 0
      intercept(site, (_, respond, submit) => {
        groups++
        submit(respond)
      })
      const { result, roundTrips } = await site.cost(() =>
        Promise.all(upTo(50).flatMap(() => [client.increment('n'), client.execute(INVALID).catch(failure)])),
      )
      assert.equal(
        result,
        upTo(50).flatMap((i) => [i, 'refused bad_command']),
      )
      assert.ok(roundTrips <= maxRoundTrips && groups <= 400, `${roundTrips} round trips, ${groups} requests`)
    }))
}

test('a steady load keeps up if every third command is invalid', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const client = await clientAt(site)
    const call = () =>
      Promise.all([client.increment('n'), client.execute(INVALID).catch(failure), client.put('k', 'v')])
    const { result, roundTrips } = await site.cost(() =>
      paced(
        sleep,
        site.floorMs / 10,
        upTo(50).map(() => call),
      ),
    )
    assert.equal(
      result,
      upTo(50).map((i) => [i, 'refused bad_command', undefined]),
    )
    assert.ok(roundTrips <= 7, `${roundTrips} round trips`)
  }))

for (const code of ['busy', 'not_ready', 'clock'] as const) {
  test(`writes run once and in order among invalid commands, lost responses, and refusals with ${code}`, () =>
    withSites(async ({ sites: [site], sleep }) => {
      const seed = freshSeed()
      const random = new Random(seed)
      const clients = [await clientAt(site), await clientAt(site, 'named')]
      let faults = 0
      intercept(site, (_, respond, submit) => {
        if (random.chance(0.8) || ++faults > 6) submit(respond)
        else if (faults % 3 > 0) respond({ outcome: 'refused', code, message: '' })
        else submit(() => respond({ outcome: 'unknown', code: 'timeout', message: '' }))
      })
      for (const [i, client] of clients.entries()) {
        faults = 0
        const call = () => {
          if (random.chance(0.2)) void client.execute(INVALID).catch(failure)
          return client.increment(`n${i}`)
        }
        assert.equal(
          await paced(
            sleep,
            2,
            upTo(30).map(() => call),
          ),
          upTo(30),
          `seed ${seed}`,
        )
      }
    }))
}

test('a write that waits for the agreed time holds back the later writes of its own client only', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const [client, other] = [await clientAt(site), await clientAt(site)]
    const { time } = site.runner.member
    const unknown = { now: () => null, knownUntilMs: 0, isBeingMeasured: true }
    const known = { now: time.now, knownUntilMs: 0, isBeingMeasured: false }
    let state: typeof known = unknown
    for (const name of Object.keys(known) as (keyof typeof known)[])
      Object.defineProperty(time, name, { get: () => state[name], set: () => {} })
    const own = paced(sleep, 1, [() => client.put('k', '1', { ttlMs: 60_000 }), () => client.increment('k')])
    await sleep(10)
    const { roundTrips } = await site.cost(() => other.put('other', 'v'))
    assert.ok(roundTrips < 1.3, `${roundTrips} round trips`)
    assert.is(await other.get('k'), null)
    state = known
    assert.equal(await own, [undefined, 2])
  }))

test.run()

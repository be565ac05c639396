/** What happens to the writes in flight when a replica gives up its clients, or a client its replica. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CLOSED, type SiteConnection } from '../../../support/sites/site-connection.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import { LaboriousStore, working } from '../../../support/store/laborious-store.ts'
import { Failure, type RedisCommand, type Reply } from '../../../verify/simulator/applications/redis-client.ts'

const test = suite('giving up, in virtual time')

const TIMEOUT_MS = 2000
const range = (count: number) => Array.from({ length: count }, (_, at) => at)

/** A script that takes ten times this long. */
const script = (workMs: number, name = 'eval'): RedisCommand => [name, 'return 1', '0', working(workMs)]

function withCluster(apartMs: number, body: (all: Sites) => Promise<void>, slowdowns = [10, 10, 10]): Promise<void> {
  return withSites(body, {
    roundTripMs: range(3).map((from) => range(3).map((to) => (from === to ? 0 : apartMs))),
    requestTimeoutMs: TIMEOUT_MS,
    storeOf: (id, process) => new LaboriousStore(slowdowns[id], (ms) => process.blocks(ms)),
  })
}

async function pause({ sites: [{ process }], sleep }: Sites, ms: number): Promise<void> {
  process.pause()
  await sleep(ms)
  process.resume()
}

async function recovered({ sites, sleep }: Sites): Promise<void> {
  do await sleep(1000)
  while (sites.some(({ runner, process }) => process.paused || runner.notReady !== null))
}

/** Repeats requests on several connections until those close. Resolves with the replies, without errors. */
async function untilClosed({ sites: [site], sleep }: Sites, request: (id: number) => RedisCommand[]) {
  const run = async (id: number, connection: SiteConnection) => {
    const replies: Reply[] = []
    await sleep(id * 3.7)
    while (connection.isOpen) replies.push(...(await connection.pipeline(request(id))))
    return replies.filter((reply) => !(reply instanceof Failure))
  }
  // Two callers share each connection.
  const connections = range(5).map(() => site.redis())
  return (await Promise.all(range(10).map((id) => run(id, connections[id % 5] as SiteConnection)))).flat()
}

/** Each causes an outage of the first site, and calls `start` so that requests are in flight then. */
const OUTAGES: Readonly<Record<string, (all: Sites, start: () => Promise<void>) => Promise<unknown>>> = {
  'a pause': (all, start) => start().then(() => pause(all, 3000)),
  'a long script of another client': ({ sites }, start) => start().then(() => sites[0].redis().call(...script(300))),
  'a long read of another client': ({ sites }, start) =>
    start().then(() => sites[0].redis().call(...script(300, 'eval_ro'))),
  lag: async ({ sites: [site, other], sleep }, start) => {
    // The first site needs 3.3 s for these, and the others a tenth of that.
    for (let left = 110; left > 0; left--) await sleep(4).then(() => void other.redis().call(...script(3)))
    await sleep(1000).then(start)
    while (site.runner.notReady === null) await sleep(20)
    assert.is(site.runner.notReady?.kind, 'lagging')
  },
}

for (const apartMs of [1, 30]) {
  const where = `with members ${apartMs} ms apart`

  for (const [cause, outage] of Object.entries(OUTAGES)) {
    test(`after ${cause}, exactly the applied writes have their replies, ${where}`, () =>
      withCluster(
        apartMs,
        async (all) => {
          await all.sites[1].redis().call('rpush', 'jobs', ...range(1000).map((job) => `job${job}`))
          const requests: RedisCommand[][] = [
            [['incr', 'count']],
            [['lpop', 'jobs']],
            [['blpop', 'jobs', 0]],
            [
              ['lpop', 'jobs'],
              ['incr', 'count'],
            ],
            [['eval', "return redis.call('lpop', KEYS[1])", 1, 'jobs']],
          ]
          let replies = Promise.resolve<Reply[]>([])
          await outage(all, () => {
            replies = untilClosed(all, (id) => requests[id % 5] as RedisCommand[])
            return all.sleep(100)
          })
          const received = (await replies).flat().filter((reply) => reply !== 'jobs')
          await recovered(all)
          const other = all.sites[1].redis()
          const counts = received.filter((reply) => typeof reply === 'number').length
          assert.is(await other.call('get', 'count'), `${counts}`)
          // No job was put back: those that are left are the last ones.
          const jobs = received.length - counts
          assert.equal(await other.call('lrange', 'jobs', 0, 0), [`job${jobs}`])
          assert.is(await other.call('llen', 'jobs'), 1000 - jobs)
        },
        cause === 'lag' ? [10, 1, 1] : undefined,
      ))
  }

  for (const pauseMs of [2000, 3000]) {
    for (const how of ['end', 'reset'] as const) {
      test(`a pop is put back if its client leaves by ${how} in a pause of ${pauseMs} ms, ${where}`, () =>
        withCluster(apartMs, async (all) => {
          const [site, other] = all.sites
          await other.redis().call('rpush', 'jobs', 'a', 'b')
          await all.sleep(200)
          const worker = site.redis()
          const reply = worker.call('lpop', 'jobs')
          await all.sleep(0.75 * apartMs)
          const paused = pause(all, pauseMs)
          await all.sleep(pauseMs - 100)
          assert.equal(await other.redis().call('lrange', 'jobs', 0, -1), ['b'])
          site.process.run(() => worker[how]())
          await paused
          await recovered(all)
          assert.equal([await reply, await other.redis().call('lrange', 'jobs', 0, -1)], [CLOSED, ['a', 'b']])
        }))
    }
  }

  for (const [cause, stall] of Object.entries<(all: Sites) => Promise<unknown>>({
    'a pause of 2 s': (all) => pause(all, 2000),
    'a pause of 1.2 s': (all) => pause(all, 1200),
    'a read of 2 s': async ({ sites: [site], sleep }) => {
      void site.redis().call(...script(200, 'eval_ro'))
      while (!site.process.paused) await sleep(0.05)
    },
  })) {
    test(`no write returns whose client has left during ${cause}, and all others succeed, ${where}`, () =>
      withCluster(apartMs, async (all) => {
        const { sites, sleep } = all
        const [site, other] = sites
        const [patient, ...leavers] = range(5).map(() => site.redis()) as [SiteConnection, ...SiteConnection[]]
        void stall(all)
        while (!site.process.paused) await sleep(0.05)
        const awaited = patient.call('incr', 'patient')
        for (const [key, leaver] of leavers.entries()) {
          // The second write of a pipeline waits in the port.
          for (let i = 0; i <= key >> 1; i++) void leaver.call('set', key, 'old')
        }
        await sleep(500)
        for (const [key, leaver] of leavers.entries()) site.process.run(() => leaver[key % 2 ? 'end' : 'reset']())
        assert.is(await other.redis().call('mset', ...range(4).flatMap((key) => [key, 'new'])), 'OK')
        assert.is(await awaited, 1)
        await recovered(all)
        assert.equal(await patient.call('mget', ...range(4)), Array(4).fill('new'))
        assert.is(await halfClosing(patient, ['incr', 'patient']), 2)
      }))
  }

  test(`a write whose PreAccept has reached no peer before the pause does not return, ${where}`, () =>
    withCluster(apartMs, async (all) => {
      const [site, other] = all.sites
      const [leaver, patient] = [site.redis(), site.redis()]
      for (const peer of [1, 2]) all.network.cut(0, peer, 'closed')
      void leaver.call('set', 'k', 'old')
      const awaited = patient.call('incr', 'patient')
      await all.sleep(0.5)
      assert.is(site.runner.member.proposals.proposer.running, 1)
      const paused = pause(all, 1500)
      leaver.end()
      assert.is(await other.redis().call('set', 'k', 'new'), 'OK')
      all.network.healAll()
      await paused
      await recovered(all)
      assert.equal([await awaited, await other.redis().call('get', 'k')], [1, 'new'])
    }))
}

/** Sends a command and ends the input at once, as `nc` does. */
function halfClosing(connection: SiteConnection, command: RedisCommand): Promise<Reply> {
  const reply = connection.call(...command)
  connection.end()
  return reply
}

test('a client that half-closes is served in a pause below 1 s, and gets a refusal in a longer one', () =>
  withCluster(1, async (all) => {
    const during = async (ms: number) => {
      const [connection, paused] = [all.sites[0].redis(), pause(all, ms)]
      const reply = await halfClosing(connection, ['incr', 'n'])
      await paused.then(() => recovered(all))
      return reply instanceof Failure ? reply.text : reply
    }
    assert.is(await during(650), 1)
    assert.match(`${await during(1100)}`, /^TRYAGAIN .*withdrawn/)
    assert.is(await during(0), 2)
  }))

test('a client that has half-closed before its own long script gets all replies', () =>
  withCluster(1, async ({ sites: [site] }) => {
    const connection = site.redis()
    const replies = connection.pipeline([script(150), ['incr', 'n'], script(150), ['incr', 'n']])
    connection.end()
    assert.equal(await replies, [1, 1, 1, 2])
  }))

for (const pauseMs of [1500, 3000]) {
  test(`with slow disks, a write in flight during a pause of ${pauseMs} ms counts once, and has its reply`, () =>
    withCluster(30, async (all) => {
      const [site, other] = all.sites
      all.addedSyncMs.fill(150)
      const reply = site.redis().call('incr', 'n')
      await all.sleep(100)
      await pause(all, pauseMs)
      assert.is(await reply, 1)
      await recovered(all)
      assert.is(await other.redis().call('get', 'n'), '1')
    }))
}

test('writes go on between reads that each stall the replica', () =>
  withCluster(1, async ({ sites: [site], sleep }) => {
    let isDone = false
    const read = async (reader: SiteConnection) => {
      await reader.call('readonly')
      while (!isDone) assert.is(await reader.call(...script(110, 'eval_ro')), 1)
    }
    const readers = Promise.all(range(3).map(() => read(site.redis())))
    await sleep(3000)
    const reply = await site.redis().call('incr', 'n')
    isDone = true
    await readers
    assert.is(reply, 1)
  }))

/** Resolves with the time from the next outage of a site until each connection has closed, in ms. */
async function closingTimes({ sleep }: Sites, site: Site, connections: readonly SiteConnection[]): Promise<number[]> {
  await new Promise((resolve) => site.port.replica.events.outage.add(resolve))
  const sinceMs = site.process.now()
  const closingTime = async (connection: SiteConnection) => {
    while (connection.isOpen) await sleep(5)
    return site.process.now() - sinceMs
  }
  return Promise.all(connections.map(closingTime))
}

for (const isPaused of [true, false]) {
  const title = isPaused
    ? 'after a pause, only a writer waits, and for one request timeout'
    : 'no client waits in a cut'
  test(`${title}, if no peer responds`, () =>
    withCluster(30, async (all) => {
      const [site] = all.sites
      const connections = range(4).map(() => site.redis())
      const commands: RedisCommand[] = [['incr', 'n'], ['get', 'k'], ['blpop', 'jobs', 0], ['ping']]
      const replies = commands.map((command, at) => connections[at]?.call(...command))
      await all.sleep(1)
      for (const peer of [1, 2])
        for (const [from, to] of [
          [0, peer],
          [peer, 0],
        ] as const)
          all.network.cut(from, to, 'closed')
      const times = closingTimes(all, site, connections)
      if (isPaused) await pause(all, 3000)
      assert.equal(
        (await times).map((ms) => Math.round(ms / 100) * 100),
        [isPaused ? TIMEOUT_MS : 0, 0, 0, 0],
      )
      assert.is(await replies[0], CLOSED)
      all.network.healAll()
    }))
}

test.run()

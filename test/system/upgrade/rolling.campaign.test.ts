import { rmSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect, type Watch } from '../../../src/client/index.ts'
import { runCli } from '../../support/cli.ts'
import { SeenCounters } from '../../support/clusters/seen-counters.ts'
import { copyWith } from '../../support/patches.ts'
import { programLine } from '../../support/program.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { assertWithin, timeoutFor } from '../../support/time-limits.ts'
import { some, volume } from '../../support/volumes.ts'
import { Clients } from '../chaos/clients.ts'
import { RedisClient } from '../chaos/redis-client.ts'
import { CONVERGE_MS, judge } from '../chaos/round.ts'
import { LiveCluster, until } from '../live/cluster.ts'
import type { RELEASES } from '../live/functions/bank.ts'
import { programOf } from './builds.ts'
import { NEXT, NEXT_FORMAT } from './next.ts'
import { SteadyCalls } from './steady-calls.ts'

const test = suite('an upgrade of a running cluster')

const folder = copyWith(NEXT)
test.after(() => rmSync(folder, { recursive: true, force: true }))

/** The release with the next format. */
const LATER = await programOf(folder)

/**
 * Clients fail over immediately, so no response takes longer than a second. The default leaves room for a slow
 * machine; set `EPAXOS_UPGRADE_MS=1000` and `EPAXOS_TIME_LIMITS=1` on a fast one.
 */
const LONGEST_MS = Number(process.env.EPAXOS_UPGRADE_MS ?? 5000)

/** Stores the reply to a command that only the next format has, or its error. */
const STORING = "return redis.call('set', KEYS[1], cjson.encode(redis.pcall('attach', KEYS[1], 'a')))"

/**
 * A client that increments over HTTP, failing over if a replica does not respond, and a client that watches the count.
 */
class Counting {
  readonly seen = new SeenCounters()
  count = 0
  #isOver = false
  #isWatching = false
  readonly #watch: Watch

  constructor(cluster: LiveCluster, client: Client) {
    this.#watch = client.watch('n/')
    void this.#write(cluster)
    void this.#look()
  }

  /** Resolves when it has seen the last change. */
  async stop(): Promise<void> {
    this.#isOver = true
    await until('the last change', async () => this.seen.hasAll(new Map([['n/http', this.count]])), timeoutFor(10_000))
  }

  end(): void {
    this.#isOver = true
    this.#watch.close()
  }

  async #write(cluster: LiveCluster): Promise<void> {
    // A watch does not report changes from before it started.
    await until('the watch has begun', async () => this.#isWatching)
    for (let at = 0; !this.#isOver; await pause(5)) {
      const headers = { 'Epaxos-Session': 'upgrade/http', 'Epaxos-Request': String(this.count + 1) }
      const request = { method: 'PUT', headers, body: String(this.count + 1), signal: AbortSignal.timeout(3000) }
      const response = await fetch(`${cluster.url(at)}/kv/n%2Fhttp`, request).catch(() => null)
      if (response?.status === 204) this.count++
      else at = (at + 1) % cluster.ids.length
    }
  }

  async #look(): Promise<void> {
    for await (const { changes } of this.#watch.batches()) {
      this.#isWatching = true
      for (const change of changes) this.seen.take(change)
    }
  }
}

/** A write with a TTL, a read of that TTL, and `XADD *`. */
function callsThatNeedTime(client: Client): (() => Promise<unknown>)[] {
  return [
    () => client.put('timed/key', 'v', { ttlMs: 60_000 }),
    () => client.ttl('timed/key'),
    () => client.stream('timed/stream').add({ field: 'v' }, 10),
  ]
}

test('replicas are upgraded one by one, some roll back and forward, and then all use the new features', async () => {
  const seed = freshSeed()
  const programs: (readonly string[] | null)[] = [null, null, null]
  await LiveCluster.use({ program: (id) => programs[id] as null }, async (cluster) => {
    const urls = cluster.ids.map((id) => cluster.urls(id))
    const redisPorts = cluster.ids.map((id) => cluster.redisPort(id))
    const clients = await Clients.start(urls, redisPorts, new Random(seed), 'upgrade')
    const watching = await connect(cluster.urls())
    const counting = new Counting(cluster, watching)
    const timed = await Promise.all(cluster.ids.map((id) => connect(cluster.urls(id))))
    const timedCalls = new SteadyCalls(timed.flatMap(callsThatNeedTime))
    const restart = async (id: number, program: readonly string[] | null) => {
      programs[id] = program
      await cluster.stop(id, 'SIGTERM')
      cluster.start(id)
      await cluster.allReady()
    }
    const redis = new RedisClient(cluster.redisPort(0))
    const upgrade = () => runCli(['upgrade', '--url', cluster.url(0)])
    const levels = async () =>
      (await Promise.all(cluster.ids.map((id) => cluster.status(id)))).map(({ clusterVersion: level }) => level)
    const attach = async () => {
      await until('its port for Redis', async () => (await redis.send('ping')).startsWith('+PONG'))
      return await redis.send('attach', 'new', 'a')
    }

    try {
      const unknown = await attach()
      assert.match(unknown, /^-ERR unknown command/)
      const early = some('replicas that go back and forth', [1, 2], 1)
      for (const id of early) await restart(id, LATER)
      await redis.send('eval', STORING, '1', 'error')
      const stored = await Promise.all(timed.map((client) => client.get('error')))
      assert.match(String(stored[0]), /unknown/i)
      assert.equal(stored, [stored[0], stored[0], stored[0]], 'both binaries give a script the same error')
      const refused = await upgrade()
      assert.is(refused.code, 1, refused.stderr)
      assert.match(refused.stderr, /replica 0 .* must be up and run a binary that supports format/)
      for (const id of early) await restart(id, null)
      for (const id of [1, 2, 0]) await restart(id, LATER)
      redis.close()
      assert.is(await attach(), unknown)
      assert.is(await redis.send('eval', "return 'banana'", '0'), '$6\r\nbanana')

      const upgraded = await upgrade()
      assert.is(upgraded.code, 0, upgraded.stderr)
      assert.match(upgraded.stdout, `The cluster has format ${NEXT_FORMAT}, in epoch 1.`)
      await cluster.allReady()
      for (const { format } of await levels()) assert.is(format, NEXT_FORMAT)
      assert.is(await attach(), ':1')
      assert.is(await redis.send('eval', "return 'banana'", '0'), '$6\r\nbAnAnA')

      await timedCalls.stop()
      assert.equal(timedCalls.failures, [], `seed ${seed}: no call that needs the agreed time fails`)
      assert.ok(timedCalls.done > 100)
      // Nothing expires while the states are compared.
      await watching.delete('timed/key')
      volume('calls that need the agreed time during an upgrade', timedCalls.done)
      await clients.stop()
      await counting.stop()
      assert.ok(counting.count > 100)
      assert.is(counting.seen.wrong, '', `seed ${seed}: each change, in its order`)
      await cluster.converged(timeoutFor(CONVERGE_MS))
      for (const id of cluster.ids) await cluster.stop(id)
      for (const id of cluster.ids) cluster.start(id)
      await cluster.allReady()
      const counter = await clients.readAll()
      judge(clients, counter)
      await cluster.converged(timeoutFor(CONVERGE_MS))
      const { longestMs, history, count } = clients
      console.log(`seed ${seed}: ${history.length} operations, the slowest response took ${Math.round(longestMs)} ms`)
      assert.is(count.unknown, 0, `seed ${seed}: what was written in a session is known to be done`)
      assertWithin(longestMs, LONGEST_MS, `seed ${seed}: the slowest response`)
      volume('operations during an upgrade', history.length)
    } finally {
      redis.close()
      counting.end()
      await timedCalls.stop()
      await Promise.all(timed.map((client) => client.close()))
      await clients.close()
      await watching.close()
    }

    programs[0] = null
    await cluster.stop(0)
    cluster.start(0)
    await until('the older binary exits', async () => !cluster.isRunning(0))
    assert.match(cluster.crashes.join(), /needs a newer version/)
  })
})

test('a rolling upgrade of a jsonMachine fails no call of a function that uses agreedTime()', async () => {
  const bank = await programLine(fileURLToPath(new URL('../live/functions/replica.ts', import.meta.url)))
  const releases = [1, 1, 1]
  await LiveCluster.use({ program: (id) => [process.execPath, ...bank, `${releases[id]}`] }, async (cluster) => {
    const clients = await Promise.all(cluster.ids.map((id) => connect<(typeof RELEASES)[1]>(cluster.urls(id))))
    const [first] = clients as [(typeof clients)[number]]
    await Promise.all([first.call('open', 'from', 1e9), first.call('open', 'to', 0)])
    const calls = new SteadyCalls(clients.map((client) => () => client.call('move', 'from', 'to', 1, {})))
    try {
      for (const id of cluster.ids) {
        await cluster.stop(id, 'SIGTERM')
        releases[id] = 2
        cluster.start(id)
        await cluster.allReady()
      }
      const upgraded = await runCli(['upgrade', '--url', cluster.url(0)])
      assert.is(upgraded.code, 0, upgraded.stderr)
      await cluster.allReady()
      const before = calls.done + calls.failures.length
      await until('calls in the next epoch', async () => calls.done + calls.failures.length > before + 300)
      await calls.stop()
      assert.equal(calls.failures, [])
      assert.is(await first.call('cents', 'to'), calls.done)
      volume('calls that need the agreed time during an upgrade', calls.done)
    } finally {
      await calls.stop()
      await Promise.all(clients.map((client) => client.close()))
    }
  })
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { deleteExpiredCommand } from '../../../../src/store/encoding/string-commands.ts'
import { jsonCall } from '../../../../src/store/json/call.ts'
import { agreedTime } from '../../../../src/store/json/context.ts'
import type { JsonCommands } from '../../../../src/store/json/types.ts'
import type { SiteConnection } from '../../../support/sites/site-connection.ts'
import { ROUND_TRIP_MS, type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import type { RedisCommand, Reply } from '../../../verify/simulator/applications/redis-client.ts'
import { times } from '../connection/pipelines.ts'

const test = suite('what commands see of keys that expire')

const apart = (ms: number) => times(3, (from) => times(3, (to) => (from === to ? 0 : ms)))
const NETWORKS = { 'on a LAN': apart(1), '30 ms apart': apart(30), 'across regions': ROUND_TRIP_MS }

const nowAt = (site: Site) => site.runner.member.time.now() as number
const script = (name: string, text: string, ...keys: string[]): RedisCommand => [name, text, keys.length, ...keys]
const multi = (...commands: RedisCommand[]): RedisCommand[] => [['MULTI'], ...commands, ['EXEC']]
const last = async (redis: SiteConnection, commands: readonly RedisCommand[]) => (await redis.pipeline(commands)).at(-1)

const JSON_COMMANDS: JsonCommands = {
  peek: { keys: (key) => [key], read: ([value]) => value ?? null },
  count: { keys: (key) => [key], run: ([value = 0]) => ({ result: value + 1, values: [value + 1] }) },
  clock: {
    keys: (...keys) => keys,
    run: (values) => ({ result: { found: values.filter(Boolean).length, timeMs: agreedTime() }, values }),
  },
}

/** Runs a test, and then requires all replicas to have the same state. */
function withCluster(roundTripMs: number[][], body: (sites: Sites) => Promise<void>): Promise<void> {
  const run = async (cluster: Sites) => {
    await cluster.sleep(1000)
    await body(cluster)
    await cluster.sleep(2000)
    assert.is(new Set(cluster.sites.map(({ machine }) => machine.stateHash())).size, 1)
  }
  return withSites(run, { roundTripMs, storeOf: () => new KeyValueStore({ commands: JSON_COMMANDS }) })
}

/** Stops the rounds of expiries, as if they were busy with very many other keys. */
function stopRounds({ sites }: Sites): void {
  for (const { machine } of sites) machine.expiries.due = () => []
}

/** Calls that access a key which they do not name, each with its reply. `K` stands for a prefix of its own. */
const UNNAMED: Readonly<Record<string, readonly [commands: readonly RedisCommand[], reply: Reply]>> = {
  'a script': [[script('EVAL', "return redis.call('set', 'K:string', 'new', 'nx')")], 'OK'],
  'a push': [[script('EVAL', "redis.call('rpush', 'K:list', 'new') return redis.call('pttl', 'K:list')")], -1],
  'a field': [[script('EVAL', "return redis.call('hkeys', 'K:hash')")], ['kept']],
  'the last field': [[script('EVAL', "return redis.call('exists', 'K:emptied')")], 0],
  'a read-only script': [[script('EVAL_RO', "return redis.call('mget', 'K:string', 'K:lasting')")], [null, '1']],
  'a field in a read-only script': [[script('EVAL_RO', "return redis.call('hlen', 'K:hash')")], 1],
  'a transaction of reads': [
    multi(['GET', 'K:lasting'], script('EVAL_RO', "return redis.call('llen', 'K:list')")),
    ['1', 0],
  ],
  SORT_RO: [[['SORT_RO', 'K:names', 'BY', 'nosort', 'GET', 'K:*']], [null, null, '1']],
  'SORT with fields': [
    [['SORT', 'K:names', 'BY', 'nosort', 'GET', 'K:*->due', 'GET', 'K:*->kept']],
    [null, null, null, '1', null, null],
  ],
  'SORT with STORE': [
    multi(
      ['SORT', 'K:names', 'BY', 'nosort', 'GET', 'K:*->due', 'GET', 'K:*->kept', 'STORE', 'K:out'],
      ['LRANGE', 'K:out', 0, -1],
    ),
    [6, ['', '', '', '1', '', '']],
  ],
  'SORT in a read-only script': [
    [script('EVAL_RO', "return redis.call('sort_ro', 'K:names', 'by', 'nosort', 'get', 'K:*')")],
    [null, null, '1'],
  ],
}

function keysDueAt(atMs: number): RedisCommand[] {
  return [
    ['SET', 'K:string', 'old', 'PXAT', atMs],
    ['SET', 'K:lasting', '1'],
    ['RPUSH', 'K:list', 'old'],
    ['PEXPIREAT', 'K:list', atMs],
    ['HSET', 'K:hash', 'kept', '1', 'due', '1'],
    ['HPEXPIREAT', 'K:hash', atMs, 'FIELDS', 1, 'due'],
    ['HSETEX', 'K:emptied', 'PXAT', atMs, 'FIELDS', 1, 'due', '1'],
    ['RPUSH', 'K:names', 'string', 'hash', 'lasting'],
  ]
}

const prefixed = (commands: readonly RedisCommand[], prefix: string): RedisCommand[] =>
  commands.map((words) => words.map((word) => String(word).replaceAll('K:', `${prefix}:`)))

/** Commands on the keys `K:a` to `K:f`, each with the number of keys that its reply shows. */
const KEYS = [...'abcdef'].map((name) => `K:${name}`)
const found = (reply: Reply | undefined): number =>
  Array.isArray(reply) ? reply.reduce((sum, one) => sum + found(one), 0) : typeof reply === 'number' ? reply : +!!reply
const COUNTING = 'local n = 0 for _, key in ipairs(KEYS) do n = n + redis.call("exists", key) end return n'
const counting = (declared: string[], keys: string[]): RedisCommand => [
  ...script('EVAL', COUNTING.replace('KEYS', 'ARGV'), ...declared),
  ...keys,
]
const TOGETHER: Readonly<Record<string, readonly RedisCommand[]>> = {
  MGET: [['MGET', ...KEYS]],
  'a local MGET': [['READONLY'], ['MGET', ...KEYS]],
  EXISTS: [['EXISTS', ...KEYS]],
  SUNION: [['SUNION', ...KEYS]],
  SUNIONSTORE: [['SUNIONSTORE', 'K:out', ...KEYS]],
  DEL: [['DEL', ...KEYS]],
  MULTI: multi(...KEYS.map((key) => ['GET', key])),
  EVAL: [script('EVAL', COUNTING, ...KEYS)],
  EVAL_RO: [script('EVAL_RO', COUNTING, ...KEYS)],
  'EVAL_RO without declared keys': [[...script('EVAL_RO', COUNTING.replace('KEYS', 'ARGV')), ...KEYS]],
}

/** The keys of these commands have no TTL that their coordinator can look up, or only some of them. */
const UNNAMED_TOGETHER: Readonly<Record<string, readonly RedisCommand[]>> = {
  'EVAL without declared keys': [counting([], KEYS)],
  'EVAL that declares the first key': [counting(KEYS.slice(0, 1), KEYS)],
  'EVAL that declares the others': [counting(KEYS.slice(1), KEYS)],
  'MULTI that names the first key': multi(['EXISTS', 'K:a'], counting([], KEYS.slice(1))),
  'MULTI that names the others': multi(counting([], KEYS.slice(0, 1)), ['EXISTS', ...KEYS.slice(1)]),
  SORT_RO: [
    ['RPUSH', 'K:names', ...'abcdef'],
    ['SORT_RO', 'K:names', 'BY', 'nosort', 'GET', 'K:*'],
  ],
}

function sharing(name: string, atMs: number): RedisCommand[] {
  if (!name.startsWith('SUNION')) return KEYS.map((key) => ['SET', key, '1', 'PXAT', atMs])
  return KEYS.flatMap((key) => [
    ['SADD', key, key],
    ['PEXPIREAT', key, atMs],
  ])
}

for (const [where, roundTripMs] of Object.entries(NETWORKS)) {
  test(`a key or field that a command does not name is gone at its time, and stays gone: ${where}`, () =>
    withCluster(roundTripMs, async (cluster) => {
      const { sites, sleep } = cluster
      stopRounds(cluster)
      const cases = Object.entries(UNNAMED)
      const atMs = nowAt(sites[0]) + 1500
      await sites[0].redis().pipeline(cases.flatMap((_, i) => prefixed(keysDueAt(atMs), `k${i}`)))
      await sleep(atMs + 1 - nowAt(sites[2]))
      for (const [i, [name, [commands, reply]]] of cases.entries())
        assert.equal(await last(sites[2].redis(), prefixed(commands, `k${i}`)), reply, name)
      await sleep(500)
      // No later command can find the key that the read-only script has missed, whatever its time is.
      const key = Buffer.from(`k${cases.findIndex(([name]) => name === 'a read-only script')}:string`)
      for (const { machine } of sites) assert.not(machine.has(key))
    }))

  for (const hasGet of [false, true]) {
    test(`one command sees all keys of a deadline or none, beside ${hasGet ? 'a GET' : 'the rounds'}: ${where}`, () =>
      withCluster(roundTripMs, async ({ sites, sleep }) => {
        const farMs = Math.max(...roundTripMs.flat())
        const counts = new Set<number>()
        for (const offsetMs of [-4, -0.6, -0.1, 0.3, 0.7, 2].map((part) => Math.floor(part * farMs))) {
          const atMs = nowAt(sites[0]) + 2000
          const cases = Object.entries({ ...TOGETHER, ...UNNAMED_TOGETHER }).map(([name, commands], i) => ({
            name,
            commands,
            prefix: `k${atMs}-${i}`,
          }))
          await sites[0].redis().pipeline(cases.flatMap(({ name, prefix }) => prefixed(sharing(name, atMs), prefix)))
          const read = async ({ name, commands, prefix }: (typeof cases)[number]) => {
            await sleep(atMs + offsetMs - nowAt(sites[2]))
            const count = found(await last(sites[2].redis(), prefixed(commands, prefix)))
            assert.ok(count === 0 || count === KEYS.length, `${name} at ${offsetMs} ms finds ${count} keys`)
            counts.add(count)
          }
          const get = async ({ prefix }: (typeof cases)[number]) => {
            await sleep(atMs - nowAt(sites[0]))
            await sites[0].redis().call('GET', `${prefix}:a`)
          }
          await Promise.all([...cases.map(read), ...(hasGet ? cases.map(get) : [])])
        }
        assert.is(counts.size, 2)
      }))
  }
}

/** Lets a `GET` at the first site expire `K:a` while the commands of the last site, stamped before, are in flight. */
async function overtaken({ sites, sleep }: Sites, atMs: number, prefix: string, commands: readonly RedisCommand[]) {
  await sleep(atMs - 3 - nowAt(sites[2]))
  const reply = last(sites[2].redis(), prefixed(commands, prefix))
  await sleep(atMs - nowAt(sites[0]))
  await sites[0].redis().call('GET', `${prefix}:a`)
  return reply
}

/** The last site is far away, so its commands execute after later ones of the others. */
const SLOW_LAST = [
  [0, 1, 60],
  [1, 0, 60],
  [60, 60, 0],
]

/** Within this distance, the first attempt of a read does not expire its keys. */
const NEAR_LAST = SLOW_LAST.map((row) => row.map((ms) => Math.min(ms, 24)))

test('keys of one deadline go together although the coordinator has not heard of them', () =>
  withCluster(SLOW_LAST, async (cluster) => {
    stopRounds(cluster)
    const atMs = nowAt(cluster.sites[0]) + 15
    await cluster.sites[0].redis().pipeline(prefixed(sharing('MGET', atMs), 'k'))
    assert.is(found(await overtaken(cluster, atMs, 'k', [['DEL', ...KEYS]])), 0)
  }))

test('an overtaken script misses all keys and fields of the deadline, and keeps a TTL that it sets', () =>
  withCluster(SLOW_LAST, async (cluster) => {
    const { sites } = cluster
    stopRounds(cluster)
    const text = `redis.call('set', 'k:own', 1, 'px', 1)
      return {redis.call('exists', 'k:a'), redis.call('exists', 'other:b'), redis.call('hlen', 'other:hash'),
        redis.call('exists', 'k:own'), redis.call('exists', 'k:later'), redis.call('exists', 'other:earlier')}`
    const commands = multi(['SET', 'other:earlier', 1, 'PX', 1], script('EVAL', text))
    // The port learns the namespaces, so that the next call needs one attempt.
    await sites[2].redis().pipeline(commands)
    const atMs = nowAt(sites[0]) + 1000
    await sites[0].redis().pipeline([
      ['MSETEX', 2, 'k:a', 1, 'other:b', 1, 'PXAT', atMs],
      ['HSETEX', 'other:hash', 'PXAT', atMs, 'FIELDS', 1, 'due', '1'],
      ['SET', 'k:later', 1, 'PXAT', atMs + 1],
      ['DEL', 'k:own', 'other:earlier'],
    ])
    assert.equal(await overtaken(cluster, atMs, 'k', commands), ['OK', [0, 0, 0, 1, 1, 1]])
  }))

test('a resent script does not count as earlier than the expiries before it', () =>
  withCluster(NEAR_LAST, async (cluster) => {
    const { sites } = cluster
    stopRounds(cluster)
    const commands = [['DEL', 'K:a', 'K:b'], counting([], KEYS)]
    await sites[2].redis().pipeline(prefixed(commands, 'k'))
    const atMs = nowAt(sites[0]) + 1000
    await sites[0].redis().pipeline(prefixed(sharing('EVAL', atMs), 'k'))
    assert.is(await overtaken(cluster, atMs, 'k', commands), 0)
    assert.is(sites[2].runner.member.proposals.load.resends.expiry, 1)
  }))

test('a JSON command that an expiry has overtaken has a time after that deadline', () =>
  withCluster(SLOW_LAST, async (cluster) => {
    const { sites, sleep } = cluster
    stopRounds(cluster)
    const [redis, library] = [sites[0].redis(), await sites[2].library()]
    await library.put('opens the session', '1')
    const atMs = nowAt(sites[0]) + 1000
    await redis.call('MSETEX', 2, 'a', 1, 'b', 1, 'PXAT', atMs)
    await sleep(atMs - 10 - nowAt(sites[2]))
    const { command, parse } = jsonCall('clock', ['a', 'b'])
    const result = library.execute(command)
    await sleep(atMs + 1 - nowAt(sites[0]))
    await redis.call('MGET', 'a', 'b')
    assert.equal(parse(await result), { found: 0, timeMs: atMs })
    await library.close()
  }))

for (const [prefix, where, roundTripMs, stepMs, resends] of [
  ['{cache}', 'nearby', apart(24), 1, 1],
  ['cache:', 'nearby', apart(24), 1, 1],
  ['{cache}', 'across regions', ROUND_TRIP_MS, 10, 0],
  ['cache:', 'across regions', ROUND_TRIP_MS, 10, 0],
] as const) {
  test(`a read of many keys of ${prefix} that keep expiring needs at most ${resends} resends: ${where}`, () =>
    withCluster(roundTripMs, async ({ sites, sleep }) => {
      const keys = times(400, (i) => `${prefix}${i}`)
      const atMs = nowAt(sites[0]) + 1000
      await sites[0].redis().pipeline(keys.map((key, i) => ['SET', key, 1, 'PXAT', atMs + stepMs * i]))
      await sleep(atMs - nowAt(sites[0]))
      const redis = sites[2].redis()
      for (let reads = 1; reads <= 5; reads++) {
        // It expires a key that the read has found in flight.
        const other = sleep(5).then(() => sites[0].redis().call('MGET', ...keys))
        const values = (await redis.call('MGET', ...keys)) as Reply[]
        assert.is(values.lastIndexOf(null) + 1, values.indexOf('1'))
        assert.ok((sites[2].runner.member.proposals.load.resends.expiry as number) <= resends * reads)
        await other
      }
      await sleep(4000)
    }))
}

test('keys of one deadline go together again soon after the clocks were set back', () =>
  withCluster(SLOW_LAST, async (cluster) => {
    const { sites, sleep } = cluster
    await sites[0].redis().call('SET', 'earlier', 1, 'PX', 10)
    await sleep(200)
    for (const { process } of sites) process.wallOffMs -= 3_600_000
    await sleep(5000)
    stopRounds(cluster)
    const atMs = nowAt(sites[0]) + 1000
    await sites[0].redis().pipeline(prefixed(sharing('MGET', atMs), 'k'))
    assert.is(found(await overtaken(cluster, atMs, 'k', [['DEL', ...KEYS]])), 0)
  }))

test('after the clocks were set back, an earlier expiry expires no new key', () =>
  withCluster(apart(1), async ({ sites, sleep }) => {
    const redis = sites[0].redis()
    await redis.call('SET', 'k:a', 1, 'PX', 10)
    await sleep(100)
    const beforeMs = nowAt(sites[0])
    for (const { process } of sites) process.wallOffMs -= 5000
    // The fold would discard that expiry a moment later, and from format 18 on the requests would wait for it.
    for (const { machine } of sites) Object.assign(machine.bookkeeping, { upkeep: () => null, isAhead: () => false })
    await sleep(3500)
    assert.ok(nowAt(sites[0]) < beforeMs - 1000)
    await redis.call('SET', 'k:b', 1, 'PX', 500)
    assert.is(await redis.call(...counting([], ['k:a', 'k:b'])), 1)
  }))

test('the times of expired keys are bounded, and are in a checkpoint', () =>
  withCluster(apart(30), async ({ sites, sleep }) => {
    const checkpoint = ({ machine }: Site) => Buffer.concat([...machine.bookkeeping.capture()])
    let maxBytes = 0
    for (let round = 0; round < 8; round++) {
      const keys = times(10_000, (i) => [`k${round}:${i}`, 1]).flat()
      await sites[0].redis().call('MSETEX', 10_000, ...keys, 'PX', 100)
      await sleep(3000)
      maxBytes = Math.max(maxBytes, checkpoint(sites[0]).length)
    }
    await sleep(6000)
    assert.is(sites[1].machine.expiredKeys, 80_000)
    assert.ok(maxBytes > 16 * 30_000 && checkpoint(sites[0]).length < 16 * 40_000, `${maxBytes} bytes`)
    const restored = new KeyValueStore()
    const { steps, finish } = restored.bookkeeping.beginRestore([checkpoint(sites[1])])
    for (const _ of steps);
    finish()
    assert.is(restored.expiries.checks?.expiredUntilMs, sites[2].machine.expiries.checks?.expiredUntilMs)
    assert.ok(restored.expiries.checks?.expiredUntilMs)
  }))

test('a replica that has not heard of a key yet does not see it after its time', () =>
  withCluster(ROUND_TRIP_MS, async (cluster) => {
    const { sites } = cluster
    stopRounds(cluster)
    const library = await sites[2].library()
    const redis = (...commands: RedisCommand[]) => last(sites[2].redis(), commands)
    const json = async (name: string, key: string) => {
      const { command, parse } = jsonCall(name, [key])
      return parse(await library.execute(command))
    }
    const cases: readonly (readonly [(key: string) => Promise<unknown>, unknown])[] = [
      [(key) => redis(['GET', key]), null],
      [(key) => redis(['INCR', key]), 1],
      [(key) => redis(['DEL', key]), 0],
      [(key) => redis(['SET', 'other', 1], ['GET', key]), null],
      [(key) => redis(...multi(['EXISTS', key], ['GET', key])), [0, null]],
      [(key) => library.get(key), null],
      [(key) => library.increment(key), 1],
      [(key) => json('peek', key), null],
      [(key) => json('count', key), 1],
      [async (key) => (await library.transaction({ if: [{ key, absent: true }] })).succeeded, true],
    ]
    for (const [i, [call, reply]] of cases.entries()) {
      await sites[0].redis().call('SET', `k${i}`, 7, 'PX', 10)
      assert.not(sites[2].machine.has(Buffer.from(`k${i}`)))
      assert.equal(await call(`k${i}`), reply, `case ${i}`)
    }
    await library.close()
  }))

test('a replica with a slow clock neither finds a part of the keys of a deadline, nor brings one back', () =>
  withCluster(apart(1), async (cluster) => {
    const { sites, sleep } = cluster
    stopRounds(cluster)
    // The agreed time follows the median, so only the estimate of one member can lag.
    const { time } = sites[2].runner.member
    const now = time.now.bind(time)
    time.now = () => (now() as number) - 80
    for (const [i, [name, commands]] of Object.entries(TOGETHER).entries()) {
      const atMs = nowAt(sites[0]) + 100
      await sites[0].redis().pipeline(prefixed(sharing(name, atMs), `k${i}`))
      await sleep(atMs + 1 - nowAt(sites[0]))
      assert.is(await sites[0].redis().call(...script('EVAL_RO', `return redis.call('exists', 'k${i}:a')`)), 0)
      await sleep(5)
      assert.ok(nowAt(sites[2]) < atMs)
      assert.is(found(await last(sites[2].redis(), prefixed(commands, `k${i}`))), 0, name)
    }
  }))

test('a client that expires its own key early does not move the time of other keys', () =>
  withCluster(apart(1), async ({ sites }) => {
    const [redis, library] = [sites[0].redis(), await sites[0].library()]
    const atMs = nowAt(sites[0]) + 100
    await redis.pipeline(['own', 'other'].map((key) => ['SET', key, 1, 'PXAT', atMs]))
    await library.execute(deleteExpiredCommand('own', atMs))
    assert.equal(await redis.call('MGET', 'own', 'other'), [null, '1'])
    await library.close()
  }))

test('a script treats thousands of due fields as gone, and an MGET ends although its keys keep being deleted', () =>
  withCluster(apart(30), async (cluster) => {
    const { sites, sleep } = cluster
    stopRounds(cluster)
    const [redis, other] = [sites[1].redis(), sites[0].redis()]
    const fields = times(2500, (i) => [`f${i}`, '1']).flat()
    await redis.pipeline([
      ['HSET', 'a:hash', 'kept', 1],
      ['HSETEX', 'a:hash', 'PX', 1, 'FIELDS', 2500, ...fields],
    ])
    assert.equal(await redis.call(...script('EVAL', "return redis.call('hkeys', 'a:hash')")), ['kept'])
    assert.is(await redis.call('HLEN', 'a:hash'), 1)
    const keys = times(100, (i) => `k${i}`)
    await redis.call('MSETEX', keys.length, ...keys.flatMap((key) => [key, 1]), 'PX', 4000)
    const deleting = (async () => {
      for (const key of keys) await Promise.race([other.call('DEL', key), sleep(10)])
    })()
    await sleep(50)
    assert.ok(found(await redis.call('MGET', ...keys)) > 50)
    await deleting
  }))

test('a shared connection keeps up with TTLs that are shorter than a round trip', () =>
  withCluster(ROUND_TRIP_MS, async ({ sites, sleep }) => {
    const redis = sites[2].redis()
    const replies: Promise<Reply[]>[] = []
    for (let i = 0; i < 60; i++) {
      replies.push(
        redis.pipeline([
          ['SET', `k${i}`, 1, 'PX', 20],
          ['GET', `k${i - 1}`],
        ]),
      )
      await sleep(40)
    }
    const { result, roundTrips } = await sites[2].cost(() => Promise.all(replies))
    assert.equal(
      result,
      times(60, () => ['OK', null]),
    )
    assert.ok(roundTrips < 5, `${roundTrips} round trips`)
  }))

test('a script that expires a key notifies as expired and aborts a WATCH, once and only if it commits', () =>
  withCluster(apart(30), async (cluster) => {
    const { sites, sleep } = cluster
    stopRounds(cluster)
    const [watcher, writer] = [sites[0].redis(), sites[1].redis()]
    await watcher.pipeline([
      ['SET', 'a:key', 1, 'PX', 500],
      ['WATCH', 'a:key'],
    ])
    const expired: boolean[] = []
    sites[2].machine.watches.changed = (...change) => expired.push(change[6] === true)
    await sleep(500)
    // The second namespace rolls back an attempt that has expired the key.
    const text = "return redis.call('exists', 'a:key') + redis.call('exists', 'b:key')"
    assert.is(await writer.call(...script('EVAL', text)), 0)
    await sleep(100)
    assert.equal([expired, sites.map(({ machine }) => machine.expiredKeys)], [[true], [1, 1, 1]])
    assert.is(await last(watcher, multi(['SET', 'other', 1])), null)
  }))

test('a script keeps the keys that it sets, and RANDOMKEY expires a due key', () =>
  withCluster(apart(30), async (cluster) => {
    stopRounds(cluster)
    const redis = cluster.sites[1].redis()
    const text = "redis.call('set', 'k', 1, 'px', 1) return redis.call('exists', 'k')"
    assert.is(await redis.call(...script('EVAL', text)), 1)
    assert.equal(await last(redis, multi(['DBSIZE'], ['RANDOMKEY'], ['DBSIZE'])), [1, null, 0])
    assert.is(await redis.call(...script('EVAL', text)), 1)
    assert.is(await redis.call('RANDOMKEY'), null)
  }))

test('a jump of the clock of the coordinator expires nothing early', () =>
  withCluster(apart(30), async ({ sites }) => {
    const exists = script('EVAL', "return redis.call('exists', 'a:key')")
    const redis = sites[1].redis()
    await redis.call('SET', 'a:key', 1, 'PX', 700)
    // The port learns the namespace, so that the next call needs one attempt.
    await redis.call(...exists)
    const atMs = nowAt(sites[1])
    sites[1].process.jump(700)
    sites[1].process.wallOffMs += 700
    assert.ok(nowAt(sites[1]) >= atMs + 700)
    assert.is(await redis.call(...exists), 1)
  }))

test.run()

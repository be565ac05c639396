import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import type { OwnCommand } from '../../../../src/consensus/execution/machine.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { agreedTime, type Tx } from '../../../../src/index.ts'
import { applyMetered } from '../../../support/machines/metered.ts'
import type { SiteConnection } from '../../../support/sites/site-connection.ts'
import { ROUND_TRIP_MS, type Sites, type SitesOptions, withSites } from '../../../support/sites/sites.ts'
import { Failure, type RedisCommand, type Reply } from '../../../verify/simulator/applications/redis-client.ts'
import { LocalClient } from '../local-client.ts'

const test = suite('TTLs after clocks that were ahead are corrected')

const HOUR_MS = 3_600_000
const LAN = [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : 1)))

const COMMANDS = {
  keep: { keys: () => ['{j}'], update: (tx: Tx, ttlMs: number) => tx.put('{j}', 1, { ttlMs }) },
  later: { keys: () => ['{t}'], update: (tx: Tx) => tx.schedule('{t}', agreedTime() + 1000, 'ring') },
  ring: { keys: () => ['{t}'], update: (tx: Tx) => tx.redis('incr', '{t}') },
}

/** Runs a test, and then requires all replicas to have the same state. */
function withCluster(body: (sites: Sites) => Promise<void>, options: SitesOptions = {}): Promise<void> {
  const run = async (cluster: Sites) => {
    await cluster.sleep(1000)
    await body(cluster)
    await cluster.sleep(1000)
    const snapshots = cluster.sites.map(({ machine }) => Buffer.concat([...machine.snapshot()]).toString('hex'))
    assert.is(new Set(snapshots).size, 1)
  }
  return withSites(run, { roundTripMs: LAN, storeOf: () => new KeyValueStore({ commands: COMMANDS }), ...options })
}

function setBack({ sites }: Sites, ms = HOUR_MS): void {
  for (const { process } of sites) process.wallOffMs -= ms
}

/** Returns the reply at the first moment at which the replica does not refuse the command for lack of the time. */
async function atOnce({ sleep }: Sites, redis: SiteConnection, ...command: RedisCommand): Promise<Reply> {
  for (;;) {
    const reply = await redis.call(...command)
    if (!(reply instanceof Failure && reply.text.startsWith('TRYAGAIN'))) return reply
    await sleep(1)
  }
}

/** Each sets the TTL of the key `k`, which exists, or of its only field. */
const WAYS: Readonly<Record<string, readonly [create: RedisCommand, ttl: (ms: number) => RedisCommand]>> = {
  'SET PX': [['SET', 'k', 1], (ms) => ['SET', 'k', 1, 'PX', ms]],
  'PEXPIRE of a list': [['RPUSH', 'k', 1], (ms) => ['PEXPIRE', 'k', ms]],
  'PEXPIRE in a script': [['SET', 'k', 1], (ms) => ['EVAL', `redis.call('pexpire', KEYS[1], ${ms})`, 1, 'k']],
  HPEXPIRE: [['HSET', 'k', 'f', 1], (ms) => ['HPEXPIRE', 'k', ms, 'FIELDS', 1, 'f']],
}

for (const [name, [create, ttl]] of Object.entries(WAYS)) {
  for (const [network, roundTripMs] of Object.entries({ 'on a LAN': LAN, 'across regions': ROUND_TRIP_MS })) {
    test(`the first ${name} that is accepted lasts as long as it says, ${network}`, () =>
      withCluster(
        async (cluster) => {
          const redis = cluster.sites[1].redis()
          await redis.pipeline([create, ttl(60_000)])
          setBack(cluster)
          await atOnce(cluster, redis, ...ttl(2000))
          assert.is(await redis.call('EXISTS', 'k'), 1)
          await cluster.sleep(2200)
          assert.is(await redis.call('EXISTS', 'k'), 0)
        },
        { roundTripMs },
      ))
  }
}

test('PTTL and HPTTL tell how long a TTL that was not renewed still lasts', () =>
  withCluster(async (cluster) => {
    const redis = cluster.sites[2].redis()
    await redis.call('SET', 'k', 1, 'PX', 60_000)
    await redis.call('HSETEX', 'h', 'PX', 60_000, 'FIELDS', 1, 'f', 1)
    setBack(cluster)
    const left = [await atOnce(cluster, redis, 'PTTL', 'k'), await redis.call('HPTTL', 'h', 'FIELDS', 1, 'f')]
    for (const ms of left.flat() as number[]) assert.ok(ms > HOUR_MS + 55_000 && ms < HOUR_MS + 60_000, `${ms} ms`)
  }))

test('a lock of the library ends with the TTL of its last renewal, and so do a JSON value and a timer', () =>
  withCluster(async (cluster) => {
    const { sites, sleep } = cluster
    const [holder, db] = [await sites[0].library(), await sites[1].library()]
    await holder.lock('job', { ttlMs: 9000 })
    await db.call('keep', 60_000)
    await db.call('later')
    setBack(cluster)
    await atOnce(cluster, sites[1].redis(), 'PTTL', '{j}')
    await Promise.all([db.call('keep', 1000), db.call('later')])
    await sleep(4000)
    assert.equal([await db.get('{j}'), await db.get('{t}')], [null, '1'])
    const leftMs = await db.ttl('locks/job/holder')
    assert.ok(typeof leftMs === 'number' && leftMs > 5000 && leftMs <= 9000, `${leftMs} ms`)
    await Promise.all([holder.close(), db.close()])
  }))

test('while the stamps cannot be lowered, TTLs are refused and other commands pass', () =>
  withCluster(async (cluster) => {
    const [redis, other] = [cluster.sites[0].redis(), cluster.sites[0].redis()]
    await redis.call('SET', 'k', 1, 'PX', 60_000)
    for (const { machine } of cluster.sites) machine.bookkeeping.upkeep = () => null
    setBack(cluster)
    await cluster.sleep(10_000)
    const refused = redis.call('PEXPIRE', 'k', 1000)
    const plain = other.pipeline([
      ['SET', 'plain', 1],
      ['GET', 'k'],
    ])
    assert.equal(await Promise.race([refused, plain]), ['OK', '1'])
    assert.match(((await refused) as Failure).text, /^TRYAGAIN/)
  }))

test('a read-only cluster lowers its stamps too', () =>
  withCluster(async (cluster) => {
    const [site] = cluster.sites
    const redis = site.redis()
    await redis.call('SET', 'k', 1, 'PX', 60_000)
    await site.runner.change({ kind: 'writes', isReadOnly: true }, false)
    setBack(cluster)
    assert.ok(((await atOnce(cluster, redis, 'PTTL', 'k')) as number) > HOUR_MS)
  }))

test('a purge that was proposed after the correction spares the fields of a hash that has replaced its own', () =>
  withCluster(async (cluster) => {
    const { sites, sleep } = cluster
    const [{ machine }, redis] = [sites[0], sites[0].redis()]
    const fields = Array.from({ length: 4500 }, (_, at) => [`f${at}`, 1]).flat()
    await redis.call('HSET', 'h', 'lasting', 1)
    await redis.call('HSETEX', 'h', 'PX', 500, 'FIELDS', fields.length / 2, ...fields)
    const due = machine.expiries.due.bind(machine.expiries)
    for (const { machine } of sites) Object.assign(machine.expiries, { due: () => [] })
    await sleep(1000)
    assert.is(await redis.call('HLEN', 'h'), 1)
    setBack(cluster)
    const [seconds] = (await atOnce(cluster, redis, 'TIME')) as [string]
    const purges = [...due(1000 * Number(seconds), () => true)].filter((command) => command !== null)
    await redis.call('DEL', 'h')
    await atOnce(cluster, redis, 'HSETEX', 'h', 'EX', 600, 'FIELDS', 1, 'f', 1)
    for (const purge of purges) sites[0].runner.requests.submit(encodeGroup([purge]), () => {})
    await sleep(100)
    assert.is(await redis.call('HLEN', 'h'), 1)
  }))

/** Sets the clocks back while the hash `h` stores many expired fields. Returns a function that resumes their purge. */
async function setBackDuringPurge(cluster: Sites): Promise<() => void> {
  const redis = cluster.sites[0].redis()
  const fields = Array.from({ length: 6500 }, (_, at) => [`f${at}`, 1]).flat()
  await redis.call('HSET', 'h', 'f', 1, 'lasting', 1)
  await redis.call('HSETEX', 'h', 'PX', 500, 'FIELDS', fields.length / 2, ...fields)
  const expiries = cluster.sites.map(({ machine }) => Object.assign(machine.expiries, { due: () => [] }))
  await cluster.sleep(1000)
  assert.is(await redis.call('HLEN', 'h'), 2)
  setBack(cluster)
  return () => expiries.map((one) => Reflect.deleteProperty(one, 'due'))
}

for (const ttl of [
  ['HSETEX', 'h', 'PX', 1000, 'FIELDS', 1, 'f', 1],
  ['HPEXPIRE', 'h', 1000, 'FIELDS', 1, 'f'],
  ['HGETEX', 'h', 'PX', 1000, 'FIELDS', 1, 'f'],
]) {
  test(`${ttl[0]} is refused until an interrupted purge is over, and then lasts as it says`, () =>
    withCluster(async (cluster) => {
      const redis = cluster.sites[0].redis()
      const resume = await setBackDuringPurge(cluster)
      await atOnce(cluster, redis, 'SET', 'k', 1, 'PX', 1000)
      assert.match(((await redis.call(...ttl)) as Failure).text, /^TRYAGAIN/)
      assert.equal(await redis.call('HTTL', 'h', 'FIELDS', 1, 'f'), [-1])
      resume()
      await atOnce(cluster, redis, ...ttl)
      assert.is(await redis.call('HLEN', 'h'), 2)
      await cluster.sleep(1200)
      assert.equal(await redis.call('HKEYS', 'h'), ['lasting'])
    }))
}

test('in format 18 such a purge waits without proposing anything, and the upgrade completes it', () =>
  withCluster(
    async (cluster) => {
      const { sites, sleep } = cluster
      const redis = sites[0].redis()
      ;(await setBackDuringPurge(cluster))()
      await atOnce(cluster, redis, 'HSETEX', 'h', 'EX', 1, 'FIELDS', 1, 'old', 1)
      await sleep(3000)
      assert.is((await sites[0].cost(() => sleep(1000))).instances, 0)
      await sites[0].runner.change({ kind: 'upgrade' }, false)
      await atOnce(cluster, redis, 'HPEXPIRE', 'h', 1000, 'FIELDS', 1, 'f')
      await sleep(1200)
      assert.equal(((await redis.call('HKEYS', 'h')) as string[]).sort(), ['lasting', 'old'])
      for (const { machine } of sites) assert.ok(machine.liveBytes < 2000, `${machine.liveBytes} bytes`)
    },
    { format: 18 },
  ))

/** One store whose own commands the test proposes and applies. */
class Store extends LocalClient {
  #polledMs = 0

  /** Returns the command that a replica would propose if its time stayed the same; null for none. */
  propose(): Uint8Array | null {
    const poll = () => {
      this.#polledMs += 1000
      return this.store.bookkeeping.upkeep(
        this.#polledMs,
        () => this.nowMs,
        () => false,
      ) as OwnCommand | null
    }
    return (poll() ?? poll())?.command ?? null
  }

  /** Applies the store's own commands until it has none, and returns their number. */
  settle(): number {
    let count = 0
    for (let own = this.propose(); own !== null && count < 10; own = this.propose(), count++)
      applyMetered(this.store, own)
    return count
  }

  /** In how many ms the key `k` expires. */
  get leftMs(): number {
    return Number(this.say('pexpiretime k').slice(1)) - this.nowMs
  }
}

function corrected(commands = 'set k 1 px 60000'): Store {
  const store = new Store()
  store.say(commands)
  store.nowMs -= HOUR_MS
  return store
}

/** What may happen to the hash `h` between the proposal of a purge and its execution. Each leaves live fields. */
const CHANGES = [
  'hlen h',
  'del h; hsetex h ex 600 fields 2 f0 1 new 1',
  'hsetex g ex 600 fields 2 f0 1 f6000 1; rename g h',
  'hset h f0 2 f6000 2',
  'copy h g; del h; copy g h',
  'hsetex h ex 7200 fields 2 f0 3 f6000 3',
]

for (const [steps, isRestarted, format] of [
  [0, false, 19],
  [1, true, 19],
  [2, false, 18],
  [1, true, 18],
] as const) {
  const scene = `after ${steps} step(s) in format ${format}${isRestarted ? ' and a restart' : ''}`
  test(`purges that are late or repeated remove all expired fields and no others, ${scene}`, () => {
    const purgesOf = ({ store, nowMs }: Store) =>
      [...store.expiries.due(nowMs, () => true)].filter((one) => one !== null)
    const fields = Array.from({ length: 6500 }, (_, at) => `f${at} 1`).join(' ')
    for (const change of CHANGES) {
      let one = new Store()
      one.store.versioning.useVersion({ format, machine: 0 })
      one.say(`hset h lasting 1; hsetex h px 501 fields 1 next 1; hsetex h px 500 fields 6500 ${fields}`)
      one.nowMs += 500
      assert.is(one.say('hlen h'), ':2')
      for (let step = 0; step < steps; step++) for (const purge of purgesOf(one)) applyMetered(one.store, purge)
      const early = format === 19 ? purgesOf(one) : []
      one.nowMs -= HOUR_MS
      const late = [...early, ...purgesOf(one)]
      if (isRestarted) {
        const chunks = Array.from(one.store.snapshot(), (chunk) => chunk.slice())
        one = Object.assign(new Store(), { nowMs: one.nowMs })
        one.store.restore(chunks)
      }
      one.store.versioning.useVersion({ format: 19, machine: 0 })
      one.settle()
      late.push(...purgesOf(one))
      one.say(change)
      const live = one.say('hgetall h')
      for (let round = 0; round < 4; round++) {
        for (const purge of [...late, ...purgesOf(one)]) applyMetered(one.store, purge)
        assert.is(one.say('hgetall h'), live, change)
      }
      assert.equal([purgesOf(one), one.store.liveBytes < 2000], [[], true], change)
      assert.is(one.say('hsetex h px 1000 fields 1 f1 1; hpttl h fields 1 f1'), '*1 :1000', change)
    }
  })
}

for (const source of ['its memory', 'a snapshot']) {
  test(`an upgraded store lowers the stamps in ${source}, but none that a stalled renewal needs`, () => {
    const store = new Store()
    store.store.versioning.useVersion({ format: 17, machine: 0 })
    store.say('set other 1 px 60000')
    store.nowMs -= HOUR_MS
    store.settle()
    store.say('set k 1')
    const renewal = store.send(['pexpire', 'k', '10000'])
    store.nowMs += 9000
    store.say('pexpire k 10000')
    const upgraded = source === 'a snapshot' ? Object.assign(new Store(), { nowMs: store.nowMs }) : store
    if (upgraded !== store) upgraded.store.restore(Array.from(store.store.snapshot(), (chunk) => chunk.slice()))
    upgraded.store.versioning.useVersion({ format: 18, machine: 0 })
    assert.is(upgraded.settle(), 1)
    if (upgraded === store) renewal()
    assert.is(upgraded.leftMs, 10_000)
    upgraded.say('rename other k; pexpire k 1000')
    assert.is(upgraded.leftMs, 1000)
  })
}

for (const step of [0, 1, 2]) {
  for (const create of ['set k 1 px 60000', 'set other 1 px 60000; set k 1']) {
    test(`a renewal that is stalled with step ${step} of the lowering shortens no lock, after ${create}`, () => {
      const store = corrected(create)
      for (let done = 0; done < step; done++) applyMetered(store.store, store.propose() as Uint8Array)
      const [stalled, renewal] = [store.propose(), store.send(['pexpire', 'k', '10000'])]
      store.nowMs += 9000
      store.say('pexpire k 10000')
      if (stalled !== null) applyMetered(store.store, stalled)
      store.settle()
      renewal()
      assert.is(store.leftMs, 10_000)
    })
  }
}

test('steps that arrive after those of another member, or after a later correction, change nothing', () => {
  const store = corrected()
  const commands = [0, 1].map(() => {
    const own = store.propose() as Uint8Array
    applyMetered(store.store, own)
    return own
  })
  const renewal = store.send(['pexpire', 'k', '10000'])
  store.nowMs += 9000
  store.say('pexpire k 10000')
  const repeat = () => commands.map((own) => applyMetered(store.store, own))
  repeat()
  assert.is(store.settle(), 0)
  store.nowMs += HOUR_MS
  store.say('set other 1 px 1000')
  store.nowMs -= HOUR_MS
  store.settle()
  repeat()
  renewal()
  assert.is(store.leftMs, 10_000)
})

test('renewals between the steps do not keep the stamps ahead, in any number of corrections', () => {
  const store = new Store()
  store.say('set k 1; hset h f 1')
  const renew = () => store.say('pexpire k 60000; hpexpire h 60000 fields 1 f; hpexpiretime h fields 1 f')
  for (let round = 0; round < 1100; round++) {
    store.nowMs += 5000
    renew()
    store.nowMs -= 4999
    applyMetered(store.store, store.propose() as Uint8Array)
    renew()
    assert.is(store.settle(), 1)
    assert.equal([renew(), store.leftMs], [`*1 :${store.nowMs + 60_000}`, 60_000], `round ${round}`)
  }
})

for (const command of ['rename a k', 'copy a k replace', 'rename k b; rename b k']) {
  test(`a stamp is lowered after ${command}`, () => {
    const store = corrected('set a 1 px 60000; set k 1 px 60000')
    store.settle()
    store.say(`pexpire k 5000; ${command}; pexpire k 1000`)
    assert.is(store.leftMs, 1000)
  })
}

for (const steps of [0, 1, 2]) {
  test(`a snapshot that begins after ${steps} steps has the state of that moment, and lowers its stamps too`, () => {
    const store = corrected('set k 1 px 60000; hsetex h px 60000 fields 1 f 1')
    for (let done = 0; done < steps; done++) applyMetered(store.store, store.propose() as Uint8Array)
    const snapshot = store.store.capture()
    const hash = store.store.stateHash()
    store.settle()
    assert.is(store.store.stateHash(), hash, 'no key is touched')
    const restored = Object.assign(new Store(), { nowMs: store.nowMs })
    restored.store.restore(Array.from(snapshot.chunks, (chunk) => chunk.slice()))
    assert.is(restored.settle(), 2 - steps)
    for (const one of [store, restored]) {
      assert.is(one.say('hpexpire h 1000 fields 1 f; hpexpiretime h fields 1 f'), `*1 :${one.nowMs + 1000}`)
      one.say('pexpire k 1000')
    }
    assert.equal([restored.leftMs, restored.store.stateHash()], [1000, store.store.stateHash()])
  })
}

test.run()

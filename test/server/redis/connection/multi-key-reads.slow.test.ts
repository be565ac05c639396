import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { rolloverOf } from '../../../../src/consensus/node/epochs/changes.ts'
import type { CoreHandle } from '../../../../src/core/protocol/handle.ts'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import type { RedisCommand, Reply } from '../../../verify/simulator/applications/redis-client.ts'
import { assertAtMost, assertNoFailure, brief, times } from './pipelines.ts'

const test = suite('multi-key reads on the Redis port, in virtual time')

const LAN_MS: number[][] = [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : 1)))

/** After this many ms, a written key counts as cold again. */
const COLD_MS = 50

const parse = (text: string) => text.split('; ').map((command) => command.split(' '))

const mgetOf = (count: number): RedisCommand => ['MGET', ...times(count, (at) => `many:${at}`)]

interface Fixture extends Sites {
  /** The site that reads. */
  readonly site: Site
  /** Sends a pipeline to that site. Resolves with its last reply, and with whether the site has proposed anything. */
  read(commands: string | readonly RedisCommand[]): Promise<[Reply, 'log' | 'probe']>
  /** Sends a pipeline to another site. */
  write(commands: string | readonly RedisCommand[]): Promise<Reply[]>
}

/** Defines a test in which the keys `x:a` and `y:b` have the value `old`. */
function withKeys(name: string, body: (fixture: Fixture) => Promise<void>, roundTripMs = LAN_MS): void {
  test(name, () =>
    withSites(
      async (cluster) => {
        const [site, other] = cluster.sites
        const [reader, writer] = [site.redis(), other.redis()]
        const write: Fixture['write'] = (given) => writer.pipeline(typeof given === 'string' ? parse(given) : given)
        const read: Fixture['read'] = async (given) => {
          const { slot } = site.runner.member.core
          const replies = await reader.pipeline(typeof given === 'string' ? parse(given) : given)
          return [brief(replies.at(-1) as Reply), site.runner.member.core.slot === slot ? 'probe' : 'log']
        }
        await write('MSET x:a old y:b old')
        await cluster.sleep(1000)
        await body({ ...cluster, site, read, write })
      },
      { roundTripMs },
    ),
  )
}

/** Delays the responses to the probes of a site, which the peers make at once, until the result is called. */
function holdProbes({ runner: { member } }: Site): () => void {
  const core: { receive: CoreHandle['receive'] } = member.core
  const receive = core.receive.bind(core)
  const held: Parameters<typeof receive>[] = []
  core.receive = (from, message) => {
    if (message.type === MessageType.probeOk) held.push([from, structuredClone(message)])
    else receive(from, message)
  }
  return () => {
    core.receive = receive
    for (const [from, message] of held) receive(from, message)
    member.arm()
  }
}

/** Runs `meanwhile` after the peers have responded to the probe of a read, and before the site gets the responses. */
async function readAround(fixture: Fixture, commands: string, meanwhile: () => Promise<unknown>) {
  const release = holdProbes(fixture.site)
  const result = fixture.read(commands)
  await fixture.sleep(3)
  await meanwhile()
  release()
  return result
}

withKeys('they create no instance', async ({ read, write, sleep }) => {
  await write('SADD s 1 2; SADD t 2 3; SET {tag}a 1')
  await sleep(COLD_MS)
  assert.equal(await read('MGET x:a none y:b x:a {tag}a'), [['old', null, 'old', 'old', '1'], 'probe'])
  assert.equal(await read('EXISTS x:a y:b none'), [2, 'probe'])
  assert.equal(await read('SINTER s t'), [['2'], 'probe'])
  assert.equal(await read('SINTER s x:a'), ['WRONGTYPE', 'probe'])
  assert.equal(await read('MULTI; GET x:a; SCARD s; TTL t; EXEC'), [['old', 2, -1], 'probe'])
  assert.equal(await read('GET x:a; MGET x:a y:b; PING; EXISTS s t; GET y:b'), ['old', 'probe'])
  assert.is((await read([mgetOf(1000)]))[1], 'probe')
})

withKeys('watched transactions and very large reads go through the log', async ({ read }) => {
  assert.equal(await read('WATCH x:a; MULTI; MGET x:a y:b; EXEC'), [[['old', 'old']], 'log'])
  assert.is((await read([mgetOf(1100)]))[1], 'log')
})

/** Returns its keys, and then the keys that its arguments name. */
const GET_ALL = `local values = {}
for _, key in ipairs(KEYS) do table.insert(values, redis.call('get', key)) end
for _, key in ipairs(ARGV) do table.insert(values, redis.call('get', key)) end
return values`

/** Resolves with a function that calls {@link GET_ALL}, whose text all replicas have cached by then. */
async function cachedScript({ read, sleep }: Fixture, name = 'EVAL_RO', text = GET_ALL) {
  const call = (declared: readonly string[], others: readonly string[] = []) =>
    read([[name, text, declared.length, ...declared, ...others]])
  await call([])
  await sleep(4 * COLD_MS)
  return call
}

for (const [name, text] of [
  ['EVAL_RO', GET_ALL],
  ['EVAL', `#!lua flags=no-writes\n${GET_ALL}`],
]) {
  withKeys(`a read-only ${name} needs the log only for undeclared keys`, async (fixture) => {
    await fixture.write('MSET {t}a 1 {t}b 2')
    const call = await cachedScript(fixture, name, text)
    assert.equal(await call([]), [[], 'probe'])
    assert.equal(await call(['x:a']), [['old'], 'probe'])
    assert.equal(await call(['x:a', 'y:b']), [['old', 'old'], 'probe'])
    assert.equal(await call(['{t}a'], ['{t}b']), [['1', '2'], 'probe'])
    assert.equal(await call(['x:a'], ['y:b']), [['old', 'old'], 'log'])
  })
}

withKeys('a read-only script is repeated in the log if its key is written after the probe', async (fixture) => {
  const call = await cachedScript(fixture)
  const release = holdProbes(fixture.site)
  const result = call(['x:a', 'y:b'])
  await fixture.sleep(3)
  await fixture.write('SET y:b new')
  await fixture.sleep(5)
  release()
  assert.equal(await result, [['old', 'new'], 'log'])
})

withKeys('a read-only script outside the log does not see a due key that it has not declared', async (fixture) => {
  const call = await cachedScript(fixture)
  for (const { runner } of fixture.sites) runner.member.expiries.turned = () => {}
  await fixture.write('SET {t}a 1; SET {t}b 2 PX 1000')
  await fixture.sleep(500)
  assert.equal(await call(['{t}a'], ['{t}b']), [['1', '2'], 'probe'])
  await fixture.sleep(600)
  assert.equal(await call(['{t}a'], ['{t}b']), [['1', null], 'log'])
})

for (const [place, scale] of Object.entries({ 'on a LAN': 1, 'across regions': 70 })) {
  withKeys(
    `keys with one hash tag count as one key, ${place}`,
    async ({ read, write }) => {
      for (const value of ['1', '2', '3']) {
        await write(`MSET {t}a ${value} x:{t}b ${value}`)
        assert.equal(await read('MGET {t}a x:{t}b {t}none'), [[value, value, null], 'probe'])
      }
      // The key `t` has the hash of the tag, but a writer of its namespace is not ordered with the others.
      if (scale > 1)
        for (const keys of ['{t}a t', 't {t}a', '{t}a {tt}a']) assert.is((await read(`MGET ${keys}`))[1], 'log')
    },
    LAN_MS.map((row) => row.map((ms) => scale * ms)),
  )
}

withKeys('expensive ones go through the log, where no GET queues behind them', async ({ read, write, sleep }) => {
  await write([['SET', 'large', 'v'.repeat(1 << 20)]])
  await sleep(COLD_MS)
  const routes: string[] = []
  for (const key of ['large', 'large', 'x:a', 'x:a', 'x:a']) routes.push((await read(`MGET ${key} y:b`))[1])
  assert.equal([routes[1], routes.at(-1)], ['log', 'probe'])
})

withKeys(
  'across regions they go through the log',
  async ({ read }) => assert.equal(await read('MGET x:a y:b'), [['old', 'old'], 'log']),
  LAN_MS.map((row) => row.map((ms) => 70 * ms)),
)

withKeys('they see a write that another replica has just acknowledged', async ({ read, write }) => {
  for (let round = 0; round < 20; round++) {
    await write(`MSET x:a ${round} y:b ${round}`)
    assert.equal((await read('MGET x:a y:b'))[0], [`${round}`, `${round}`])
  }
})

for (const [key, expected] of [
  ['x:a', [['new', 'old'], 'log']],
  ['y:b', [['old', 'new'], 'log']],
  ['x:other', [['old', 'old'], 'probe']],
] as const) {
  withKeys(`a read is repeated in the log only if its key is written after the probe: ${key}`, async (fixture) => {
    const write = () => fixture.write(`SET ${key} new`).then(() => fixture.sleep(COLD_MS))
    assert.equal(await readAround(fixture, 'MGET x:a y:b', write), expected)
  })
}

withKeys('the reads of a pipeline behind a repeated one are repeated too', async (fixture) => {
  const result = await readAround(fixture, 'GET none; MGET none x:a; GET y:b', () => fixture.write('SET x:a new'))
  assert.equal(result, ['old', 'log'])
})

withKeys('a script that writes an undeclared key after the probe sends the read to the log', async (fixture) => {
  const write = () => fixture.write([['EVAL', "redis.call('SET', 'y:b', 'new')", '0']]).then(() => fixture.sleep(5))
  // The first call finds the namespace that the script needs.
  await write()
  await fixture.write('SET y:b old')
  await fixture.sleep(COLD_MS)
  assert.equal(await readAround(fixture, 'MGET x:a y:b', write), [['old', 'new'], 'log'])
})

withKeys('a write after the probe counts although it has been truncated', async (fixture) => {
  const { core } = fixture.site.runner.member
  const write = async () => {
    await fixture.write('SET y:b new')
    const { slot } = fixture.sites[1].runner.member.core
    while (!core.isTruncated(1, slot)) await fixture.sleep(10)
  }
  assert.equal(await readAround(fixture, 'MGET x:a y:b', write), [['old', 'new'], 'log'])
})

withKeys('a read does not see half of a batch', async (fixture) => {
  const { executor } = fixture.site.runner.member
  const writeHalf = async () => {
    await fixture.write([['SET', 'large', 'v'.repeat(1 << 20)]])
    const slow = times(40, () => ['COPY', 'large', 'copy', 'REPLACE'])
    void fixture.write([['SET', 'x:a', 'new'], ...slow, ['SET', 'y:b', 'new']])
    while (executor.unfinished === null) await fixture.sleep(0.05)
  }
  assert.equal(await readAround(fixture, 'MGET x:a y:b', writeHalf), [['new', 'new'], 'log'])
})

withKeys('a key that expires between the probe and the reply is gone, and so is one that was due', async (fixture) => {
  await fixture.write('PEXPIRE x:a 200; PEXPIRE y:b 1000')
  await fixture.sleep(COLD_MS)
  assert.equal(await readAround(fixture, 'MGET x:a y:b', () => fixture.sleep(400)), [[null, 'old'], 'log'])
  // No member expires the key by itself.
  for (const { runner } of fixture.sites) runner.member.expiries.turned = () => {}
  await fixture.sleep(1000)
  assert.equal(await fixture.read('EXISTS x:a y:b'), [0, 'log'])
})

for (const isWritten of [false, true]) {
  withKeys(`a read is probed again in the next epoch, ${isWritten ? 'with' : 'without'} a write`, async (fixture) => {
    const { site, sites, read, write, sleep } = fixture
    holdProbes(site)
    const result = read('MULTI; GET x:a; GET y:b; EXEC')
    await sleep(3)
    if (isWritten) await write('MSET x:a new y:b new')
    const { runner } = sites[1]
    await runner.member.epochEnd.propose(rolloverOf(runner.node.members, runner.cluster))
    assert.equal((await result)[0], isWritten ? ['new', 'new'] : ['old', 'old'])
    assert.is(site.runner.member.epoch, 1)
  })
}

withKeys('keys that are written all the time get no probe, and other keys keep theirs', async (fixture) => {
  const { site, write, sleep } = fixture
  let isWriting = true
  const writer = (async () => {
    while (isWriting) await write('SET x:a new').then(() => sleep(1))
  })()
  const [hot, cold] = [site.redis(), site.redis()]
  const readHot = async () => {
    for (let round = 0; round < 200; round++) await hot.call('MGET', 'x:a', 'y:b')
  }
  await sleep(COLD_MS)
  const { counts } = site.runner.member.reads
  await readHot()
  assertAtMost(counts.complete + counts.repeated, 1, 'probed reads of the hot key')

  const [before, hotReads] = [counts.complete, readHot()]
  for (let round = 0; round < 200; round++) assert.equal(await cold.call('MGET', 'x:cold', 'y:b'), [null, 'old'])
  await hotReads
  assert.is(counts.complete - before, 200)
  isWriting = false
  await writer
})

for (const [what, command] of [
  ['1,000 keys', mgetOf(1000)],
  ['long keys', ['MGET', ...times(60, (at) => `${at}`.padEnd(4000, 'k'))]],
] as const) {
  withKeys(`200 clients that read ${what} leave room for a GET`, async ({ site, sleep }) => {
    const release = holdProbes(site)
    const large = times(200, () => site.redis().call(...command))
    await sleep(1000)
    const gets = times(50, () => site.redis().call('GET', 'x:a'))
    await sleep(10)
    release()
    assertNoFailure(await Promise.all([...large, ...gets]))
    assert.is(site.runner.member.reads.counts.refused, 0)
  })
}

test.run()

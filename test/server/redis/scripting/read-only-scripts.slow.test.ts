import { createHash } from 'node:crypto'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Sites, withSites } from '../../../support/sites/sites.ts'
import type { RedisCommand } from '../../../verify/simulator/applications/redis-client.ts'
import { assertAtMost, brief, ONE_ROUND_TRIP, send, times } from '../connection/pipelines.ts'
import { countRuns, MARK } from './runs.ts'

const test = suite('read-only scripts, in virtual time')

const LAN = times(3, (from) => times(3, (to) => (from === to ? 0 : 1)))
const GET = "return redis.call('get', KEYS[1])"
/** It misses its key at first, because it does not declare it. */
const UNDECLARED = "return redis.call('get', ARGV[1])"
const INCREMENT: RedisCommand = ['INCR', 'a:n']

const sha1 = (text: string) => createHash('sha1').update(text).digest('hex')

async function assertOneState({ sites, sleep }: Sites): Promise<void> {
  await sleep(1000)
  assert.is(new Set(sites.map(({ runner }) => runner.member.executor.stateHash())).size, 1)
}

const CALLS: Readonly<Record<string, readonly RedisCommand[]>> = {
  EVAL_RO: [['EVAL_RO', GET, 1, 'k', MARK]],
  EVALSHA_RO: [
    ['SCRIPT', 'LOAD', GET],
    ['EVALSHA_RO', sha1(GET), 1, 'k', MARK],
  ],
  'EVAL with the flag no-writes': [['EVAL', `#!lua flags=no-writes\n${GET}`, 1, 'k', MARK]],
  'EVAL_RO behind a write': [INCREMENT, ['EVAL_RO', GET, 1, 'k', MARK]],
  'a transaction of reads': [['MULTI'], ['GET', 'other'], ['EVAL_RO', GET, 1, 'k', MARK], ['EXEC']],
}

for (const [name, commands] of Object.entries(CALLS)) {
  test(`only its own replica runs ${name}, in one round trip, and all cache the text`, () =>
    withSites(async (cluster) => {
      const { sites } = cluster
      const [runs, connection] = [sites.map(({ machine }) => countRuns(machine)), sites[0].redis()]
      await connection.call('SET', 'k', 'v')
      const { result, roundTrips } = await sites[0].cost(() => connection.pipeline(commands))
      assert.is(result.flat().at(-1), 'v')
      assertAtMost(roundTrips, ONE_ROUND_TRIP, 'round trips')
      await assertOneState(cluster)
      assert.equal(runs, [{ count: 1 }, { count: 0 }, { count: 0 }])
      assert.equal(
        sites.map(({ machine }) => machine.texts.size),
        [1, 1, 1],
      )
    }))
}

test('every replica runs a read-only script in a transaction that writes, and a miss rolls that back', () =>
  withSites(async (cluster) => {
    const commands = [['MULTI'], INCREMENT, ['EVAL_RO', UNDECLARED, 0, 'b:n', MARK], ['EXEC'], INCREMENT]
    const runs = cluster.sites.map(({ machine }) => countRuns(machine))
    assert.equal((await cluster.sites[0].redis().pipeline(commands)).slice(-2), [[1, null], 2])
    await assertOneState(cluster)
    assert.equal(runs, [{ count: 2 }, { count: 2 }, { count: 2 }])
  }))

for (const [where, options, gapMs] of [
  ['on a LAN', { roundTripMs: LAN }, 0],
  ['across regions', {}, 0],
  ['across regions, in separate groups', {}, 5],
] as const) {
  const assertInOrder = async (cluster: Sites, read: (round: number) => readonly RedisCommand[]) => {
    const parts = times(4, (round) => [[INCREMENT], read(round), [['GET', 'a:n']]]).flat()
    const replies = await send(cluster, cluster.sites[0].redis(), parts, gapMs)
    const values = replies.flat().filter((reply) => reply !== 'OK' && reply !== 'QUEUED')
    assert.equal(values.map(Number), [1, 1, 1, 2, 2, 2, 3, 3, 3, 4, 4, 4])
    await assertOneState(cluster)
  }
  // Each round has another text, so that the port has learned nothing about it.
  const missing = (round: number): RedisCommand => ['EVAL_RO', `${UNDECLARED} --${round}`, 0, 'a:n']

  test(`the writes behind a script that misses a key take effect once, and after it, ${where}`, () =>
    withSites((cluster) => assertInOrder(cluster, (round) => [missing(round)]), options))

  test(`so do those behind a transaction with such a script, ${where}`, () =>
    withSites((cluster) => assertInOrder(cluster, (round) => [['MULTI'], missing(round), ['EXEC']]), options))

  test(`so do those behind a script whose text the full cluster cannot cache, ${where}`, () =>
    withSites(async (cluster) => {
      const [site] = cluster.sites
      await site.redis().call('SET', 'a:n', 0)
      site.runner.shared.memoryLimit.setOwn(1)
      await assertInOrder(cluster, () => [['EVAL_RO', GET, 1, 'a:n']])
      assert.is(site.machine.texts.size, 0)
    }, options))
}

test('a text that was not cached for lack of room is cached by the next call that misses it', () =>
  withSites(async ({ sites: [site] }) => {
    const connection = site.redis()
    site.runner.shared.memoryLimit.setOwn(1)
    assert.is(await connection.call('EVAL_RO', 'return 1', 0), 1)
    site.runner.shared.memoryLimit.setOwn(1 << 30)
    assert.is(await connection.call('EVAL_RO', 'return 1', 0), 1)
    assert.is(site.machine.texts.size, 1)
  }))

test('a script that fails, writes or does not compile stops nothing behind it', () =>
  withSites(async (cluster) => {
    const texts = ["error('x')", "return redis.call('incr', KEYS[1])", 'return (', "return ('x'):rep(2^28)"]
    const commands = texts.flatMap((text) => [['EVAL_RO', text, 1, 'a:n'], INCREMENT])
    const replies = await cluster.sites[0].redis().pipeline(commands)
    assert.equal(replies.map(brief), ['ERR', 1, 'ERR', 2, 'ERR', 3, 'ERR', 4])
    await assertOneState(cluster)
  }))

test('a call that is too large together with its text gets an error, and the connection goes on', () =>
  withSites(async ({ sites: [site] }) => {
    const connection = site.redis()
    const large = 'x'.repeat(900_000)
    const texts = times(5, (i) => `return ${i} --${large}`)
    const reply = await connection.pipeline([['MULTI'], ...texts.map((text) => ['EVAL_RO', text, 0]), ['EXEC']])
    assert.match(JSON.stringify(reply.at(-1)), 'atomic operation too large')
    assert.is(await connection.call('EVAL_RO', texts[1] as string, 0), 1)
  }))

test.run()

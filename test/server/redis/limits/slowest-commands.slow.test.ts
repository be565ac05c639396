import { randomUUID } from 'node:crypto'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { REAL_LENGTHS } from '../../../../bench/meter/cases.ts'
import { OUTAGE_SILENCE_MS } from '../../../../src/core/protocol/timing.ts'
import { MAX_KEPT_ARGUMENTS } from '../../../../src/server/redis/resp/parser.ts'
import { DEFAULT_ALLOWANCE, MeteredStore } from '../../../support/machines/metered.ts'
import { assertRunsWithin, enforcesTimeLimits } from '../../../support/time-limits.ts'
import { some } from '../../../support/volumes.ts'
import { LocalClient } from '../local-client.ts'

/** A command that blocks its replica for as long as an outage makes a proxy move the clients, who then resend it. */
const test = suite('the slowest commands that the default limits allow')

/** The slowest command takes 110 to 130 references. */
const MAX_REFERENCES = 160

/** These loops take the most CPU time for their counted work. `n` visits the integers in a scattered order. */
const LOOPS = {
  powers: 'x = i ^ x ^ x ^ x ^ x ^ x ^ x % 1',
  'subnormal numbers': `local d = 1e-310 ${'x = d % d '.repeat(20)}`,
  'errors in deep calls': 'pcall(string.find, ("a"):rep(150), ("a?"):rep(150) .. "%")',
  'new strings': "t['k' .. i] = i",
  'cmsgpack.pack': "t['k' .. i % 100] = {i / 7, 'a'} cmsgpack.pack(t)",
  'a large table': 't[n] = i x = t[n * 31 % 1000003]',
  INCR: "redis.call('incr', 'k')",
  SADD: "redis.call('sadd', 'k', n)",
  ZADD: "redis.call('zadd', 'k', n, i)",
  HSETEX: "redis.call('hsetex', 'k', 'px', 1e6 + n, 'fields', 1, i, i)",
}

function loop(body: string, turns: number): string[] {
  return ['eval', `local t, x = {}, 0.5 for i = 1, ${turns} do local n = i * 7919 % 1000003 ${body} end`, '1', 'k']
}

/** Runs a command with the default limits. Returns the start of its reply, or which resource it exceeded. */
function measure(what: string, command: readonly string[], store = new MeteredStore()): string {
  store.allowance = DEFAULT_ALLOWANCE
  let outcome = ''
  const run = () => {
    try {
      outcome = String(new LocalClient(store).ask(command).subarray(0, 20))
    } catch (error) {
      outcome = (error as Error).message
    }
  }
  assertRunsWithin(run, MAX_REFERENCES, OUTAGE_SILENCE_MS, `CPU time of ${what}`)
  return outcome
}

for (const [what, body] of Object.entries(LOOPS)) {
  test(`an endless script is stopped and rolled back in time: ${what}`, () => {
    assert.is(measure(what, loop(body, 1e15)), 'exceeded work')
  })
}

test('a script that needs seconds of CPU time is refused', () => {
  assert.is(measure('300,000 calls of SADD', loop(LOOPS.SADD, 300_000)), 'exceeded work')
})

test('the largest request fits', () => {
  const members = Array.from({ length: MAX_KEPT_ARGUMENTS - 2 }, (_, at) =>
    `${(at * 7919) % 1_000_003}`.padEnd(28, 'm'),
  )
  assert.is(measure('the largest SADD', ['sadd', 'k', ...members]), `:${members.length}\r\n`)
})

test('the largest reply fits', () => {
  const store = new MeteredStore()
  new LocalClient(store).ask(loop("redis.call('rpush', 'k', ('m'):rep(1000))", 33_000))
  assert.match(measure('the largest LRANGE', ['lrange', 'k', '0', '-1'], store), '*33000\r\n')
})

/** These loops use the collections of {@link filledStore}. `element(i)` is their element with this index. */
const ELEMENT_LOOPS = {
  SUNIONSTORE: "redis.call('sunionstore', 'k', 'set', 'set')",
  ZUNIONSTORE: "redis.call('zunionstore', 'k', 1, 'zset')",
  'SORT STORE': "redis.call('sort', 'list', 'by', 'none', 'store', 'k')",
  'ZREMRANGEBYSCORE of the smaller part': onCopy('zset', "'zremrangebyscore', 'k', 0, 0.45 * count"),
  'ZREMRANGEBYSCORE of the larger part': onCopy('zset', "'zremrangebyscore', 'k', 0, 0.55 * count"),
  SPOP: onCopy('set', "'spop', 'k', count - 1"),
  LTRIM: onCopy('list', "'ltrim', 'k', count / 4, count / 2"),
  SADD: "redis.call('sadd', 'set', element(n))",
  ZADD: "redis.call('zadd', 'zset', i, element(n))",
  'ZADD with equal scores': "redis.call('zadd', 'k', 0, element(n))",
  HSETEX: "redis.call('hsetex', 'k', 'px', 1e6 + n, 'fields', 1, element(n), i)",
  LSET: "redis.call('lset', 'list', n % count, element(i))",
}

const ELEMENT_COUNT = enforcesTimeLimits() ? 100_000 : 20_000

function onCopy(key: string, args: string): string {
  return `redis.call('copy', '${key}', 'k', 'replace') redis.call(${args})`
}

/** Like {@link loop}, with elements that have these lengths in turn, and differ only in their last seven bytes. */
function elementLoop(lengths: readonly number[], body: string, turns: number): string[] {
  const script = `local count = ${ELEMENT_COUNT}
    local function element(i) return ARGV[1 + i % #ARGV] .. (1e6 + i) end
    for i = 1, ${turns} do local n = i * 7919 % 1000003 ${body} end`
  return ['eval', script, '4', 'k', 'set', 'zset', 'list', ...lengths.map((length) => 'm'.repeat(length - 7))]
}

function filledStore(lengths: readonly number[]): MeteredStore {
  const store = new MeteredStore()
  const add = `local e = element(i)
    redis.call('sadd', 'set', e) redis.call('zadd', 'zset', i, e) redis.call('rpush', 'list', e)`
  assert.is(String(new LocalClient(store).ask(elementLoop(lengths, add, ELEMENT_COUNT))), '$-1\r\n')
  return store
}

/** Returns a sample of the cases, or all of them if their times are checked. */
function sampled<T>(name: string, cases: readonly T[], count: number): readonly T[] {
  return enforcesTimeLimits() ? cases : some(name, cases, count)
}

for (const lengths of sampled('lengths of elements in the slowest commands', REAL_LENGTHS, 1)) {
  test(`endless scripts are stopped and rolled back in time: elements of ${lengths.join(', ')} bytes`, () => {
    const store = filledStore(lengths)
    const before = store.stateSum()
    for (const [name, body] of sampled('slowest commands on elements', Object.entries(ELEMENT_LOOPS), 3)) {
      const what = `${name}, ${lengths.join('/')} bytes`
      assert.match(measure(what, elementLoop(lengths, body, 1e15), store), /^exceeded (work|memory)$/, what)
      assert.is(store.stateSum(), before, what)
    }
  })
}

test('the union of 300,000 UUIDs fits', () => {
  const store = new MeteredStore()
  const client = new LocalClient(store)
  for (let batch = 0; batch < 300; batch++) {
    client.ask(['sadd', `set${batch % 2}`, ...Array.from({ length: 1000 }, () => randomUUID())])
  }
  assert.is(measure('SUNIONSTORE of UUIDs', ['sunionstore', 'k', 'set0', 'set1'], store), ':300000\r\n')
})

test.run()

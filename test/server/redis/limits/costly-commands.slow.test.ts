import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { apply } from '../../../support/machines/apply.ts'
import { DEFAULT_ALLOWANCE, MeteredStore } from '../../../support/machines/metered.ts'
import { strayTrees } from '../../../support/store/stray-trees.ts'
import { assertWithin, references } from '../../../support/time-limits.ts'
import { LocalClient } from '../local-client.ts'

/** Every replica executes a command, and again after a restart: none may take hours, or all memory. */
const test = suite('commands that would cost too much')

const LONG = 'm'.repeat(1_000_000)
/** A third of the default work keeps the test short. */
const ALLOWANCE = { ...DEFAULT_ALLOWANCE, work: 100e6, reply: 4 << 20 }
const WORK = /^exceeded (work|memory)$/
const REPLY = /^exceeded reply$/

/** Runs a command within {@link ALLOWANCE}. Returns the start of its reply, or which resource it exceeded. */
function askWithin(store: MeteredStore, command: readonly string[]): string {
  store.allowance = ALLOWANCE
  try {
    return String(new LocalClient(store).ask(command)).slice(0, 100)
  } catch (error) {
    return (error as Error).message
  }
}

function times(count: number, words: (at: number) => readonly string[]): string[] {
  return Array.from({ length: count }, (_, at) => words(at)).flat()
}

const numbers = times(3000, (at) => [String(at)])

type Case = readonly [what: string, before: readonly string[][], command: string[], reply: RegExp | string]

const CASES: readonly Case[] = [
  ['a long member, drawn again and again', [['sadd', 'k', LONG]], ['srandmember', 'k', '-1000'], WORK],
  ['the same of a sorted set', [['zadd', 'k', '0', LONG]], ['zrandmember', 'k', '-1000'], WORK],
  [
    'fields that are taken, with more than a reply holds',
    times(30, (at) => [String(at)]).map((field) => ['hset', 'k', field, LONG]),
    ['hgetdel', 'k', 'fields', '30', ...times(30, (at) => [String(at)])],
    REPLY,
  ],
  ...(
    [
      ['rpush k', 'lpop k 5'],
      ['rpush k', 'lmpop 1 k right count 5'],
      ['sadd k', 'spop k 5'],
      ['zadd k 0', 'zpopmin k 5'],
      ['xadd k * f', 'xreadgroup group g c noack streams k >'],
    ] as const
  ).map(([add, take]): Case => {
    const group = add.startsWith('x') ? [['xgroup', 'create', 'k', 'g', '0']] : []
    const adds = [1, 2, 3, 4, 5].map((at) => [...add.split(' '), at + LONG])
    return [`${take}, with a reply that is too large`, [...adds, ...group], take.split(' '), REPLY]
  }),
  [
    'many patterns for each element',
    [['rpush', 'k', ...numbers]],
    ['sort', 'k', ...times(1000, () => ['get', '#']), 'store', 'k'],
    WORK,
  ],
  ['many strings, combined bit by bit', [['set', 'k', LONG]], ['bitop', 'or', 'k', ...times(300, () => ['k'])], WORK],
  [
    'many sets to look each member up in',
    [['sadd', 'k', LONG]],
    ['zinterstore', 'k', '300', ...times(300, () => ['k'])],
    WORK,
  ],
  ['the same to count them', [['sadd', 'k', LONG]], ['zintercard', '300', ...times(300, () => ['k'])], WORK],
  [
    'a pattern that is tried at each place of long members',
    [['sadd', 'k', ...times(3, (at) => [at + LONG])]],
    ['sscan', 'k', '0', 'match', `*${'m'.repeat(125)}x*`],
    WORK,
  ],
  [
    'many groups to ask about each entry',
    [
      ...numbers.slice(0, 1000).map((group) => ['xgroup', 'create', 'k', group, '0', 'mkstream']),
      ...numbers.slice(0, 1000).map(() => ['xadd', 'k', '*', 'f', 'v']),
    ],
    ['xtrim', 'k', 'maxlen', '0', 'delref'],
    WORK,
  ],
  [
    'a long score that is no number',
    [],
    ['zadd', 'k', `${'1'.repeat(1_000_000)}x`, 'm'],
    '-ERR value is not a valid float\r\n',
  ],
  [
    'a long name of a consumer',
    [['xgroup', 'create', 'k', 'g', '0', 'mkstream']],
    ['xclaim', 'k', 'g', 'c'.repeat(257), '0', '1-1', 'lastid', '5-5'],
    '-ERR the name of a group or a consumer has at most 256 bytes\r\n',
  ],
]

for (const [what, before, command, reply] of CASES) {
  test(`are refused, and change nothing: ${what}`, () => {
    const store = new MeteredStore()
    const client = new LocalClient(store)
    for (const words of before) client.ask(words)
    const hash = client.store.stateHash()
    assert.match(askWithin(store, command), reply)
    assert.is(client.store.stateHash(), hash)
    assert.is(strayTrees(client.store), 0)
  })
}

test('cannot be caught by a script', () => {
  const store = new MeteredStore()
  new LocalClient(store).say('sadd s m')
  assert.match(askWithin(store, ['eval', "redis.pcall('srandmember', 's', -1e7) return 1", '1', 's']), WORK)
})

test('sums of numbers with very different exponents are not too costly', () => {
  const client = new LocalClient()
  const sums = ['1', '9e-9999', '0e9999', '-1e9999'].map((step) => String(client.ask(['incrbyfloat', 'k', step])))
  assert.equal(sums.slice(0, 3), Array(3).fill('$1\r\n1\r\n'))
  assert.match(sums[3] as string, 'Infinity')
})

test('commands that merely carry many elements are not too costly', () => {
  const pairs = times(20_000, (at) => [String((at * 7919) % 20_011), `member:${at}`])
  assert.is(String(new LocalClient().ask(['zadd', 'k', ...pairs])), ':20000\r\n')
})

test('commands with many keys are not too costly: their time is not quadratic', () => {
  const command = ['sunion', ...times(60_000, (at) => [`key${at}`])]
  const cpuMs = () => {
    const before = process.cpuUsage()
    new LocalClient().ask(command)
    return process.cpuUsage(before).user / 1000
  }
  // Quadratic work takes thirty times as long as linear work, and three times the limit.
  assertWithin(Math.min(cpuMs(), cpuMs(), cpuMs()), references(65), 'CPU time of SUNION')
})

test('fields that are due together expire in several commands', () => {
  const client = new LocalClient()
  client.ask(['hsetex', 'k', 'px', '10', 'fields', '3000', ...times(3000, (at) => [String(at), 'v'])])
  client.ask(['hset', 'k', 'live', 'v'])
  client.nowMs += 10
  const { store } = client
  const areLeft = [1, 2].map(() => {
    const [expiry] = store.expiries.due(client.nowMs, () => true)
    apply(store, expiry as Uint8Array)
    return store.expiries.nextMs <= client.nowMs
  })
  assert.equal(areLeft, [true, false])
})

test.run()

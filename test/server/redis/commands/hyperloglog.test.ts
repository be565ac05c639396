import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MeteredStore } from '../../../support/machines/metered.ts'
import { Random } from '../../../support/random.ts'
import { throws } from '../../../support/throws.ts'
import { LocalClient } from '../local-client.ts'
import { dense, elements, elementWith, sparse, valueIn } from './hyperloglogs.ts'

const test = suite('HyperLogLog')

const NO_HYPERLOGLOG = '-WRONGTYPE Key is not a valid HyperLogLog string value.'
const CORRUPT = '-INVALIDOBJ Corrupted HLL object detected'
const EMPTY = sparse([0x7f, 0xff])

function holding(value: Uint8Array, client = new LocalClient()): LocalClient {
  client.ask(['set', 'k', value])
  return client
}

test('counts and sizes are those that Redis 8.8 reported for the same elements', () => {
  const results = [0, 10, 1000, 20_000].map((count) => {
    const client = new LocalClient()
    client.ask(['pfadd', 'k', ...elements(0, count)])
    return `${client.say('pfcount k')} ${client.say('strlen k')}`
  })
  assert.equal(results, [':0 :18', ':10 :47', ':996 :1901', ':19840 :12304'])
})

test('PFCOUNT neither reads nor writes the cached cardinality, and a change marks it as stale', () => {
  const cached = Buffer.from(EMPTY)
  cached.writeBigUInt64LE(7n, 8)
  const client = holding(cached)
  assert.is(client.say('pfcount k'), ':0')
  assert.equal(valueIn(client.ask(['get', 'k'])), cached)
  assert.is(client.say('pfadd k a; getbit k 120'), ':1')
})

test('a run holds at most four registers, and a rank above 32 makes the value dense', () => {
  const client = new LocalClient()
  client.ask(['pfadd', 'k', ...[64, 65, 66, 67, 68, 134].map((index) => elementWith(index, 32))])
  assert.equal(valueIn(client.ask(['get', 'k'])), sparse([0x3f, 0xff, 0xfc, 0x40, 0x40, 0xfc, 0x7f, 0x78]))
  client.ask(['pfadd', 'high', elementWith(5, 33)])
  assert.ok(valueIn(client.ask(['get', 'high'])).equals(dense((index) => (index === 5 ? 33 : 0))))
})

const INVALID: readonly (readonly [title: string, value: Buffer, error: string])[] = [
  ['an empty string', Buffer.alloc(0), NO_HYPERLOGLOG],
  ['a truncated header', EMPTY.subarray(0, 15), NO_HYPERLOGLOG],
  ['another magic number', Buffer.from(EMPTY).fill('X', 3, 4), NO_HYPERLOGLOG],
  ['an unknown encoding', Buffer.from(EMPTY).fill(2, 4, 5), NO_HYPERLOGLOG],
  ['a truncated dense value', dense(() => 1).subarray(0, -1), NO_HYPERLOGLOG],
  ['too few registers', sparse([0x7f, 0xfe]), CORRUPT],
  ['a run after the last register', sparse([0x7f, 0xff, 0]), CORRUPT],
  ['a run across the last register', sparse([0x7f, 0xfe, 0x81]), CORRUPT],
  ['half of a two-byte run', sparse([0x7f, 0xfe, 0x40]), CORRUPT],
]

for (const [title, value, error] of INVALID) {
  test(`every command refuses ${title}, and changes nothing`, () => {
    const client = holding(value)
    const before = client.store.stateHash()
    for (const command of ['pfadd k a', 'pfcount k', 'pfcount new k', 'pfmerge k', 'pfmerge new k']) {
      assert.is(client.say(command), error, command)
    }
    assert.is(client.store.stateHash(), before)
  })
}

test('a collection is not overwritten', () => {
  for (const command of ['pfadd k a', 'pfmerge k'])
    assert.match(new LocalClient().say(`sadd k a; ${command}`), '-WRONGTYPE')
})

test('a value with a random byte is refused, or has the same count as its copy', () => {
  const random = new Random(1)
  const client = new LocalClient()
  client.ask(['pfadd', 'valid', ...elements(0, 30)])
  const valid = valueIn(client.ask(['get', 'valid']))
  const replies = new Set<string>()
  for (let i = 0; i < 500; i++) {
    const value = Buffer.from(valid)
    value[random.below(value.length)] = random.below(256)
    const reply = holding(value, client).say('del copy; pfmerge copy k')
    assert.is(client.say('pfcount k'), reply === '+OK' ? client.say('pfcount copy') : reply)
    replies.add(reply)
  }
  assert.equal([...replies].sort(), ['+OK', CORRUPT, NO_HYPERLOGLOG])
})

test('a forged value counts as at most the largest integer', () => {
  for (const rank of [50, 51, 63]) assert.is(holding(dense(() => rank)).say('pfcount k'), ':9223372036854775807')
})

test('each key of a union counts against the allowance', () => {
  for (const value of [dense(() => 1), sparse(new Array(4096).fill(0x83))]) {
    const store = new MeteredStore()
    const client = holding(value, new LocalClient(store))
    store.allowance = { ...store.allowance, work: 5e6 }
    assert.is(client.say('pfmerge union k k'), '+OK')
    throws(() => client.say(`pfmerge union${' k'.repeat(100)}`), /exceeded work/)
  }
})

test.run()

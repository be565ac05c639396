import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, type CommandError, connect } from '../../src/client/index.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { rejects, throws } from '../support/throws.ts'

const test = suite('collections of the client')
let replicas: Replicas
let db: Client
/** A client of another replica. */
let other: Client

test.before(async () => {
  replicas = await Replicas.open()
  db = await connect(replicas.url(0))
  other = await connect(replicas.url(1))
})
test.after(async () => {
  await Promise.all([db.close(), other.close()])
  await replicas.close()
})

test('a list keeps its order, and each element is taken once', async () => {
  const list = db.list('jobs')
  assert.is(await list.push('b', 'c'), 2)
  assert.is(await list.unshift('a0', 'a1'), 4)
  assert.equal(await other.list('jobs').range(), ['a0', 'a1', 'b', 'c'])
  assert.equal(await list.range(-2), ['b', 'c'])
  const taken = await Promise.all([list.shift(), other.list('jobs').shift(), list.pop()])
  assert.equal(taken.sort(), ['a0', 'a1', 'c'])
  assert.equal([await list.length(), await list.pop(), await list.pop(), await list.shift()], [1, 'b', null, null])
})

test('the increment of a field never rounds its result', async () => {
  const hash = db.hash('large')
  assert.is(await hash.increment('n', Number.MAX_SAFE_INTEGER), Number.MAX_SAFE_INTEGER)
  await rejects(hash.increment('n', 2), 'too_large')
  assert.is(await hash.increment('n', 2n), 2n ** 53n + 3n)
  assert.is(await hash.increment('m', -(2n ** 63n)), -(2n ** 63n))
  assert.is(await hash.increment('small', 1n), 1n)
})

test('a hash has fields', async () => {
  const hash = db.hash('user/7')
  await hash.set({ name: 'Ada', visits: '1' })
  await hash.set('note', '')
  assert.is(await other.hash('user/7').increment('visits', 2), 3)
  assert.equal([await hash.get('name'), await hash.get('none')], ['Ada', null])
  assert.equal(Object.fromEntries(await hash.entries()), { name: 'Ada', note: '', visits: '3' })
  assert.equal([await hash.delete('note', 'none'), await hash.size()], [1, 2])
})

test('a set has each member once', async () => {
  const set = db.set('tags')
  assert.equal([await set.add('a', 'b', 'a'), await other.set('tags').add('b', 'c')], [2, 1])
  assert.equal([...(await set.values())].sort(), ['a', 'b', 'c'])
  assert.equal(
    [await set.has('a'), await set.has('d'), await set.delete('a', 'd'), await set.size()],
    [true, false, 1, 2],
  )
  throws(() => (db.set as (...args: string[]) => unknown)('key', 'value'), ['bad_command', /put/])
})

test('a sorted set has its members in the order of their scores', async () => {
  const scores = db.sortedSet('scores')
  assert.equal(
    [await scores.set('ann', 2.5), await scores.set('ben', 1), await scores.set('ben', 3)],
    [true, true, false],
  )
  assert.is(await other.sortedSet('scores').increment('eve', -1), -1)
  await scores.set('far', Number.POSITIVE_INFINITY)
  const all = await scores.range()
  assert.equal(all, [
    ['eve', -1],
    ['ann', 2.5],
    ['ben', 3],
    ['far', Number.POSITIVE_INFINITY],
  ])
  assert.equal([await scores.rank('ben'), await scores.rank('none'), await scores.score('ann')], [2, null, 2.5])
  assert.equal(
    [await scores.shift(), await scores.delete('ann', 'ben', 'far'), await scores.shift()],
    [all[0], 3, null],
  )
  assert.is(await scores.size(), 0)
})

test('a stream is read from a given id', async () => {
  const stream = db.stream('events')
  const first = await stream.add({ kind: 'begin' })
  await other.stream('events').add({ kind: 'end', by: 'ann' })
  const [one, two] = await stream.entries()
  assert.equal(
    [one, two?.fields],
    [
      { id: first, fields: { kind: 'begin' } },
      { kind: 'end', by: 'ann' },
    ],
  )
  assert.equal(await stream.entries(first), [two])
  await stream.add({ kind: 'more' }, 2)
  assert.equal([await stream.length(), (await stream.entries('0-0', 1)).length], [2, 1])
})

test('others see that there is something, and no value', async () => {
  await db.set('seen').add('a')
  const { entries } = await db.entries('seen')
  assert.equal(
    entries.map(({ key, value }) => [Buffer.from(key).toString(), value.length]),
    [['seen', 0]],
  )
  const response = await fetch(`${replicas.url(0)}/kv/seen`)
  const { error } = (await response.json()) as { readonly error: { readonly code: string } }
  assert.equal([response.status, error.code], [409, 'wrong_type'])
})

test('a key of another type, and a value that is not a number, have error codes', async () => {
  await db.put('text', 'x')
  const codeOf = (call: Promise<unknown>) => call.then(String, ({ code }: CommandError) => code)
  assert.is(await codeOf(db.list('text').push('a')), 'wrong_type')
  assert.is(await codeOf(db.get('user/7')), 'wrong_type')
  assert.is(await codeOf(db.sortedSet('scores').set('ann', Number.NaN)), 'bad_command')
  assert.is(await codeOf(db.hash('user/7').increment('name')), 'bad_command')
  assert.is(await codeOf(db.list('').length()), 'bad_command')
})

test.run()

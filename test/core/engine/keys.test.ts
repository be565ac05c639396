import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { throws } from '../../support/throws.ts'

const test = suite('the keys of a footprint')

function footprintOf(...key: unknown[]): number[] {
  const keys = new FootprintBuilder()
  for (const add of [keys.write, keys.read]) Reflect.apply(add, keys, key)
  return [...keys.take()]
}

test('a string stands for its UTF-8 encoding', () => {
  assert.equal(footprintOf('alicé'), footprintOf(Buffer.from('alicé')))
  assert.equal(footprintOf('alice'), footprintOf(Buffer.from('(alice)'), 1, 6))
  assert.equal(footprintOf('a'), footprintOf(runInNewContext('Uint8Array.of(97)')))
  assert.not.equal(footprintOf('alice'), footprintOf('bobby'))
})

test('so does a long string, wherever its characters end, and one with an unpaired surrogate', () => {
  for (const last of ['', 'a', 'é', '€', '😀', '\ud83d', '\ude00a'])
    for (const length of [0, 191, 192, 4091, 4092, 4093, 4094, 4095, 4096, 4097, 20_000]) {
      const key = 'k'.repeat(length) + last
      assert.equal(footprintOf(key), footprintOf(Buffer.from(key)), `${length} and ${JSON.stringify(last)}`)
    }
})

test('a range may lack its start or its end', () => {
  assert.equal(footprintOf(Buffer.from('(alice'), 1), footprintOf('alice'))
  assert.equal(footprintOf(Buffer.from('alice)'), undefined, 5), footprintOf('alice'))
})

test('anything that is not a key is refused, instead of hashed as some other key', () => {
  const bytes = Buffer.from('alice')
  const ranges = [
    [bytes, 2, 1],
    [bytes, 0, 6],
    [bytes, -1, 2],
    [bytes, 0.5, 2],
    [bytes, 0, Number.NaN],
    ['alice', 0, 2],
  ]
  for (const key of [[7], [undefined], [null], [[1, 2]], [bytes.buffer], [Uint32Array.of(1)], ...ranges])
    throws(() => footprintOf(...key), ['bad_command', /invalid key in a footprint/])
})

test('braces have no meaning: hash tags belong to the key-value store', () => {
  assert.not.equal(footprintOf('{"id":1}a'), footprintOf('{"id":1}b'))
})

test.run()

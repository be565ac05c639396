import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Slab } from '../../../src/core/base/slab.ts'
import { Random } from '../../support/random.ts'

const test = suite('a slab')

test('its arrays are zeroed, aligned and disjoint, and only small ones share memory', () => {
  const [slab, random] = [new Slab(), new Random(1)]
  const arrays = Array.from({ length: 500 }, (_, i) => {
    const length = random.pick([0, 1, 63, 700, 8192, 8193])
    const bytes = slab.allocate(length)
    assert.equal([bytes.length, bytes.byteOffset % 4, bytes.some(Boolean)], [length, 0, false])
    assert.is(bytes.buffer.byteLength === length, length > 8192)
    return bytes.fill(i)
  })
  for (const [i, bytes] of arrays.entries()) assert.ok(bytes.every((byte) => byte === i % 256))
})

test('a copy of a Buffer of any size is independent of it', () => {
  for (const length of [10, 100_000]) {
    const original = Buffer.alloc(length, 1)
    const copy = new Slab().copy(original)
    original.fill(2)
    assert.equal(copy, new Uint8Array(length).fill(1))
  }
})

test.run()

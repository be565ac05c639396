import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { copyBytes } from '../../../src/core/base/bytes.ts'

const test = suite('byte loops')

test('a few bytes are copied from and to any place of an array above 2 GiB', () => {
  // Only the pages that are written take memory.
  const huge = new Uint8Array(2 ** 31 + 64)
  for (const at of [2 ** 31 - 9, 2 ** 31 - 4, 2 ** 31 - 2, 2 ** 31 + 8]) {
    const [source, target] = [Uint8Array.of(0, 1, 2, 3, 4), new Uint8Array(6)]
    copyBytes(source, 1, 5, huge, at)
    copyBytes(huge, at, at + 4, target, 1)
    assert.equal([...target], [0, 1, 2, 3, 4, 0], `at ${at}`)
  }
})

test.run()

import { createHash } from 'node:crypto'
import * as assert from 'uvu/assert'
import { hashed, hashKey } from '../../../src/core/engine/footprint.ts'
import { suite } from '../../support/suite.ts'

const test = suite('the hash of keys and values')

test('key hashes are part of the format, for short and long keys at any offset', () => {
  const bytes = Uint8Array.from({ length: 9000 }, (_, i) => Math.imul(i, 0x9e3779b1) >>> 24)
  const all = createHash('sha256')
  for (let end = 4; end <= bytes.length; end++) {
    hashKey(bytes, end % 5, end)
    all.update(`${hashed.lo} ${hashed.hi}\n`)
  }
  assert.is(all.digest('hex').slice(0, 16), 'd548cc2daa6a0a5c')
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { crc32, portableCrc32 } from '../../../src/core/codec/frame.ts'

const test = suite('crc32')

test('matches the standard check value', () => {
  const check = new TextEncoder().encode('123456789')
  assert.is(crc32(check), 0xcbf43926)
  assert.is(crc32(new Uint8Array(0)), 0)
})

test('appending no bytes leaves the checksum unchanged', () => {
  for (const nothing of [new Uint8Array(0), new Uint8Array(new ArrayBuffer(0))]) assert.is(crc32(nothing, 7), 7)
})

test('the implementation for browsers agrees with that of Node', () => {
  const bytes = Uint8Array.from({ length: 5000 }, (_, at) => at * at + (at >> 3))
  for (const before of [0, 0xfedc_ba98]) assert.is(portableCrc32(bytes, before), crc32(bytes, before))
})

test.run()

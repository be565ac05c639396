import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { NO_LIMITS } from '../../../src/consensus/execution/allowance.ts'
import { meter } from '../../../src/store/base/meter.ts'
import { RespWriter } from '../../../src/store/encoding/resp-writer.ts'

const test = suite('the RESP writer')

test('strings are written in the chosen encoding, and their lengths count bytes', () => {
  for (const encoding of ['utf8', 'latin1'] as const) {
    const out = new RespWriter({ encoding })
    out.error('ERR é\n')
    out.text('é')
    assert.is(Buffer.from(out.take()).toString(encoding), `-ERR é \r\n$${Buffer.byteLength('é', encoding)}\r\né\r\n`)
  }
})

test('only a metered writer charges the meter', () => {
  for (const isMetered of [false, true]) {
    meter.begin(NO_LIMITS)
    new RespWriter({ isMetered }).bytes(Buffer.from('abc'))
    assert.equal([meter.work, meter.memory], isMetered ? [71, 11] : [0, 0])
  }
})

test('later replies do not overwrite those that were taken, whether small or large', () => {
  for (const size of [10, 1 << 20]) {
    const out = new RespWriter()
    out.text('x'.repeat(size))
    const taken = out.take()
    out.ok()
    assert.ok(String(taken) === `$${size}\r\n${'x'.repeat(size)}\r\n`)
    assert.is(String(out.take()), '+OK\r\n')
  }
})

test.run()

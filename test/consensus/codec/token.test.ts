import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { decodeToken, encodeToken, readToken, union } from '../../../src/consensus/codec/token.ts'
import { EpaxosError } from '../../../src/core/base/errors.ts'

const test = suite('tokens')

const place = { clusterId: '3f9a1c02aaaaaaaaaaaaaaaaaaaaaaaa', epoch: 2 }

function codeOf(action: () => unknown): string {
  try {
    action()
  } catch (error) {
    return error instanceof EpaxosError ? error.code : String(error)
  }
  return 'none'
}

test('a token is text, and round-trips', () => {
  const token = encodeToken(place, [12, 0, 2 ** 53 - 1])
  assert.is(token, '3f9a1c02-2-12.0.9007199254740991')
  assert.equal(decodeToken(token, place, 3), [12, 0, 2 ** 53 - 1])
})

test('text that is not a token of this cluster is refused', () => {
  const bad = ['', 'x', '3f9a1c02-2-1.2', '3f9a1c02-2-1.2.3.4', '3f9a1c02-2-1.2.', '3f9a1c02-2-1.2.x', '3f9a1c02-2-']
  bad.push('3f9a1c02-2-01.2.3', '3f9a1c02-2-1.2.9007199254740992', '3f9a1c03-2-1.2.3', '3F9A1C02-2-1.2.3')
  for (const token of bad)
    assert.is(
      codeOf(() => decodeToken(token, place, 3)),
      'malformed',
      token,
    )
})

test('every state satisfies a token of an earlier epoch; a token of a later epoch is unknown', () => {
  assert.equal(decodeToken('3f9a1c02-1-5.5.5.5.5', place, 3), [0, 0, 0])
  assert.is(
    codeOf(() => decodeToken('3f9a1c02-3-1.2.3', place, 3)),
    'not_ready',
  )
})

test('a token of any epoch may be passed on, if it is of this cluster and within the maximum length', () => {
  const rows = new Array(16).fill(2 ** 53 - 1).join('.')
  assert.equal(readToken('3f9a1c02-3-1.2', place.clusterId), { epoch: 3, slots: [1, 2] })
  assert.is(readToken(`3f9a1c02-9999999999-${rows}`, place.clusterId).slots.length, 16)
  for (const bad of ['x', '3f9a1c03-2-1.2.3', '3f9a1c02-2-9007199254740992', `3f9a1c02-2-${rows}.1`])
    assert.is(
      codeOf(() => readToken(bad, place.clusterId)),
      'malformed',
      bad,
    )
})

test('a merged token is as new as both of its inputs', () => {
  assert.is(union('', 'c-0-1.2.3'), 'c-0-1.2.3')
  assert.is(union('c-0-1.2.3', ''), 'c-0-1.2.3')
  assert.is(union('c-0-1.5.3', 'c-0-4.2.3'), 'c-0-4.5.3')
  assert.is(union('c-0-9.9.9', 'c-1-1.1'), 'c-1-1.1')
  assert.is(union('c-2-1.1', 'c-1-9.9.9'), 'c-2-1.1')
  assert.is(union('c-0-1.2', 'c-0-3.0.9'), 'c-0-3.2', 'whatever is claimed, it stays a token of the replica')
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Arena, Views } from '../../../src/store/base/spans.ts'

const test = suite('reused views')

test('a view covers its range, whichever ranges have shared its slot', () => {
  const views = new Views(new ArrayBuffer(4096))
  const check = (start: number, length: number) => {
    const view = views.of(start, length)
    assert.equal([view.byteOffset, view.length], [start, length])
    assert.is(views.of(start, length), view)
  }
  for (let start = 0; start < 4000; start++) check(start, 5)
  for (let length = 0; length < 4000; length++) check(5, length)
})

test('an arena does not return a view of a block that it has left', () => {
  const arena = new Arena()
  const first = arena.view(40_000).fill(1)
  arena.view(40_000).fill(2)
  assert.is(first[0], 1)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { pack, StreamEventReader, unpack } from '../../../src/tools/dashboard/wire.ts'
import { assertWithin, quickestMs, references } from '../../support/time-limits.ts'
import { eventOf } from './events.ts'

const test = suite('the stream of events')

const EVENT = eventOf('2.7', {
  atMs: 1234.5,
  phase: 'committed',
  ballot: 3,
  deps: [1, 2, 6],
  path: 'recovered',
  component: 4,
  commands: 9,
  keys: ['a\n\ndata: b'],
})

test('an event arrives as it was sent, however the stream is cut', () => {
  const text = `: a comment\n\ndata: ${JSON.stringify({ instances: [pack(EVENT)], skipped: 1 })}\n\n`.repeat(2)
  for (const size of [1, 7, 1000]) {
    const reader = new StreamEventReader()
    const seen = []
    for (let at = 0; at < text.length; at += size) seen.push(...reader.read(text.slice(at, at + size)))
    assert.is(seen.length, 2)
    for (const one of seen) assert.equal('instances' in one && one.instances.map(unpack), [EVENT])
  }
})

test('encoding 1,000 instances a second takes a small part of a turn', () => {
  const events = Array.from({ length: 500 }, (_, i) => eventOf(`1.${i + 1}`, { ...EVENT, row: 1, slot: i + 1 }))
  const tookMs = quickestMs(() => assert.ok(JSON.stringify(events.map(pack)).length < 64_000))
  assertWithin(tookMs, references(0.3), 'encoding 500 instances')
})

test.run()

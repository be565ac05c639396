import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Alone } from './alone.ts'

const test = suite('commands that add thousands of entries at once')

const COUNT = 5000

/** Asserts that two stores have the same logical size, and give the same replies. */
function assertSame(bulk: Alone, single: Alone, commands: readonly string[]): void {
  assert.is(bulk.store.liveBytes, single.store.liveBytes)
  for (const command of commands) assert.is(bulk.say(command), single.say(command), command)
}

test('ZRANGESTORE builds the same set as ZADD', () => {
  const [bulk, single] = [new Alone(), new Alone()]
  const members = Array.from({ length: COUNT }, (_, at) => `${at}`.padEnd(at % 997 === 500 ? 9000 : at % 40, 'm'))
  const pairs = members.flatMap((member, at) => [`${at % 100}`, member])
  for (const alone of [bulk, single]) alone.ask(['zadd', 'k', ...pairs])
  assert.is(bulk.say('zrangestore copy k 0 -1'), `:${COUNT}`)
  single.ask(['zadd', 'copy', ...pairs])
  assertSame(bulk, single, ['zrange copy 0 -1 withscores', `zmscore copy ${members.join(' ')}`])
})

test('one XREADGROUP leaves the same pending entries as many', () => {
  const [bulk, single] = [new Alone(), new Alone()]
  for (const alone of [bulk, single]) {
    alone.say('xgroup create k g 0 mkstream')
    for (let i = 0; i < COUNT; i++) alone.say('xadd k * f v')
  }
  // The second consumer takes over entries that are pending already.
  for (const consumer of ['first', 'second']) {
    for (const alone of [bulk, single]) alone.say('xgroup setid k g 0')
    bulk.say(`xreadgroup group g ${consumer} streams k >`)
    for (let i = 0; i < COUNT; i += 500) single.say(`xreadgroup group g ${consumer} count 500 streams k >`)
    assertSame(bulk, single, ['xpending k g', `xpending k g - + ${COUNT}`, `xpending k g - + ${COUNT} ${consumer}`])
  }
})

test.run()

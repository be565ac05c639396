import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LocalClient } from '../local-client.ts'

const test = suite('commands that add thousands of entries at once')

const COUNT = 5000

/** Asserts that two stores have the same logical size, and give the same replies. */
function assertSame(bulk: LocalClient, single: LocalClient, commands: readonly string[]): void {
  assert.is(bulk.store.liveBytes, single.store.liveBytes)
  for (const command of commands) assert.is(bulk.say(command), single.say(command), command)
}

test('ZRANGESTORE builds the same set as ZADD', () => {
  const [bulk, single] = [new LocalClient(), new LocalClient()]
  const members = Array.from({ length: COUNT }, (_, at) => `${at}`.padEnd(at % 997 === 500 ? 9000 : at % 40, 'm'))
  const pairs = members.flatMap((member, at) => [`${at % 100}`, member])
  for (const client of [bulk, single]) client.ask(['zadd', 'k', ...pairs])
  assert.is(bulk.say('zrangestore copy k 0 -1'), `:${COUNT}`)
  single.ask(['zadd', 'copy', ...pairs])
  assertSame(bulk, single, ['zrange copy 0 -1 withscores', `zmscore copy ${members.join(' ')}`])
})

test('one XREADGROUP leaves the same pending entries as many', () => {
  const [bulk, single] = [new LocalClient(), new LocalClient()]
  for (const client of [bulk, single]) {
    client.say('xgroup create k g 0 mkstream')
    for (let i = 0; i < COUNT; i++) client.say('xadd k * f v')
  }
  // The second consumer takes over entries that are pending already.
  for (const consumer of ['first', 'second']) {
    for (const client of [bulk, single]) client.say('xgroup setid k g 0')
    bulk.say(`xreadgroup group g ${consumer} streams k >`)
    for (let i = 0; i < COUNT; i += 500) single.say(`xreadgroup group g ${consumer} count 500 streams k >`)
    assertSame(bulk, single, ['xpending k g', `xpending k g - + ${COUNT}`, `xpending k g - + ${COUNT} ${consumer}`])
  }
})

test.run()

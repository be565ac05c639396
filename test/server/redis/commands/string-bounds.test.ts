import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LocalClient } from '../local-client.ts'

const test = suite('the bounds of keys and strings on the Redis port')

const say = (commands: string) => new LocalClient().say(commands)

test('a key has 8 KiB, and a longer one is refused before it joins a group', () => {
  const uses = [
    (key: string) => `set ${key} v`,
    (key: string) => `mset short v ${key} v`,
    (key: string) => `watch ${key}`,
    (key: string) => `select 1; set ${key.slice(2)} v`,
    (key: string) => `eval return(redis.pcall('set',KEYS[1],'v')) 1 ${key}`,
  ]
  for (const use of uses) {
    assert.is(say(use('k'.repeat(8192))), '+OK')
    assert.is(say(use('k'.repeat(8193))), '-ERR a key has at most 8192 bytes')
  }
})

test('keys that differ only in their last byte survive a checkpoint, with their TTLs', () => {
  const client = new LocalClient()
  const keys = [1067, 2047, 2048, 4096, 8192].flatMap((length) => ['a', 'b'].map((last) => last.padStart(length, 'k')))
  for (const [at, key] of keys.entries()) client.say(`set ${key} ${at} px ${1000 + at}`)
  const snapshot = client.store.capture()
  const restored = new LocalClient()
  restored.store.restore(Array.from(snapshot.chunks, (chunk) => chunk.slice()))
  snapshot.release()
  assert.equal(
    keys.map((key) => restored.say(`get ${key}`) + restored.say(`pttl ${key}`)),
    keys.map((_, at) => `$1 ${at}:${1000 + at}`),
  )
})

test('a string grows beyond 1 MiB', () => {
  assert.is(say('setbit k 9585058 1'), ':0')
  assert.is(say('bitfield k set u1 9585058 1'), '*1 :0')
  assert.is(say('setrange k 1048575 x; append k x'), ':1048577')
})

test('BITPOS clamps negative offsets before it compares them, and BITCOUNT does not', () => {
  assert.is(say('set k a; bitpos k 1 -1 -2'), ':1')
  assert.is(say('set k a; bitcount k -1 -2'), ':0')
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FootprintBuilder } from '../../../../src/core/engine/footprint.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { scriptCommand } from '../../../../src/store/encoding/script-command.ts'
import { throws } from '../../../support/throws.ts'
import { LocalClient } from '../local-client.ts'

const test = suite('the Redis port follows the format of the cluster')

function clientIn(format: number): LocalClient {
  const store = new KeyValueStore()
  store.versioning.useVersion({ format, machine: 0 })
  return new LocalClient(store)
}

const inBoth = (commands: string) => [13, 14].map((format) => clientIn(format).say(commands))

test('a key has 8 KiB from format 14 on, and a longer one is refused before it joins a group', () => {
  const [old, latest] = [1024, 8192].map((limit) => `-ERR a key has at most ${limit} bytes`)
  const uses = [
    (key: string) => `set ${key} v`,
    (key: string) => `mset short v ${key} v`,
    (key: string) => `watch ${key}`,
    (key: string) => `select 1; set ${key.slice(2)} v`,
    (key: string) => `eval return(redis.pcall('set',KEYS[1],'v')) 1 ${key}`,
  ]
  for (const use of uses) {
    assert.equal(inBoth(use('k'.repeat(1024))), ['+OK', '+OK'])
    for (const length of [1025, 8192]) assert.equal(inBoth(use('k'.repeat(length))), [old, '+OK'])
    assert.equal(inBoth(use('k'.repeat(8193))), [old, latest])
  }
})

test('keys that differ only in their last byte survive a checkpoint, with their TTLs', () => {
  const client = clientIn(14)
  const keys = [1067, 2047, 2048, 4096, 8192].flatMap((length) => ['a', 'b'].map((last) => last.padStart(length, 'k')))
  for (const [at, key] of keys.entries()) client.say(`set ${key} ${at} px ${1000 + at}`)
  const snapshot = client.store.capture()
  const restored = clientIn(14)
  restored.store.restore(Array.from(snapshot.chunks, (chunk) => chunk.slice()))
  snapshot.release()
  assert.equal(
    keys.map((key) => restored.say(`get ${key}`) + restored.say(`pttl ${key}`)),
    keys.map((_, at) => `$1 ${at}:${1000 + at}`),
  )
})

test('a string grows beyond 1 MiB from format 14 on', () => {
  const tooLong = '-ERR string exceeds maximum allowed size (1048576 bytes)'
  assert.equal(inBoth('setbit k 9585058 1'), [tooLong, ':0'])
  assert.equal(inBoth('bitfield k set u1 9585058 1'), [tooLong, '*1 :0'])
  assert.equal(inBoth('setrange k 1048575 x; append k x'), [tooLong, ':1048577'])
})

test('BITPOS clamps negative offsets before it compares them from format 14 on, and BITCOUNT never does', () => {
  assert.equal(inBoth('set k a; bitpos k 1 -1 -2'), [':-1', ':1'])
  assert.equal(inBoth('set k a; bitcount k -1 -2'), [':0', ':0'])
})

test('ZSCAN goes by score from format 14 on', () => {
  const byScore = '*2 $1 0 *8 $1 d $1 1 $1 c $1 2 $1 b $1 3 $1 a $1 4'
  assert.equal(
    inBoth('zadd z 4 a 3 b 2 c 1 d; zscan z 0').map((reply) => reply === byScore),
    [false, true],
  )
})

test('format 13 refuses a script with counts of receivers, which 0.3.0 would take for an argument', () => {
  const script = { text: Buffer.from('return 1'), keys: [], args: [], database: 0, seed: 0, version: 2 } as const
  const command = scriptCommand({ ...script, isReadOnly: false, receivers: new Uint8Array(8) })
  const check = (format: number) => clientIn(format).store.footprint(command, 0, command.length, new FootprintBuilder())
  throws(() => check(13), 'bad_command')
  check(14)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EpaxosError } from '../../../../src/core/base/errors.ts'
import { errorText } from '../../../../src/server/redis/resp/errors.ts'
import { done } from '../../../../src/store/encoding/calls.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { apply } from '../../../support/machines/apply.ts'
import { throws } from '../../../support/throws.ts'
import { LocalClient } from '../local-client.ts'

const test = suite('Redis commands at a replica that does not know the agreed time')

type Command = string | readonly string[]

/** The reply in one line. A command that is refused before its proposal gets the error that the port sends. */
function ask(client: LocalClient, command: Command): string {
  try {
    const reply = client.ask(typeof command === 'string' ? command.split(' ') : command)
    return reply.toString().replaceAll('\r\n', ' ').trim()
  } catch (error) {
    if (error instanceof EpaxosError) return `-${errorText(error)}`
    throw error
  }
}

function exec(client: LocalClient, commands: readonly Command[]): string {
  ask(client, 'multi')
  for (const command of commands) assert.is(ask(client, command), '+QUEUED')
  return ask(client, 'exec')
}

/** A client whose store has a key and a field with a TTL, and a stream with one pending and one new entry. */
function withoutTime(): LocalClient {
  const client = new LocalClient()
  const setup = [
    'set k v ex 100',
    'hset h f 1 g 2',
    'hexpire h 100 fields 1 g',
    'xadd s 1-0 f v',
    'xadd s 2-0 f v',
    'xgroup create s group 0',
    'xreadgroup group group first count 1 streams s >',
  ]
  for (const command of setup) assert.not.match(ask(client, command), /^-/)
  // The store caches the text even of a script that is rolled back, and its hash covers that cache. Without keys, each
  // script fails before it writes, or changes nothing.
  for (const command of NEED_TIME) if (command[0] === 'eval') ask(client, ['eval', command[1] as string, '0'])
  client.knowsTime = false
  return client
}

const NEED_TIME: readonly Command[] = [
  'xadd s * f v',
  'xadd new * f v',
  'xreadgroup group group second streams s >',
  'xgroup createconsumer s group second',
  'xclaim s group second 0 1-0',
  'xautoclaim s group second 0 0',
  'xpending s group - + 10',
  'xinfo consumers s group',
  'hexpire h 10 fields 1 f',
  'hpexpireat h 1800000000000 fields 1 f',
  'hsetex h pxat 1800000000000 fields 2 f 3 new 4',
  'hgetex h pxat 1800000000000 fields 1 f',
  'httl h fields 1 g',
  'set k w px 1000',
  'ttl k',
  'time',
  ['eval', "redis.call('incr', KEYS[1]) return redis.call('time')", '1', 'n'],
  ['eval', "redis.pcall('xadd', KEYS[1], '*', 'f', 'v') return 1", '1', 's'],
  ['eval', "return redis.call('pexpire', KEYS[1], 1000)", '1', 'k'],
]

test('a MULTI with a command that needs the time is refused as a whole, and its retry counts once', () => {
  for (const command of NEED_TIME) {
    const client = withoutTime()
    const before = client.store.stateHash()
    const transaction = ['incr count', command, 'rpush list x']
    assert.match(exec(client, transaction), /^-TRYAGAIN/, String(command))
    assert.is(client.store.stateHash(), before, String(command))
    client.knowsTime = true
    assert.match(exec(client, transaction), /^\*3 :1 [^-].* :1$/, String(command))
  }
})

test('a single command that needs the time changes nothing', () => {
  for (const command of NEED_TIME) {
    const client = withoutTime()
    const before = client.store.stateHash()
    assert.match(ask(client, command), /^-TRYAGAIN/, String(command))
    assert.is(client.store.stateHash(), before, String(command))
  }
})

test('a MULTI that does not need the time is applied', () => {
  const client = withoutTime()
  const script = ['eval', "return redis.call('incr', KEYS[1])", '1', 'n']
  assert.is(ask(client, 'watch k h'), '+OK')
  const reply = exec(client, ['hset h new 1', 'xadd s 3-0 f v', 'strlen k', 'expiretime k', script])
  assert.is(reply, '*5 :1 $3 3-0 :1 :1700000100 :1')
})

test('the library and HTTP report the code clock', () => {
  const { store } = withoutTime()
  throws(() => done(apply(store, dataCommand('xadd', ['s'], ['*', 'f', 'v']))), 'clock')
})

test.run()

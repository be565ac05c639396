import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { readResult, readStat } from '../../../../src/store/encoding/command-results.ts'
import { statCommand } from '../../../../src/store/encoding/commands.ts'
import { apply } from '../../../support/machines/apply.ts'
import { LocalClient } from '../local-client.ts'

/** What the comparison with a real Redis 8.8 (`types.slow.test.ts`) has found, for machines that have no Redis. */
const test = suite('keys end up as in Redis')

const STREAM = 'xadd x 1-0 f v; xgroup create x g 0'
const READ = 'xreadgroup GROUP g u STREAMS x >'
const PENDING = `${STREAM}; ${READ}`

/** The title, the commands, and a part of the reply to the last one. */
const CASES: readonly (readonly [title: string, commands: string, reply: string])[] = [
  [
    'XREADGROUP with an ID counts as a delivery',
    `${PENDING}; xreadgroup GROUP g u STREAMS x 0; xpending x g - + 9`,
    '1-0 $1 u :0 :2',
  ],
  [
    'XREADGROUP with an ID does not count an entry that was deleted',
    `${PENDING}; xdel x 1-0; xreadgroup GROUP g u STREAMS x 0; xpending x g - + 9`,
    '1-0 $1 u :0 :1',
  ],
  [
    'the lag is 0 when a group has caught up after a trim passed it',
    `${PENDING}; xadd x 2-0 f v; xadd x MAXLEN 1 3-0 f v; ${READ}; xinfo groups x`,
    'entries-read :3 $3 lag :0',
  ],
  [
    'the lag is the length of the stream when a trim has passed a group',
    `${PENDING}; xadd x 2-0 f v; xadd x MAXLEN 1 3-0 f v; xinfo groups x`,
    'entries-read :1 $3 lag :1',
  ],
  [
    'the lag is 0 when a group has read past a deleted entry',
    `${PENDING}; xadd x 2-0 f v; xadd x 3-0 f v; xdel x 2-0; ${READ}; xinfo groups x`,
    'entries-read :3 $3 lag :0',
  ],
  [
    'a trim does not change max-deleted-entry-id',
    'xadd x 1-0 f v; xadd x MAXLEN 1 2-0 f v; xtrim x MAXLEN 0 ACKED; xinfo stream x',
    'max-deleted-entry-id $3 0-0',
  ],
  [
    'XSETID below a deleted ID is refused',
    'xadd x 1-0 f v; xadd x 2-0 f v; xdel x 2-0; xsetid x 1-0',
    '-ERR The ID specified in XSETID is smaller than current max_deleted_entry_id',
  ],
  [
    'a new group has not read more entries than were added',
    'xadd x 1-0 f v; xgroup create x g $ ENTRIESREAD 3; xinfo groups x',
    'entries-read :1 $3 lag :0',
  ],
  [
    'XGROUP SETID does not make the lag negative',
    `${STREAM}; xgroup setid x g $ ENTRIESREAD 3; xinfo groups x`,
    'entries-read :1 $3 lag :0',
  ],
  [
    'a read with NOACK does not make a consumer active',
    `${STREAM}; xreadgroup GROUP g u NOACK STREAMS x >; xinfo consumers x g`,
    'inactive :-1',
  ],
  ['XCLAIM FORCE starts from one delivery', `${STREAM}; xclaim x g u 0 1-0 FORCE; xpending x g - + 9`, 'u :0 :2'],
  [
    'XCLAIM ignores a negative TIME and RETRYCOUNT',
    `${PENDING}; xclaim x g v 0 1-0 TIME -1 RETRYCOUNT -1; xpending x g - + 9`,
    'v :0 :2',
  ],
  ['XINFO CONSUMERS reports a missing key', 'xinfo consumers x g', '-ERR no such key'],
  ['RPOPLPUSH of the only element to the same list keeps the TTL', 'rpush k a; expire k 9; rpoplpush k k; ttl k', ':9'],
  [
    'LMOVE of the only element to the same list keeps the TTL',
    'rpush k a; expire k 9; lmove k k LEFT LEFT; ttl k',
    ':9',
  ],
  ['SMOVE of the only member to the same set keeps the TTL', 'sadd k m; expire k 9; smove k k m; ttl k', ':9'],
  ['SET IFEQ replaces only an equal value', 'set k a; set k b IFEQ a; set k c IFEQ a; set k d IFEQ bb; get k', '$1 b'],
  ['SET IFEQ does not take a missing key for an empty one', 'set k v IFEQ ; exists k', ':0'],
  ['SET IFEQ refuses a collection', 'rpush k a; set k b IFEQ a', '-WRONGTYPE'],
  ['SET IFNE creates a key, and keeps an equal value', 'set k a IFNE a; set k b IFNE a; get k', '$1 a'],
  ['DELEX IFEQ deletes only an equal value', 'set k a; multi; delex k IFEQ b; delex k IFEQ a; exec', ':0 :1'],
  ['DELEX IFNE deletes only another value', 'set k a; multi; delex k IFNE a; delex k IFNE aa; exec', ':0 :1'],
  ['DELEX compares no collection', 'rpush k a; delex k IFNE b', '-ERR Key should be of string type'],
  ['the last operand of a repeated option of SET counts', 'set k v NX EX x NX EX 9; ttl k', ':9'],
  ['MSETEX gives every key the TTL', 'msetex 2 a 1 b 2 EX 9; multi; ttl a; ttl b; get b; exec', ':9 :9 $1 2'],
  ['MSETEX XX sets no key if one is missing', 'set a 0; msetex 2 a 1 b 2 XX; mget a b', '$1 0 $-1'],
]

for (const [title, commands, reply] of CASES) test(title, () => assert.match(new LocalClient().say(commands), reply))

test('XREADGROUP with an ID resets the idle time of the entries', () => {
  const client = new LocalClient()
  client.say(PENDING)
  client.nowMs += 500
  assert.match(client.say('xreadgroup GROUP g u STREAMS x 0; xpending x g - + 9'), 'u :0 :2')
})

/** Whether a `WATCH` of `x` that begins after the first commands is aborted by the second ones. */
function aborts(before: string, commands: string, delayMs = 10): boolean {
  const client = new LocalClient()
  const watcher = new LocalClient(client.store)
  client.say(before)
  watcher.say('watch x')
  client.nowMs += delayMs
  client.say(commands)
  return watcher.say('multi; exec') === '*-1'
}

const HARMLESS = [
  [PENDING, READ],
  [STREAM, READ],
  [PENDING, 'xack x g 1-0'],
  [PENDING, 'xclaim x g v 0 1-0'],
  [PENDING, 'xautoclaim x g v 5000 0'],
  [PENDING, 'xgroup destroy x g'],
  [PENDING, 'xdelex x DELREF IDS 1 2-0'],
  [PENDING, 'xsetid x 1-0'],
  ['zadd x 1 m', 'zincrby x 0 m'],
  ['sadd x m', 'smove x x m'],
  ['setbit x 3 1', 'setbit x 3 1'],
  ['setbit x 3 1', 'bitfield x INCRBY u4 0 0'],
] as const

for (const [before, command] of HARMLESS) {
  test(`${command} does not abort a WATCH after ${before}`, () => {
    assert.not(aborts(before, command))
    assert.not(aborts(before, `multi; ${command}; exec`), 'in a transaction')
  })
}

test('a change of the entries of a stream aborts a WATCH, also between changes of its groups', () => {
  for (const change of ['xadd x MAXLEN 1 2-0 f v', 'xdel x 1-0', 'xtrim x MAXLEN 0', 'xsetid x 5-0', 'expire x 9']) {
    assert.ok(aborts(PENDING, change), change)
    assert.ok(aborts(PENDING, `multi; ${READ}; ${change}; ${READ}; exec`), change)
  }
})

test('setting the TTL that a key already has aborts a WATCH', () => {
  assert.ok(aborts('set x v PX 100', 'pexpire x 100', 0))
})

test('a stream that is replaced by its copy aborts a WATCH, also after a change of its groups', () => {
  assert.ok(aborts(`${PENDING}; copy x y`, `multi; ${READ}; copy y x REPLACE; ${READ}; exec`))
  assert.ok(aborts(PENDING, `multi; ${READ}; expire x 9; persist x; exec`))
})

test('the tag that EXEC compares in the log covers the entries of a stream, and not its groups', () => {
  const [here, there] = [new LocalClient(), new LocalClient()]
  for (const client of [here, there]) client.say(PENDING)
  const tag = () => {
    const stat = statCommand('x')
    return [here, there].map(({ store }) => String(readStat(readResult(apply(store, stat)))?.tag))
  }
  there.say('xack x g 1-0')
  assert.is(new Set(tag()).size, 1)
  here.say('xadd x 2-0 f a')
  there.say('xadd x 2-0 f b')
  assert.is(new Set(tag()).size, 2)
})

test.run()

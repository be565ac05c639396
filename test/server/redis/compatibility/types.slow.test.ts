import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { DEFINITIONS } from '../../../../src/store/commands/command-table.ts'
import type { RespVersion } from '../../../../src/store/encoding/resp-writer.ts'
import { Random } from '../../../support/random.ts'
import { requiring } from '../../../support/requirements.ts'
import { reduced, rounds, volume } from '../../../support/volumes.ts'
import { LocalClient } from '../local-client.ts'
import { RealRedis, redisBinary } from '../real-redis.ts'
import { Differential, type Way } from './differential.ts'
import { ALL_NAMES, keysIn, mayRound, randomCommand, randomMix } from './random-commands.ts'

/**
 * Random commands of all types run here and on a real Redis: the replies are the same bytes, the keys are equal
 * afterwards, the events are the same, and the same commands abort a `WATCH`. Each run draws the same commands, so that
 * it fails only because of the change under test. `EPAXOS_SEED=N` draws others. Those that Redis lacks are left out.
 */
const test = suite('all types reply like a real Redis')

/** Each round starts without keys, and has its own mix of commands. */
const ROUNDS = rounds(reduced(40, 12))
const COMMANDS = 200

const program = redisBinary() as string
const withRedis = requiring(test, 'Redis 8')

for (const version of [2, 3] as const) {
  const title = `in version ${version} of the protocol`
  withRedis(title, () => compare(program, version))
}

test('every command that writes is drawn', () => {
  const drawn = new Set(ALL_NAMES.flatMap((name) => [name.split(' ')[0], name.replace(' ', '|')]))
  for (const { name, isWrite, flags } of DEFINITIONS) {
    assert.ok(!isWrite || flags.includes('internal') || drawn.has(name), name)
  }
})

/** Redis computes the keys of these commands, and also reports their first fixed key. */
const PARTLY_FIXED = ['zunionstore', 'zinterstore', 'zdiffstore']

const sameDefinitions = 'every command in the command table has the arity and the key positions that Redis reports'
withRedis(sameDefinitions, () => compareDefinitions(program))

/** Returns the names of the commands in the command table that this Redis does not have. */
async function lackedBy(redis: RealRedis): Promise<string[]> {
  const names: string[] = []
  for (const { name } of DEFINITIONS) {
    if (String(await redis.ask([['command', 'info', name]])) === '*1\r\n$-1\r\n') names.push(name)
  }
  return names
}

async function compareDefinitions(program: string): Promise<void> {
  const redis = await RealRedis.start(program)
  const summary = (reply: unknown) =>
    /:(-?\d+)\r\n[^:]*:(\d+)\r\n:(-?\d+)\r\n:(\d+)/.exec(String(reply))?.slice(1).join(' ')
  try {
    const differences: string[] = []
    const skipped = [...PARTLY_FIXED, ...(await lackedBy(redis))]
    for (const { name, flags } of DEFINITIONS) {
      if (flags.includes('internal') || skipped.includes(name)) continue
      const args = ['command', 'info', name]
      const [ours, theirs] = [summary(new LocalClient().ask(args)), summary(await redis.ask([args]))]
      if (ours !== theirs) differences.push(`${name}: ${ours}, not ${theirs}`)
    }
    assert.equal(differences, [])
  } finally {
    redis.stop()
  }
}

async function compare(program: string, version: RespVersion): Promise<void> {
  const seed = Number(process.env.EPAXOS_SEED ?? 1)
  const random = new Random(2 * seed + version)
  const redis = await RealRedis.start(program)
  try {
    const lacked = (await lackedBy(redis)).map((name) => name.split('|'))
    const store = new KeyValueStore()
    const both = new Differential(redis, store, version)
    const reader = new LocalClient(store)
    for (let round = 0; round < ROUNDS; round++) {
      await both.reset()
      const mix = randomMix(random)
      const history: string[] = []
      while (history.length < COMMANDS) {
        const command = randomCommand(random, mix)
        if (lacked.some((words) => words.every((word, at) => word === command[at]))) continue
        if (mayRound(command, (read) => reader.ask(read))) continue
        // Without its count, it pops a random member.
        if (command[0] === 'spop' && command.length === 2) continue
        history.push(command.join(' '))
        const keys = keysIn(command)
        const ways: Way[] = /^b[lrz]/.test(command[0] as string) ? ['multi'] : ['alone', 'alone', 'alone', 'multi']
        const way = random.pick([...ways, 'script'] as const)
        const difference = await both.run(command, keys.length === 0 ? 'a' : random.pick(keys), way)
        if (difference === null) continue
        const { what, ours, theirs } = difference
        assert.is(ours, theirs, `${what} differs with EPAXOS_SEED=${seed} (${way}), after:\n${history.join('\n')}`)
      }
    }
    volume('commands compared with those of a real Redis', ROUNDS * COMMANDS)
  } finally {
    redis.stop()
  }
}

/** Calls with events that random ones seldom reach. */
const RARE = [
  'xadd x 1-1 a b; xadd x 1-2 a b; xgroup create x g 0; xgroup create x k 0; xreadgroup GROUP g u STREAMS x >',
  'xackdel x g ACKED IDS 1 1-1; xackdel x g IDS 1 1-2; xclaim x g v 0 9-9; xautoclaim x k v 0 0; xadd x MAXLEN 0 2 a b',
  'xreadgroup GROUP k u STREAMS x >; hsetex h PXAT 5 FIELDS 1 a 1; bitfield c OVERFLOW FAIL INCRBY u1 0 -1',
  'rpush l a; lmove l l LEFT RIGHT; lmove l a RIGHT LEFT; sadd s a; sadd b a; smove s b a; sort a ALPHA STORE l',
  'sort s STORE l; msetex 2 a 1 b 2 EX 5000; set a 1 PXAT 5; set a 1 PXAT 5; move b 1; flushdb; flushall',
].flatMap((commands) => commands.split('; '))

withRedis('rare calls have the events of Redis', async () => {
  const redis = await RealRedis.start(program)
  try {
    const both = new Differential(redis, new KeyValueStore(), 2)
    for (const way of ['alone', 'multi', 'script'] as const) {
      await both.reset()
      for (const command of RARE) assert.equal([command, await both.run(command.split(' '), 'e', way)], [command, null])
    }
  } finally {
    redis.stop()
  }
})

/** What both sides have, a change of the store alone, and what must differ after `TYPE` of the key. */
const PLANTED = [
  ['rpush l a', 'lset l 0 b', /^lrange/],
  ['sadd s a', 'expireat s 55555555555', /^pexpiretime/],
  ['hset h a 1', 'hexpireat h 55555555555 FIELDS 1 a', /^hpexpiretime/],
  ['xgroup create x g 0 MKSTREAM', 'xgroup setid x g 1-0', /^xinfo/],
  ['zadd z 1 a', 'rename z e; rename e z', /^watch/],
  ['set a 1', 'set b 1; del b', /^events/],
] as const

const NOTICES = 'the comparison notices a difference that the reply does not show'
withRedis(NOTICES, async () => {
  const redis = await RealRedis.start(program)
  try {
    const store = new KeyValueStore()
    const both = new Differential(redis, store, 2)
    await both.reset()
    for (const [setup, change, what] of PLANTED) {
      const [key] = keysIn(setup.split(' ')) as [string]
      assert.is(await both.run(setup.split(' '), key), null)
      // The key is watched when `run` returns its promise.
      const difference = both.run(['type', key], key)
      new LocalClient(store).say(change)
      assert.match((await difference)?.what ?? 'nothing', what)
    }
  } finally {
    redis.stop()
  }
})

test.run()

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
import { Differential } from './differential.ts'
import { keysIn, mayRound, randomCommand, randomMix } from './random-commands.ts'

/**
 * Random commands of all types run here and on a real Redis: the replies are the same bytes, the keys are equal
 * afterwards, and the same commands abort a `WATCH`. Each run draws the same commands, so that it fails only because of
 * the change under test. `EPAXOS_SEED=N` draws others. Commands that Redis lacks are left out.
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
        history.push(command.join(' '))
        const keys = keysIn(command)
        const difference = await both.run(command, keys.length === 0 ? 'a' : random.pick(keys), random.chance(0.3))
        if (difference === null) continue
        const { what, ours, theirs } = difference
        assert.is(ours, theirs, `${what} differs with EPAXOS_SEED=${seed}, after:\n${history.join('\n')}`)
      }
    }
    volume('commands compared with those of a real Redis', ROUNDS * COMMANDS)
  } finally {
    redis.stop()
  }
}

/** What both sides have, a change of the store alone, and what must differ after `TYPE` of the key. */
const PLANTED = [
  ['rpush l a', 'lset l 0 b', /^lrange/],
  ['sadd s a', 'expireat s 55555555555', /^pexpiretime/],
  ['hset h a 1', 'hexpireat h 55555555555 FIELDS 1 a', /^hpexpiretime/],
  ['xgroup create x g 0 MKSTREAM', 'xgroup setid x g 1-0', /^xinfo/],
  ['zadd z 1 a', 'rename z e; rename e z', /^watch/],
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

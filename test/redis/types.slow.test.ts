import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Version } from '../../src/redis/reply.ts'
import { Random } from '../support/random.ts'
import { rounds, volume } from '../support/volumes.ts'
import { Alone } from './alone.ts'
import { endOf } from './conversation.ts'
import { randomCommand, UNORDERED } from './random-commands.ts'
import { RealRedis, redisProgram } from './real-redis.ts'

/**
 * Random commands of all types, here and at a real Redis: the same bytes come back. Each run draws the same ones: the
 * words of a rare error are no fault of a change. `EPAXOS_SEED=N` draws others.
 */
const test = suite('all types answer like a Redis beside them')

const COMMANDS = rounds(6500)
const AT_ONCE = 50
/** After so many, both begin without any keys. */
const FRESH = 5000

const program = redisProgram()
if (program === null) console.log('there is no Redis 8: see .ci/run')

/** Elements without an order, or pairs of them, are sorted. */
function sorted(name: string, reply: string): string {
  const parts = UNORDERED[name]
  if (parts === undefined || !'*~%'.includes(reply[0] as string)) return reply
  const start = reply.indexOf('\r\n') + 2
  const elements: string[] = []
  for (let at = start; at < reply.length; ) {
    let end = at
    for (let i = 0; i < parts; i++) end = endOf(reply, end)
    elements.push(reply.slice(at, end))
    at = end
  }
  return reply.slice(0, start) + elements.sort().join('')
}

for (const version of [2, 3] as const) {
  const title = `in version ${version} of the protocol`
  if (program === null) test.skip(title)
  else test(title, () => compare(program, version))
}

async function compare(program: string, version: Version): Promise<void> {
  const seed = Number(process.env.EPAXOS_SEED ?? 1)
  const random = new Random(seed)
  const [redis, alone] = [await RealRedis.start(program), new Alone()]
  try {
    await redis.ask([['hello', String(version)]])
    for (let sent = 0; sent < COMMANDS; sent += AT_ONCE) {
      const commands = Array.from({ length: AT_ONCE }, () => randomCommand(random))
      if (sent % FRESH === 0) commands[0] = ['flushall']
      const expected = await redis.ask(commands)
      for (const [at, args] of commands.entries()) {
        const [name = ''] = args
        const reply = alone.ask(args, version).toString('latin1')
        assert.is(sorted(name, reply), sorted(name, expected[at] as string), `${args.join(' ')}, EPAXOS_SEED=${seed}`)
      }
    }
    volume('commands compared with those of a real Redis', COMMANDS)
  } finally {
    redis.stop()
  }
}

test.run()

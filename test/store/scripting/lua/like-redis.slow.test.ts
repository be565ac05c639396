import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Interpreter } from '../../../../src/store/scripting/lua/interpreter.ts'
import { LocalClient } from '../../../server/redis/local-client.ts'
import { RealRedis, redisBinary } from '../../../server/redis/real-redis.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { requiring } from '../../../support/requirements.ts'
import { rounds } from '../../../support/volumes.ts'
import { LibraryCalls } from './library-calls.ts'
import { run } from './runs.ts'

const test = suite('the libraries of scripts, compared with Redis 8')
const binary = redisBinary()
const withRedis = requiring(test, 'Redis 8')

const SCRIPTS = rounds(400)

/** Redis keeps the settings of cjson from one script to the next. */
const DEFAULTS = `cjson.encode_sparse_array(false, 2, 10) cjson.encode_number_precision(14)
  cjson.encode_max_depth(1000) cjson.decode_max_depth(1000)
  cjson.encode_invalid_numbers(false) cjson.decode_invalid_numbers(true)`

const lua = new Interpreter('8.4.0')
let redis: RealRedis | null = null

test.before(async () => {
  if (binary !== null) redis = await RealRedis.start(binary)
})
test.after(() => redis?.stop())

for (const kind of ['encodeJson', 'decodeJson', 'pack', 'unpack', 'struct', 'numbers', 'result'] as const) {
  withRedis(`random scripts have the same replies: ${kind}`, async () => {
    const seed = freshSeed()
    const calls = new LibraryCalls(new Random(seed))
    for (let done = 0; done < SCRIPTS; done += 100) {
      const version = done % 200 === 0 ? 2 : 3
      const scripts = Array.from({ length: 100 }, () => `${DEFAULTS} ${calls[kind]()}`)
      const commands = [['hello', String(version)], ...scripts.map((script) => ['eval', script, '0'])]
      const [, ...replies] = await (redis as RealRedis).ask(commands)
      for (const [at, script] of scripts.entries()) {
        assert.is(run(lua, script, { version }).reply, replies[at], `seed ${seed}: ${script.slice(DEFAULTS.length)}`)
      }
    }
  })
}

withRedis('increments by Lua numbers store the same values', async () => {
  const script = `redis.call('hincrbyfloat', KEYS[1], 'price', 19.99) redis.call('incrby', KEYS[2], 1e17)
    return {redis.call('hget', KEYS[1], 'price'), redis.call('get', KEYS[2])}`
  const command = ['eval', script, '2', 'hash', 'counter']
  assert.equal([String(new LocalClient().ask(command))], await (redis as RealRedis).ask([command]))
})

withRedis('random numbers reach commands with the same value, and nearly always as the same text', async () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const script = "redis.call('set', KEYS[1], tonumber(ARGV[1])) return {ok = redis.call('get', KEYS[1])}"
  const commands = Array.from({ length: 10 * SCRIPTS }, () => {
    const digits = Array.from({ length: 1 + random.below(17) }, () => random.below(10)).join('')
    const range = random.pick([20, 290])
    return ['eval', script, '1', 'k', `${random.pick(['', '-'])}${digits}e${random.below(2 * range) - range}`]
  })
  const replies = await (redis as RealRedis).ask(commands)
  const client = new LocalClient()
  let different = 0
  for (const [at, command] of commands.entries()) {
    const [own, real] = [String(client.ask(command)), replies[at] as string]
    assert.is(Number(own.slice(1)), Number(real.slice(1)), `seed ${seed}: ${command.at(-1)}`)
    if (own !== real) different++
  }
  // Redis uses the Grisu2 algorithm, which misses the shortest form of a few numbers.
  assert.ok(different < commands.length / 50, `seed ${seed}: ${different} of ${commands.length} texts differ`)
})

test.run()

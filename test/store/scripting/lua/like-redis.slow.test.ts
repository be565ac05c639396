import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Interpreter } from '../../../../src/store/scripting/lua/interpreter.ts'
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

const lua = new Interpreter()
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

test.run()

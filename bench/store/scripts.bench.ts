/** Measures the CPU time of a script on a replica, excluding replication: `npm run bench -- scripts`. */
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import { KeyValueStore } from '../../src/server/redis/store.ts'
import { scriptCommand } from '../../src/store/encoding/script-command.ts'
import { meanMs } from '../harness/mean.ts'
import { type Run, runPart, type Step } from '../harness/part.ts'
import { type Row, round, type Tables } from '../harness/result.ts'

const PER_ROUND = 100

const LIMITER = `local count = redis.call('incr', KEYS[1])
if count == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end
return {count, redis.call('pttl', KEYS[1])}`

const UNLOCK = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"

const HASH = `for i = 1, 10 do redis.call('hset', KEYS[1], 'f' .. i, ARGV[1]) end
return redis.call('hgetall', KEYS[1])[1]`

const PACKING = 'local t = {} for i = 1, 100 do t[i] = 1000 * i end return #cmsgpack.unpack(cmsgpack.pack(t))'

const JOB = JSON.stringify({ id: 1, attempts: 0, name: 'App\\Jobs\\Mail', data: { text: 'word '.repeat(190) } })

const SCRIPTS = {
  'return 1': 'return 1',
  'unlock: 1 command': UNLOCK,
  'rate limiter: 2 commands': LIMITER,
  'a loop of 1000 rounds': 'local n = 0 for i = 1, 1000 do n = n + i end return n',
  '11 hash commands': HASH,
  'cjson: a job of 1 kB, decoded and encoded': 'return #cjson.encode(cjson.decode(ARGV[2]))',
  'cmsgpack: 100 numbers, packed and unpacked': PACKING,
}

await runPart('scripts', measure)

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const rows: Row[] = []
  const store = new KeyValueStore()
  const result = new ResultBuffer()
  const planned = Object.entries(SCRIPTS).map(([name, text]): Step => {
    const command = scriptCommand({
      text: Buffer.from(text),
      keys: [Buffer.from(name)],
      args: [Buffer.from('60000'), Buffer.from(JOB)],
      database: 0,
      seed: 1,
      version: 2,
      isReadOnly: false,
    })
    store.stamp(command, 0, command.length, Date.now)
    const work = () => {
      for (let i = 0; i < PER_ROUND; i++) {
        result.clear()
        result.begin()
        store.apply(command, 0, command.length, result)
      }
    }
    const run = () => {
      rows.push({ script: name, µs: round((meanMs(work, { smoke }) * 1000) / PER_ROUND) })
    }
    return { name, seconds: 0.4, run }
  })
  await steps(planned)
  return { scripts: rows }
}

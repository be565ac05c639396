/** Measures the CPU time of a script on a replica, excluding replication: `npm run bench -- scripts`. */
import { ResultBuffer } from '../src/consensus/execution/result-buffer.ts'
import { KeyValueStore } from '../src/server/redis/store.ts'
import { scriptCommand } from '../src/store/script-command.ts'
import { meanMs } from './mean.ts'
import { type Run, runPart, type Step } from './part.ts'
import { type Row, round, type Tables } from './result.ts'

const PER_ROUND = 100

const LIMITER = `local count = redis.call('incr', KEYS[1])
if count == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end
return {count, redis.call('pttl', KEYS[1])}`

const UNLOCK = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"

const SCRIPTS = {
  'return 1': 'return 1',
  'unlock: 1 command': UNLOCK,
  'rate limiter: 2 commands': LIMITER,
  'a loop of 1000 rounds': 'local n = 0 for i = 1, 1000 do n = n + i end return n',
  'the longest: without end': 'while true do end',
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
      args: [Buffer.from('60000')],
      database: 0,
      seed: 1,
      version: 2,
      isReadOnly: false,
    })
    store.stamp(command, 0, command.length, Date.now)
    const times = name.startsWith('the longest') ? 1 : PER_ROUND
    const work = () => {
      for (let i = 0; i < times; i++) {
        result.clear()
        result.begin()
        store.apply(command, 0, command.length, result)
      }
    }
    const run = () => {
      rows.push({ script: name, µs: round((meanMs(work, { smoke }) * 1000) / times) })
    }
    return { name, seconds: 0.4, run }
  })
  await steps(planned)
  return { scripts: rows }
}

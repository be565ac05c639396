/**
 * What the most common writes cost the state machine alone, and how long commands hold a turn on collections of a
 * million small entries while a checkpoint is being written: `npm run bench -- collections`.
 */
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import { dataCommand } from '../../src/store/encoding/data-command.ts'
import { KeyValueMachine } from '../../src/store/key-value/machine.ts'
import { LocalClient } from '../../test/server/redis/local-client.ts'
import { type Run, runPart, type Step } from '../harness/part.ts'
import { type Row, round, type Tables } from '../harness/result.ts'

const PER_COMMAND = 1000

const FILLS: { readonly [key: string]: (i: number) => readonly string[] } = {
  list: (i) => [`element:${i}`],
  hash: (i) => [`field:${i}`, `${i}`],
  set: (i) => [`member:${i}`],
  other: (i) => [`member:${2 * i}`],
  zset: (i) => [`${(i * 7919) % 1_000_003}`, `member:${i}`],
}
const ADDS: { readonly [key: string]: string } = {
  list: 'rpush',
  hash: 'hset',
  set: 'sadd',
  other: 'sadd',
  zset: 'zadd',
}

/** The commands run in this order. */
const COMMANDS = `lindex list 500000
lrange list 500000 500100
ltrim list 1000 -1000
rename list renamed
del renamed
hget hash field:500000
hrandfield hash 100
del hash
zrank zset member:500000
zrange zset 500000 500100
zrange zset 400000 400100 byscore
del zset
xinfo stream stream full
xpending stream group
xpending stream group - + 10 absent
xtrim stream maxlen 500000
xgroup destroy stream group
del stream
sunionstore union set
sunionstore union set other
copy set copied
del union copied`.split('\n')

const draw = () => `${Math.floor(Math.random() * 100_000)}`

/** Each makes the name and the arguments of the next command on one key. */
const WRITES: { readonly [name: string]: (i: number) => readonly [string, ...string[]] } = {
  'LPUSH and RPOP, short list': (i) => (i % 2 === 0 ? ['lpush', 'vvvvvvvv'] : ['rpop']),
  'LPUSH, long list': () => ['lpush', 'vvvvvvvv'],
  'HSET, 10 fields': (i) => ['hset', `f${i % 10}`, draw().padEnd(30)],
  'HSET, 100,000 fields': () => ['hset', `f${draw()}`, 'vvvvvvvv'],
  'ZADD, 100,000 members': () => ['zadd', draw(), `m${draw()}`],
  XADD: () => ['xadd', '*', 'f', 'vvvvvvvv'],
}

await runPart('collections', measure)

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const count = smoke ? 10_000 : 1_000_000
  const rows: Row[] = []
  const client = new LocalClient()
  const fills = Object.entries(FILLS).map(([key, entry]): Step => {
    const run = () => {
      for (let i = 0; i < count; i += PER_COMMAND) {
        const entries = Array.from({ length: PER_COMMAND }, (_, n) => entry(i + n)).flat()
        client.ask([ADDS[key] as string, key, ...entries])
      }
    }
    return { name: `a ${key}`, seconds: 5, run }
  })
  const stream = () => {
    for (let i = 1; i <= count; i++) client.ask(['xadd', 'stream', `${i}-1`, 'f', `${i}`])
    client.ask(['xgroup', 'create', 'stream', 'group', '0'])
    for (let i = 0; i < count; i += PER_COMMAND) {
      client.ask(['xreadgroup', 'group', 'group', 'busy', 'count', `${PER_COMMAND}`, 'streams', 'stream', '>'])
    }
  }
  const restart = () => {
    const snapshot = client.store.capture()
    const chunks = Array.from(snapshot.chunks, (chunk) => chunk.slice())
    snapshot.release()
    const { steps, finish } = new LocalClient().store.beginRestore(chunks)
    let [longestMs, beforeMs] = [0, performance.now()]
    const step = () => {
      longestMs = Math.max(longestMs, performance.now() - beforeMs)
      beforeMs = performance.now()
    }
    for (const _ of steps) step()
    finish()
    step()
    rows.push({ command: 'the longest step of a restart', ms: round(longestMs), reply: '' })
  }
  const each = () => {
    for (const line of COMMANDS) {
      const snapshot = client.store.capture()
      const chunks = snapshot.chunks[Symbol.iterator]()
      for (let i = 0; i < 50; i++) chunks.next()
      const before = process.cpuUsage()
      const reply = client.ask(line.split(' '))
      const { user, system } = process.cpuUsage(before)
      rows.push({ command: line, ms: round((user + system) / 1000), reply: reply.toString().slice(0, 30) })
      snapshot.release()
    }
  }
  const writes: Row[] = []
  const apply = () => {
    for (const [command, make] of Object.entries(WRITES)) writes.push({ command, cpuUs: applyCost(make, count / 4) })
  }
  await steps([
    { name: 'single writes', seconds: 10, run: apply },
    ...fills,
    { name: 'a stream', seconds: 15, run: stream },
    { name: 'a restart', seconds: 2, run: restart },
    { name: 'the commands', seconds: 10, run: each },
  ])
  return { writes, turns: rows }
}

/** The CPU time of one command in µs, with decoding, metering and the undo log. The first pass is not counted. */
function applyCost(make: (i: number) => readonly [string, ...string[]], count: number): number {
  const [store, result] = [new KeyValueMachine(), new ResultBuffer()]
  const pass = () => {
    const commands = Array.from({ length: count }, (_, i) => {
      const [name, ...args] = make(i)
      const command = dataCommand(name, ['key'], args, 2)
      store.stamp(command, 0, command.length, Date.now)
      return command
    })
    const before = process.cpuUsage()
    for (const command of commands) {
      result.clear()
      result.begin()
      store.apply(command, 0, command.length, result)
    }
    const { user, system } = process.cpuUsage(before)
    return round((user + system) / count)
  }
  pass()
  return pass()
}

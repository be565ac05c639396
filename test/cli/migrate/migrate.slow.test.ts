/** `EPAXOS_LIST_MB=100` runs the round trip and the interruptions with a list of that size. */
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { RespConnection } from '../../../src/cli/migrate/connection.ts'
import { Draft } from '../../../src/cli/migrate/draft.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../src/server/redis/index.ts'
import { Client, converse } from '../../server/redis/compatibility/conversation.ts'
import type { RealRedis } from '../../server/redis/real-redis.ts'
import { Cli, killAllCli, runCli, withFolder } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { HANG_MS } from '../../support/until.ts'
import { ask, before, cleanUp, startRedis, untilReply } from './redis-servers.ts'

const test = suite('epaxos export, and import --check')
const withRedis = requiring(test, 'Redis 8')

/** The number of elements of 1 kB in the large list. */
const LARGE = 1000 * Number(process.env.EPAXOS_LIST_MB ?? 1)
const DAY_MS = 86_400_000

let machine: KeyValueStore
let replicas: Replicas
let server: RedisServer

test.before.each(async () => {
  // A piece of the usual size exceeds this limit.
  const commandLimits = { maxReplyBytes: 500_000 }
  machine = new KeyValueStore()
  replicas = await Replicas.open({ count: 1, machine: () => machine, commandLimits })
  server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
})
test.after.each(async () => {
  await killAllCli()
  cleanUp()
  await replicas.close()
  await server.close()
})

const urlOf = (port: number) => `redis://127.0.0.1:${port}`
const importing = (redis: number, cluster = server.port) => ['import', urlOf(redis), '--to', urlOf(cluster)]
const exporting = (redis: number, cluster = server.port) => ['export', urlOf(redis), '--from', urlOf(cluster)]
const startDebuggable = () => startRedis('--enable-debug-command', 'yes')

async function assertRun(args: readonly string[], code: number, output: RegExp): Promise<void> {
  const result = await runCli(args)
  assert.is(result.code, code, result.stdout + result.stderr)
  assert.match(code === 4 ? result.stderr : result.stdout, output)
}

/** Calls `redis.call` with each of the Lua argument lists, for each `i` up to `count`. `kb` is a unique 1 kB string. */
async function repeat(redis: RealRedis, count: number, ...calls: string[]): Promise<void> {
  const body = calls.map((call) => `redis.call(${call})`).join(' ')
  const script = `for i = 1, ${count} do local kb = '<' .. i .. '>' .. string.rep('\\255', 1000) ${body} end`
  assert.equal(await redis.ask([['eval', script, '0']]), ['$-1\r\n'])
}

async function fillWithAllTypes(redis: RealRedis): Promise<void> {
  await ask(redis, 'select 15', 'set other database', 'select 0', `set text value px ${DAY_MS}`, 'set locks/a 1')
  await repeat(redis, LARGE, "'rpush', 'list', kb")
  await repeat(redis, 700, "'sadd', 'set', kb", "'zadd', 'zset', i % 7 / 3, i", "'hset', 'hash', i, kb")
  await repeat(redis, 1600, "'xadd', 'stream', math.floor(i / 12) .. '-*', 'job', i")
  await repeat(redis, 300, `'hpexpire', 'hash', ${DAY_MS} + i, 'fields', 1, i`, "'pfadd', 'sparse', i")
  await repeat(redis, 5000, "'pfadd', 'dense', i")
  await repeat(redis, 1, "'set', '\\255\\0', ''", "'set', '', kb")
  await ask(redis, `pexpire list ${DAY_MS}`, 'zadd zset inf top -inf bottom', `hsetex codes px ${DAY_MS} fields 1 a 1`)
  await ask(redis, 'xgroup create empty g $ mkstream', 'xgroup create stream late $', 'xgroup create stream g 0')
  await ask(redis, 'xreadgroup group g idle count 1500 streams stream >')
  const id = "math.floor(i / 12) .. '-' .. i % 12"
  await repeat(redis, 1500, `'xclaim', 'stream', 'g', 'c' .. i % 3, 0, ${id}, 'idle', 60000 + i, 'retrycount', i`)
  await ask(redis, 'xtrim stream minid 2', 'xdel stream 9-10 10-9 100-0', 'xack stream g 50-0')
}

/** The state of a Redis in its own words. `DEBUG DIGEST` covers all values, but no expiry times or consumer groups. */
async function stateOf(redis: RealRedis): Promise<string[]> {
  const fields = Array.from({ length: 400 }, (_, i) => i).join(' ')
  const ttls = [`hpexpiretime hash fields 400 ${fields}`, 'hpexpiretime codes fields 1 a']
  const lines = ['debug digest', ...ttls, 'xinfo stream stream full count 0', 'xinfo stream empty full']
  const replies = await redis.ask(lines.map((line) => line.split(' ')))
  return replies.map((reply) => reply.replace(/(seen-time|active-time|radix-tree-\w+)\r\n:-?\d+/g, ''))
}

withRedis('a round trip through a cluster that is at its memory limit reproduces the source', async () => {
  const [source, copy] = [await startDebuggable(), await startDebuggable()]
  await fillWithAllTypes(source)
  replicas.replica(0).setMemoryLimit(2 ** 30)
  const startMs = Date.now()
  await assertRun(importing(source.port), 0, /^14 keys +copied\n$/)
  const client = new Client(server.port)
  await client.ask('config set maxmemory 1mb')
  await client.untilReply(`append probe ${'v'.repeat(1000)}`, /OOM/)
  await client.ask('del probe')
  client.close()
  await assertRun(exporting(copy.port), 0, /^14 keys +copied\n$/)
  assert.equal(await stateOf(copy), await stateOf(source))
  for (const key of ['text', 'list']) {
    const expiryAt = async (redis: RealRedis) => Number((await ask(redis, `pexpiretime ${key}`)).slice(1))
    // A TTL is copied as a duration, so it moves by the time that it spends in transit.
    assert.ok(Math.abs((await expiryAt(copy)) - (await expiryAt(source))) <= Date.now() - startMs, key)
  }

  const uncounted = await ask(copy, 'debug digest')
  await ask(copy, 'pfcount sparse', 'pfcount dense')
  assert.is.not(await ask(copy, 'debug digest'), uncounted)
  await assertRun(exporting(copy.port), 0, /^14 keys +equal\n$/)

  await ask(copy, 'lmove list list right left', 'spop set', 'sadd set new', 'zadd zset 9 top', 'pfadd sparse x y z')
  await ask(copy, `hpexpire hash ${2 * DAY_MS} fields 1 7`, 'xclaim stream g c0 0 120-0 justid', 'set extra 1')
  await assertRun(exporting(copy.port), 1, /^8 keys +equal\n6 keys +differ.*\n1 keys +only in the target/)
  await ask(copy, 'del dense')
  await assertRun([...exporting(copy.port), '--replace', '--delete'], 0, /6 keys +replaced\n1 keys +deleted/)
  assert.equal(await stateOf(copy), await stateOf(source))
})

withRedis('after the program or a replica is killed halfway, in either direction, a rerun completes', () =>
  withFolder(async (folder) => {
    const ports = await freePorts(9)
    const address = (index: number) => `127.0.0.1:${ports[index]}`
    const start = (id: number) => {
      const own = `--id ${id} --client ${address(3 + id)} --redis ${address(6 + id)} --request-timeout-ms ${HANG_MS}`
      const peers = [0, 1, 2].map(address).join()
      return new Cli(['replica', ...own.split(' '), '--peers', peers, '--data', join(folder, String(id))])
    }
    const readyPort = async (id: number) => {
      const isReady = () =>
        fetch(`http://${address(3 + id)}/readyz`).then(
          ({ ok }) => ok,
          () => false,
        )
      const port = ports[6 + id] as number
      while (!(await isReady()) || (await converse(port, ['time']))[0]?.startsWith('-')) await pause(50)
      return port
    }
    const members = [0, 1, 2].map(start)
    const [source, copy] = [await startDebuggable(), await startDebuggable()]
    await repeat(source, LARGE, "'rpush', 'list', kb")

    /** Kills the victim, or else the program, as the middle of the list is sent to the target. */
    const interrupt = async (target: number, argsOf: (proxy: number) => string[], victim?: Cli) => {
      await converse(target, ['set list old'])
      const proxy = await before(target, '<half>', () => (victim ?? run).kill())
      const run: Cli = new Cli([...argsOf(proxy), '--replace'])
      assert.is((await run.exited()).code, victim === undefined ? null : 4, run.stderr)
    }
    // The marker is repeated, so that one copy arrives undivided.
    await ask(source, `lset list ${LARGE / 2} <half><half>`)

    const [first, second] = [await readyPort(0), await readyPort(1), await readyPort(2)]
    await interrupt(first, (proxy) => importing(source.port, proxy))
    assert.equal(await converse(second, ['get list', 'dbsize']), ['$3 old', ':2'])
    await interrupt(first, (proxy) => importing(source.port, proxy), members[0])
    assert.equal(await converse(await readyPort(1), ['get list']), ['$3 old'])
    await assertRun([...importing(source.port, second), '--replace'], 0, /^1 keys +replaced\n$/)
    assert.equal(await converse(second, ['dbsize']), [':1'])

    start(0)
    await readyPort(0)
    await interrupt(copy.port, (proxy) => exporting(proxy, second), members[1])
    assert.equal(await converse(copy.port, ['get list']), ['$3 old'])
    await readyPort(0)
    await interrupt(copy.port, (proxy) => exporting(proxy, first))
    assert.equal(await converse(copy.port, ['get list', 'dbsize']), ['$3 old', ':2'])
    await assertRun([...exporting(copy.port, first), '--replace'], 0, /^1 keys +replaced\n$/)
    assert.is(await ask(copy, 'debug digest'), await ask(source, 'debug digest'))
  }),
)

withRedis('a hash is copied although all fields of its first piece expire on the way', async () => {
  const copy = await startRedis()
  const connection = await RespConnection.open(new URL(urlOf(copy.port)), {})
  const draft = new Draft(connection.ask, Buffer.from('hash'))
  await draft.append([{ command: 'HSET', args: ['gone', '1'], expiryMs: 1 }])
  await draft.append([{ command: 'HSET', args: ['kept', '1'] }])
  assert.ok(await draft.finish(false))
  await draft.publish(Number.POSITIVE_INFINITY, false)
  connection.close()
  assert.equal(await converse(copy.port, ['hkeys hash', 'pttl hash']), ['*1 $4 kept', ':-1'])
})

withRedis('a user who may not delete keys can export collections', async () => {
  const copy = await startRedis()
  await ask(copy, 'acl setuser default -del')
  await converse(server.port, ['hset short a 1', 'hset timed a 1', `pexpire timed ${DAY_MS}`])
  await assertRun(exporting(copy.port), 0, /^2 keys +copied\n$/)
  assert.equal(await converse(copy.port, ['pttl short', 'dbsize']), [':-1', ':2'])
})

test('large commands of one turn are not gathered in one buffer', async () => {
  const connection = await RespConnection.open(new URL(urlOf(server.port)), {})
  const reply = connection.ask(['SET', 'large', Buffer.alloc(1 << 20)])
  const { bytesWritten } = connection
  await reply
  connection.close()
  assert.ok(bytesWritten > 1 << 20)
})

withRedis('a run that is killed with many keys in flight leaves only whole keys, and a rerun completes', async () => {
  const [source, copy] = [await startDebuggable(), await startDebuggable()]
  const hashes = ["'hset', 'h' .. i, 'a', i, 'b', i", "'hset', 't' .. i, 'a', i", `'pexpire', 't' .. i, ${DAY_MS}`]
  await repeat(source, 1500, "'set', 's' .. i, i", ...hashes)
  const sizeOf = async () => Number((await converse(server.port, ['dbsize']))[0]?.slice(1))
  const run = new Cli(importing(source.port))
  while ((await sizeOf()) < 1000) await pause(5)
  await run.kill()
  // A partial key would differ, and a temporary one would be only in the target.
  await assertRun(importing(source.port), 0, /^\d+ keys +copied\n\d+ keys +equal\n$/)
  assert.is(await sizeOf(), 4500)
  await assertRun([...exporting(copy.port), '--gentle'], 0, /^4500 keys +copied\n$/)
  assert.is(await ask(copy, 'debug digest'), await ask(source, 'debug digest'))
  assert.ok(Number(/cmdstat_scan:calls=(\d+)/.exec(await ask(copy, 'info commandstats'))?.[1]) > 30)
})

withRedis('a key that appears in the target meanwhile is compared, and overwritten only with --replace', async () => {
  const source = await startRedis()
  await ask(source, 'mset text new same 1', 'hset short a new', 'hset timed a new', `pexpire timed ${DAY_MS}`)
  const run = async (flags: readonly string[], code: number, output: RegExp) => {
    await converse(server.port, ['flushall'])
    const appear = () => converse(server.port, ['mset text old same 1', 'hset short b old', 'set timed old'])
    await assertRun([...importing(source.port, await before(server.port, 'NX', appear)), ...flags], code, output)
    return await converse(server.port, ['get text', 'hkeys short', 'type timed', 'dbsize'])
  }
  assert.equal(await run([], 1, /^1 keys +equal\n3 keys +differ.*\n$/), ['$3 old', '*1 $1 b', '+string', ':4'])
  assert.equal(await run(['--replace'], 0, /^1 keys +equal\n3 keys +replaced\n$/), ['$3 new', '*1 $1 a', '+hash', ':4'])
})

withRedis('a key whose type or length changes after it was measured is copied as it is then', async () => {
  const [source, copy] = [await startDebuggable(), await startDebuggable()]
  await ask(source, 'mset grows 1 list 1 gone 1', 'hset text a 1')
  const change = () => ask(source, `setbit grows ${2 ** 24} 1`, 'del list gone', 'rpush list a', 'set text 1')
  await assertRun(importing(await before(source.port, 'GET', change)), 0, /^3 keys +copied\n$/)
  await assertRun(exporting(copy.port), 0, /^3 keys +copied\n$/)
  assert.is(await ask(copy, 'debug digest'), await ask(source, 'debug digest'))
})

withRedis('many sparse bitmaps are exported a few at a time', async () => {
  const copy = await startRedis()
  await converse(
    server.port,
    Array.from({ length: 40 }, (_, i) => `setbit bitmap${i} ${2 ** 23 + i} 1`),
  )
  await ask(copy, 'config set slowlog-log-slower-than 0 slowlog-max-len 10000')
  await assertRun(exporting(copy.port), 0, /^40 keys +copied\n$/)
  // A copy is in flight at least from its write to the last piece that is read back. The log has the newest first.
  let [inFlight, most] = [0, 0]
  for (const [word] of (await ask(copy, 'slowlog get -1')).matchAll(/SETRANGE|1310719/g)) {
    inFlight += word === 'SETRANGE' ? -1 : 1
    most = Math.max(most, inFlight)
  }
  assert.ok(inFlight === 0 && most > 0 && most <= 8, `${most} at once`)
})

withRedis(
  'a list that changes between two pieces is reported, and is not copied, like one that is deleted',
  async () => {
    const copy = await startRedis()
    const during = (line: string) => before(copy.port, 'RPUSH', () => converse(server.port, [line]))
    await converse(server.port, [`rpush queue ${Array.from({ length: 300 }, (_, i) => i).join(' ')}`])
    await assertRun(exporting(await during('lpop queue')), 1, /^1 keys +changed while/)
    assert.is(await ask(copy, 'dbsize'), ':0\r\n')
    await ask(copy, 'rpush queue earlier')
    await assertRun([...exporting(await during('lpop queue')), '--replace'], 1, /^1 keys +changed while/)
    assert.is(await ask(copy, 'lrange queue 0 -1'), '*1\r\n$7\r\nearlier\r\n')
    await ask(copy, 'flushall')
    await assertRun(exporting(await during('del queue')), 0, /^0 keys +copied\n$/)
    assert.is(await ask(copy, 'dbsize'), ':0\r\n')
  },
)

withRedis('a value is never copied with the TTL of the value that replaces it', async () => {
  const copy = await startRedis()
  await converse(server.port, ['set token old ex 1000'])
  const from = await before(server.port, 'PTTL', () => converse(server.port, ['set token new']))
  await assertRun(['export', urlOf(copy.port), '--from', urlOf(from)], 0, /^1 keys +copied\n$/)
  assert.equal([await ask(copy, 'get token'), await ask(copy, 'ttl token')], ['$3\r\nnew\r\n', ':-1\r\n'])
})

withRedis('keys without a Redis name, and pending entries beyond the last ID, are not dropped silently', async () => {
  const copy = await startRedis()
  await converse(server.port, ['set "" 1', 'set "\\xffa" 1', 'set locks/a 1'])
  await assertRun(exporting(copy.port), 0, /^3 keys +copied/)
  for (const key of [[0xff], [0xff, 0, 1], [0xff, 16, 1]]) await replicas.replica(0).put(Uint8Array.from(key), '1')
  await assertRun(exporting(copy.port), 1, /3 keys +not copied/)

  const delivered = ['xadd s 1 f v', 'xadd s 2 f v', 'xgroup create s g 0', 'xreadgroup group g c streams s >']
  await converse(server.port, ['flushall', ...delivered, 'xtrim s maxlen 0', 'xsetid s 1'])
  await assertRun(exporting(copy.port), 1, /1 keys +refused/)
})

withRedis('fails if the target lacks a database, evicts keys, or is a replica', async () => {
  const copy = await startRedis('--databases', '2', '--maxmemory-policy', 'allkeys-random')
  await converse(server.port, ['set a 1', 'select 2', 'set b 1'])
  await assertRun(exporting(copy.port), 4, /failed to select database 2/)

  await converse(server.port, ['select 2', 'move b 1'])
  const evict = () => ask(copy, 'config set maxmemory 1', 'ping', 'config set maxmemory 0')
  await assertRun(exporting(await before(copy.port, 'SET', evict)), 4, /has evicted keys/)

  const primary = await startRedis('--repl-diskless-sync-delay', '0')
  await ask(copy, `replicaof 127.0.0.1 ${primary.port}`)
  await untilReply(copy, 'info replication', /master_link_status:up/)
  await assertRun(exporting(copy.port), 4, /the target must be a primary/)
})

withRedis('long strings and long keys make a round trip, without their runs of zeros', async () => {
  const [source, copy] = [await startDebuggable(), await startDebuggable()]
  await repeat(source, 3000, "'append', 'dense', kb")
  await ask(source, `setbit sparse ${2 ** 27} 1`, 'setbit sparse 7 1', `setbit zeros ${2 ** 24 - 1} 0`)
  await ask(source, `setbit ${'k'.repeat(8192)} ${2 ** 23} 1`, `pexpire dense ${DAY_MS}`)
  await assertRun(['import', urlOf(source.port), '--check'], 0, /\nwarnings +none/)
  await assertRun(importing(source.port), 0, /^4 keys +copied\n$/)
  await assertRun(exporting(copy.port), 0, /^4 keys +copied\n$/)
  assert.is(await ask(copy, 'debug digest'), await ask(source, 'debug digest'))
  assert.match(await ask(copy, 'ttl dense'), /^:86\d{3}\r/)
  assert.match(await ask(copy, 'info commandstats'), /cmdstat_setrange:calls=16,/)

  await ask(source, 'append zeros \0')
  await assertRun([...importing(source.port), '--replace'], 0, /^3 keys +equal\n1 keys +replaced\n$/)
  await ask(source, 'setbit sparse 50000000 1')
  // The first piece changes after it was read, and before the last one is.
  const port = await before(server.port, 'SETRANGE', () => ask(source, 'setbit sparse 8 1'))
  await assertRun([...importing(source.port, port), '--replace'], 1, /^3 keys +equal\n1 keys +changed/)
})

withRedis(
  'import --check lists what is unsupported, and a plain import warns of the keys that it refuses',
  async () => {
    const source = await startRedis('--databases', '17', '--enable-debug-command', 'yes')
    const check = ['import', urlOf(source.port), '--check']
    await ask(source, `set ${'k'.repeat(8192)} 1`, 'hset hash a 1', 'xadd stream * a 1', 'debug sleep 0')
    await assertRun(importing(source.port), 0, /^3 keys +copied/)
    await assertRun(check, 0, /\nwarnings +none\nnotes +unsupported administrative command DEBUG: 1 calls\n$/)

    const [large, long] = ['v'.repeat(2 ** 20 + 1), 'k'.repeat(8191)]
    await ask(source, 'geoadd geo 1 1 a', 'geoadd geo 2 2 b', 'client tracking off', 'object freq hash')
    await ask(source, 'config set maxmemory-policy allkeys-lru', `set page ${large}`, 'select 1', `set ${long} 1`)
    await ask(source, `rpush list ${'a '.repeat(200)}${large}`, `xgroup create named ${long} 0 mkstream`)
    await ask(source, `xadd wide *${` f ${large.slice(1)}`.repeat(4)}`)
    const warnings = [
      'unsupported command GEOADD: 2 calls',
      'unsupported command CLIENT TRACKING: 1 calls',
      'unsupported command OBJECT FREQ: 1 calls',
      'unsupported eviction policy allkeys-lru: 0 keys evicted; a full cluster refuses writes instead',
      'cannot copy a group or consumer name above 256 bytes: 1 keys, such as database 1: "named"',
      `cannot copy a name above 8190 bytes: 1 keys, such as database 1: "${long.slice(0, 199)}…"`,
      'cannot copy a stream entry above 4194304 bytes: 1 keys, such as database 1: "wide"',
      'cannot copy an element above 1048576 bytes: 1 keys, such as database 1: "list"',
    ]
    const checked = await runCli(check)
    assert.equal([checked.code, /\nwarnings +(.*)\nnotes/s.exec(checked.stdout)?.[1]?.split(/\n +/)], [1, warnings])
    assert.match(checked.stdout, /3 of type stream\n +3 of type string\n +1 of type zset\ndata +6\.0 MiB/)

    await converse(server.port, ['config set maxmemory 5mb'])
    const { stdout, stderr } = await runCli(importing(source.port))
    const expected = [...warnings, '6.0 MiB of data exceed the memory limit of 5.0 MiB']
    const lines = stderr.split('\n').filter((line) => !line.includes('checking the source'))
    assert.equal(
      lines.slice(0, expected.length),
      expected.map((warning) => `epaxos: warning: ${warning}`),
    )
    assert.match(stdout, /^2 keys +copied\n3 keys +equal\n4 keys +refused\n$/)

    await ask(source, 'select 16', 'set far 1', 'acl setuser default -hscan')
    await assertRun(check, 1, /a database above 15: 1 keys.*unreadable contents \(NOPERM\): 1 keys/s)
  },
)

test.run()

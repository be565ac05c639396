import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../src/server/redis/index.ts'
import { converse } from '../../server/redis/compatibility/conversation.ts'
import { randomCommand } from '../../server/redis/compatibility/random-commands.ts'
import { RealRedis, redisBinary } from '../../server/redis/real-redis.ts'
import { type CliResult, killAllCli, runCli } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { Random } from '../../support/random.ts'
import { canRun } from '../../support/requirements.ts'
import { volume } from '../../support/volumes.ts'

const test = suite('epaxos import')

const NAMES = ['h', 'l', 's', 'z', 'x', 'a', 'b', 'c']
/** These choose other databases, or all keys. */
const OTHER = /^(select|swapdb|move|flush|rename|copy)/i

if (canRun('imports from Redis', 'Redis 8')) {
  const program = redisBinary() as string
  let redis: RealRedis
  let replicas: Replicas
  let server: RedisServer

  const run = (...flags: readonly string[]): Promise<CliResult> => {
    const to = `redis://127.0.0.1:${server.port}`
    return runCli(['import', `redis://127.0.0.1:${redis.port}`, '--to', to, ...flags])
  }

  test.before(async () => {
    redis = await RealRedis.start(program)
    replicas = await Replicas.open({ count: 1, machine: () => new KeyValueStore() })
    server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
  })
  test.after(async () => {
    killAllCli()
    redis.stop()
    await replicas.close()
    await server.close()
  })

  test('copies keys of all types as they are, and again only what differs', async () => {
    const seed = Number(process.env.EPAXOS_SEED ?? 1)
    const random = new Random(seed)
    for (let round = 0; round < 60; round++) {
      const commands = Array.from({ length: 100 }, () => randomCommand(random)).filter(
        ([name = '']) => !OTHER.test(name),
      )
      const renames = NAMES.map((name) => ['rename', name, `${name}:${round}`])
      await redis.ask([['select', String(round % 3)], ...commands, ...renames])
    }
    // Large ones are copied in pieces, and a consumer keeps what it has not acknowledged.
    const many = Array.from({ length: 2000 }, (_, i) => String(i))
    await redis.ask([
      ['select', '5'],
      ['rpush', 'long', ...many],
      ['pexpire', 'long', '600000'],
      ['hset', 'wide', ...many],
      ['hpexpire', 'wide', '600000', 'fields', '1', '8'],
      ...[1, 2, 3].map((id) => ['xadd', 'work', `${id}-0`, 'job', String(id)]),
      ['xgroup', 'create', 'work', 'workers', '0'],
      ['xreadgroup', 'group', 'workers', 'ann', 'count', '2', 'streams', 'work', '>'],
    ])
    const [keyspace = ''] = await redis.ask([['info', 'keyspace']])
    const keys = [...keyspace.matchAll(/keys=(\d+)/g)].reduce((sum, [, count]) => sum + Number(count), 0)
    const first = await run()
    assert.equal([first.code, first.stdout], [0, `${`${keys} keys`.padEnd(12)} copied\n`], `EPAXOS_SEED=${seed}`)
    assert.equal((await run()).stdout, `${`${keys} keys`.padEnd(12)} equal\n`)
    volume('keys copied from a real Redis', keys)

    await redis.ask([
      ['lpop', 'long'],
      ['del', 'wide'],
      ['set', 'new', '1'],
      ['xack', 'work', 'workers', '1-0'],
    ])
    const second = await run()
    assert.is(second.code, 1)
    assert.match(second.stdout, /^1 keys +copied\n.*equal\n2 keys +differ.*\n1 keys +only in the target/s)
    assert.match(second.stderr, /differ.*database 5: "long"/)
    assert.match(second.stderr, /only in the target.*database 5: "wide"/)
    const third = await run('--replace', '--delete')
    assert.match(third.stdout, /equal\n2 keys +replaced\n1 keys +deleted from the target\n$/)
    assert.is((await run()).code, 0)
  })

  /** Both stores are empty afterwards, but for what the commands make in the Redis. */
  const begin = async (commands: readonly (readonly string[])[]) => {
    await redis.ask([['flushall'], ['select', '0'], ...commands])
    await converse(server.port, ['flushall'])
  }
  const copies = (count: number, bytes: number) => Array.from({ length: count }, () => 'v'.repeat(bytes))

  test('copies long elements in pieces that a command holds, and compares more than a reply holds', async () => {
    await begin([['rpush', 'long', ...copies(1000, 35_000)]])
    assert.match((await run()).stdout, /^1 keys +copied\n$/)
    assert.equal(await converse(server.port, ['llen long']), [':1000'])
    await redis.ask([['lpop', 'long']])
    assert.match((await run()).stdout, /^1 keys +differ/)
    assert.match((await run('--replace')).stdout, /^1 keys +replaced\n$/)
    assert.equal(await converse(server.port, ['llen long']), [':999'])
  })

  test('leaves a key as it was if a piece of the new one is refused', async () => {
    await begin([['rpush', 'list', ...copies(600, 1), ...copies(1, 2 << 20)]])
    await converse(server.port, ['rpush list old'])
    assert.match((await run('--replace')).stdout, /^1 keys +refused\n$/)
    assert.equal(await converse(server.port, ['llen list', 'dbsize']), [':1', ':1'])
  })

  test('publishes no part of a short collection that has a refused element', async () => {
    const [large = ''] = copies(1, 2 << 20)
    // The last list needs two commands.
    await begin([
      ['rpush', 'list', 'a', large],
      ['hset', 'hash', 'a', '1', 'b', large],
      ['zadd', 'zset', '1', 'a', '2', large],
      ['rpush', 'two', ...copies(2, 600_000), large],
    ])
    await converse(server.port, ['rpush list old'])
    assert.match((await run('--replace')).stdout, /^4 keys +refused\n$/)
    assert.equal(await converse(server.port, ['lrange list 0 -1', 'dbsize']), ['*1 $3 old', ':1'])
  })
}

test('a key that expires while it is read is not copied without its TTL', async () => {
  const INFO = '$16\r\n# Keyspace\r\ndb0:'
  const responses = { INFO, SELECT: '+OK', SCAN: '*2\r\n$1\r\n0\r\n*1\r\n$4\r\nlock', TYPE: '+string' }
  const ending = { ...responses, PTTL: ':0', GET: '$1\r\nv', MEMORY: ':1', STRLEN: ':1', EXISTS: ':1', PING: '+PONG' }
  const source = createServer((socket) => {
    socket.on('error', () => {})
    socket.on('data', (asked) => {
      for (const [name] of String(asked).matchAll(new RegExp(Object.keys(ending).join('|'), 'g'))) {
        socket.write(`${ending[name as keyof typeof ending]}\r\n`)
      }
    })
  }).listen(0, '127.0.0.1')
  await once(source, 'listening')
  const replicas = await Replicas.open({ count: 1, machine: () => new KeyValueStore() })
  const server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
  try {
    const from = `redis://127.0.0.1:${(source.address() as AddressInfo).port}`
    assert.is((await runCli(['import', from, '--to', `redis://127.0.0.1:${server.port}`])).code, 0)
    assert.equal(await converse(server.port, ['exists lock']), [':0'])
  } finally {
    source.close()
    await replicas.close()
    await server.close()
  }
})

test('reports an invalid command line, and an unreachable server', async () => {
  for (const args of [[], ['http://127.0.0.1:1'], ['redis://h', '--to', 'h:1']]) {
    assert.is((await runCli(['import', ...args])).code, 2)
  }
  const { code, stderr } = await runCli(['import', 'redis://127.0.0.1:1'])
  assert.is(code, 4)
  assert.match(stderr, /127\.0\.0\.1:1: .*ECONNREFUSED/)

  const outsider = createServer((socket) => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n')).listen(0, '127.0.0.1')
  await once(outsider, 'listening')
  const { port } = outsider.address() as AddressInfo
  const other = await runCli(['import', `redis://:secret@127.0.0.1:${port}`])
  outsider.close()
  assert.equal(
    [other.code, other.stderr],
    [4, `epaxos: import: 127.0.0.1:${port}: invalid RESP reply: not a Redis server\n`],
  )
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { serveClients } from '../../../src/server/http/server.ts'
import { TABLE } from '../../../src/server/redis/commands/index.ts'
import { serveRedis } from '../../../src/server/redis/index.ts'
import { ShardMap } from '../../../src/server/shards.ts'
import { cacheCommand } from '../../../src/store/encoding/script-command.ts'
import { ask, cleanUp, startRedis, startRedisCluster } from '../../cli/migrate/redis-servers.ts'
import { runCli } from '../../support/cli.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { requiring } from '../../support/requirements.ts'
import { rejects } from '../../support/throws.ts'
import { converse } from '../redis/compatibility/conversation.ts'
import { LocalClient } from '../redis/local-client.ts'
import type { RealRedis } from '../redis/real-redis.ts'
import { HALVES, type OpenShard, openShards } from './shards.ts'

const test = suite('the ports of two shards')
const withRedis = requiring(test, 'Redis 8')

// The key b belongs to the first shard, and a to the second.
let low: OpenShard
let high: OpenShard

const say = async ({ redisPort }: OpenShard, ...lines: string[]) => (await converse(redisPort, lines)).at(-1) as string
const urlOf = (port: number) => `redis://127.0.0.1:${port}`

test.before(async () => {
  const commands = { touch: { keys: (key: string) => [key], run: () => ({ values: [1], result: 1 }) } }
  ;[low, high] = await openShards(HALVES, { commands })
})
test.after.each(async () => {
  cleanUp()
  for (const shard of [low, high]) await say(shard, 'flushall')
})
test.after(async () => void (await Promise.all([low.close(), high.close()])))

test('HTTP, the CLI and the client library refuse a key of another shard, and name its address', async () => {
  const address = new RegExp(`slot 15495.* 127.0.0.1:${high.redisPort}`)
  for (const method of ['PUT', 'GET', 'DELETE']) {
    const response = await fetch(`${low.url}/kv/a`, { method })
    assert.is(response.status, 421)
    assert.match(await response.text(), address)
  }
  const { code, stderr } = await runCli(['put', 'a', '1', '--url', low.url])
  assert.is(code, 4)
  assert.match(stderr, address)
  const client = await connect([low.url])
  try {
    const refused = [
      client.put('a', '1'),
      client.get('a', { consistency: 'stale' }),
      client.hash('a').set({ f: 'v' }),
      client.call('touch', 'a'),
      client.transaction({ if: [{ key: 'a', absent: true }], then: [{ put: 'c', value: '1' }] }),
      client.transaction({ if: [{ key: 'c', absent: true }], then: [], else: [{ put: 'a', value: '1' }] }),
    ]
    // The client sends these in one batch, and only the foreign keys fail.
    await Promise.all([client.put('b', '1'), ...refused.map((call) => rejects(call, ['wrong_shard', address]))])
    await rejects(client.execute(cacheCommand(Buffer.from('return 1'))), ['bad_command', /only on its Redis port/])
    assert.equal((await client.keys()).keys, ['b'])
  } finally {
    await client.close()
  }
})

test('only the shard with slot 0 has locks and elections', async () => {
  const [first, second] = [await connect([low.url]), await connect([high.url])]
  const refusal = ['wrong_shard', new RegExp(`locks and elections .*:${low.redisPort}`)] as const
  try {
    for (const name of ['a', 'b', '{a}']) {
      await (await first.lock(name)).release()
      await rejects(second.lock(name), refusal)
      await rejects(second.elect(name), refusal)
      await rejects(second.leaders(name).next(), refusal)
    }
  } finally {
    await Promise.all([first.close(), second.close()])
  }
})

test('a shard serves no port without its map', async () => {
  const options = { host: '127.0.0.1', port: 0 }
  await rejects(serveClients(low.replica, options), ['configuration', /an entry for 0-8191/])
  await rejects(serveRedis(low.replica, options), ['configuration', /an entry for 0-8191/])
})

test('only channels that need no other shard are available', async () => {
  for (const line of ['publish b m', 'subscribe b', 'psubscribe *', 'subscribe +switch-master b'])
    assert.match(await say(low, line), /^-ERR .*SPUBLISH/)
  for (const line of ['ssubscribe b', 'psubscribe __keyspace@0__:*', 'subscribe +switch-master +sdown'])
    assert.match(await say(low, line), /^\*3/)
})

test('commands without keys work on every shard, and READONLY leaves reads linearizable', async () => {
  for (const shard of [low, high]) {
    assert.match(await say(shard, 'time'), /^\*2/)
    assert.match(await say(shard, 'hello'), 'mode $7 cluster')
    assert.match(await say(shard, 'readonly', 'client info'), 'flags=N')
  }
})

test('an import merges shards, and reads a cluster with a single entry at the given address', async () => {
  const [merged] = await openShards(['0-16383'])
  // As behind a tunnel, the address in the map is unreachable.
  const tunnel = await serveRedis(merged.replica, { host: '127.0.0.1', port: 0, shards: ['0-16383=127.0.0.1:1'] })
  const copy = async (from: number, to: number) => {
    const { stdout, stderr } = await runCli(['import', urlOf(from), '--to', urlOf(to)])
    return stdout + stderr
  }
  try {
    await say(low, 'rpush b 1')
    await say(high, 'select 3', 'hset a f 1')
    assert.match(await copy(low.redisPort, tunnel.port), /^2 keys +copied\n/)
    assert.match(await copy(tunnel.port, high.redisPort), /^1 keys +equal\n/)
  } finally {
    await merged.close()
    await tunnel.close()
  }
})

withRedis('hash slots, key positions and the shapes of the replies equal those of Redis', async () => {
  const [redis] = (await startRedisCluster(['0 16383'])) as [RealRedis]
  const client = new LocalClient(undefined, ShardMap.parse('shop', ['0-16383=one:1']))
  const seed = freshSeed()
  const random = new Random(seed)
  const commands = Array.from({ length: 10_000 }, (_, at) => {
    const key = random.bytes(random.below(30))
    const withBraces = key.map((byte) => (random.chance(0.3) ? random.pick([0x7b, 0x7d]) : byte))
    return ['cluster', 'keyslot', at % 2 === 0 ? key : withBraces]
  })
  assert.equal(
    commands.map((command) => String(client.ask(command))),
    await redis.ask(commands),
    `seed ${seed}`,
  )

  // A client needs the positions only if the keys are not movable. Only Redis counts the patterns of SORT_RO as keys.
  const keysOf = (reply: string) => /movablekeys|(:-?\d+\r\n){3}/.exec(reply)?.[0]
  for (const { name } of TABLE.commands.filter(({ name }) => name !== 'sentinel' && name !== 'sort_ro'))
    assert.is(
      keysOf(String(client.ask(['command', 'info', name]))),
      keysOf(await ask(redis, `command info ${name}`)),
      name,
    )

  const shapeOf = (reply: string) => reply.match(/^([*%]\d+|[:$]|slots|nodes|id|port|ip|endpoint|role|health)/gm)
  await ask(redis, 'hello 3')
  for (const name of ['slots', 'shards'])
    assert.equal(shapeOf(String(client.ask(['cluster', name], 3))), shapeOf(await ask(redis, `cluster ${name}`)))
})

withRedis('a Redis Cluster of three primaries is imported into two shards, and exported again', async () => {
  const nodes = await startRedisCluster()
  const forms = ['set key# #', 'rpush key# # x', 'hset {tag#}key f #', 'zadd key}{}# # m', 'xadd locks/# 1-1 f #']
  // Each node accepts the keys of its own slots.
  const writes = Array.from({ length: 500 }, (_, at) => (forms[at % forms.length] as string).replaceAll('#', `${at}`))
  for (const node of nodes) await ask(node, ...writes)
  const source = urlOf((nodes[1] as RealRedis).port)
  let total = 0
  for (const shard of [low, high]) {
    const { code, stdout } = await runCli(['import', source, '--to', urlOf(shard.redisPort), '--delete'])
    const size = Number((await say(shard, 'dbsize')).slice(1))
    assert.equal([code, stdout.replace(/ +/g, ' ')], [0, `${size} keys copied\n`])
    total += size
  }
  assert.is(total, 500)
  const single = urlOf((await startRedis()).port)
  assert.match((await runCli(['export', single, '--from', urlOf(low.redisPort)])).stdout, /^500 keys +copied\n$/)
  assert.match((await runCli(['export', single, '--from', source])).stdout, /^500 keys +equal\n$/)
})

test.run()

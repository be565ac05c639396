import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { Replica as ConsensusReplica } from '../../../src/consensus/node/replica.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { Replica } from '../../../src/embedded/replica.ts'
import { serveClients } from '../../../src/server/http/server.ts'
import { TABLE } from '../../../src/server/redis/commands/index.ts'
import { serveRedis } from '../../../src/server/redis/index.ts'
import { ShardMap } from '../../../src/server/shards.ts'
import { getCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { cacheCommand } from '../../../src/store/encoding/script-command.ts'
import { ask, cleanUp, startRedis, startRedisCluster } from '../../cli/migrate/redis-servers.ts'
import { runCli } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { requiring } from '../../support/requirements.ts'
import { rejects, throws } from '../../support/throws.ts'
import { until } from '../../support/until.ts'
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

test('a replica and a client in its process refuse a key of another shard', async () => {
  const refusal = ['wrong_shard', /slot 15495.* not to shop.slots-0-8191/] as const
  const [{ replica }, client] = [low, await connect(low.replica)]
  try {
    const calls: Promise<unknown>[] = [replica, replica.withSignal(new AbortController().signal), client].flatMap(
      (store) => [
        store.put('a', '1'),
        store.get('a'),
        store.get('a', { consistency: 'stale' }),
        store.delete('a'),
        store.transaction({ if: [{ key: 'c', absent: true }], then: [], else: [{ put: 'a', value: '1' }] }),
      ],
    )
    calls.push(replica.call('touch', 'a'), client.call('touch', 'a'), client.hash('a').set({ f: 'v' }))
    calls.push(replica.propose(putCommand('a', '1'), { session: 'own', first: 1, acknowledged: 0 }))
    await Promise.all([client.put('b', '1'), ...calls.map((call) => rejects(call, refusal))])
    throws(() => replica.readStale(getCommand('a')), refusal)
    await replica.propose(putCommand('c', '1'), { session: 'own', first: 1, acknowledged: 0 })
    assert.equal((await client.keys()).keys, ['b', 'c'])
    // A prefix is not a key: a watch covers the shard, whatever the slot of its prefix.
    await replica.put('a{b}', '1', { ttlMs: 60_000 })
    for (const store of [replica, client]) {
      const changes = store.watch('a', { present: true })[Symbol.asyncIterator]()
      assert.is((await changes.next()).value?.key, 'a{b}')
      await changes.return()
    }
    await client.expire('a{b}', 1)
    await until(async () => (await say(low, 'dbsize')) === ':2', 'the key to expire')
  } finally {
    await client.close()
  }
})

test('only the shard with slot 0 grants a lock to a client in its process', async () => {
  const [first, second] = [await connect(low.replica), await connect(high.replica)]
  const refusal = ['wrong_shard', /locks and elections belong to the shard with slot 0/] as const
  try {
    const lease = await first.lock('printer')
    await rejects(second.lock('printer'), refusal)
    await rejects(second.elect('printer'), refusal)
    await rejects(second.leaders('printer').next(), refusal)
    await rejects(high.replica.watch('locks/').batches().next(), refusal)
    await lease.release()
  } finally {
    await Promise.all([first.close(), second.close()])
  }
})

test('a shard without ports refuses keys too, and a state machine that is not the store refuses none', async () => {
  const ports = await freePorts(3)
  const optionsFor = (at: number) =>
    ({ id: 0, peers: [`127.0.0.1:${ports[at]}`], cluster: 'shop.slots-0-8191', durability: 'memory' }) as const
  const inner = new KeyValueStore()
  const wrapper = {
    footprint: inner.footprint.bind(inner),
    apply: inner.apply.bind(inner),
    snapshot: inner.snapshot.bind(inner),
    restore: inner.restore.bind(inner),
    keyspace: inner.keyspace,
  }
  const patient = { requestTimeoutMs: 30_000 }
  const replicas = await Promise.all([
    ConsensusReplica.open({ ...optionsFor(0), ...patient, machine: new KeyValueStore(), ordered: true }),
    Replica.open({ ...optionsFor(1), ...patient, machine: wrapper }),
    Replica.create({ ...optionsFor(2), requestTimeoutMs: 20, machine: new KeyValueStore() }),
  ])
  const [ordered, custom, unstarted] = replicas
  try {
    await ordered.ready()
    const put = (key: string, value: string) => ordered.propose(putCommand(key, value))
    await Promise.all([put('b', 'first'), rejects(put('a', 'second'), 'wrong_shard'), put('b', 'third')])
    assert.match(Buffer.from(await ordered.query(getCommand('b'))).toString(), /third$/)
    await custom.propose(putCommand('a', '1'))
    // A command may be valid at a cluster version that the replica does not know yet, so the call must wait.
    await rejects(unstarted.propose(Uint8Array.of(0x7e)), 'not_ready')
    await rejects(unstarted.put('a', '1'), 'wrong_shard')
    const misnamed = { ...optionsFor(2), cluster: 'shop.slots-8192-16384', machine: new KeyValueStore() }
    await rejects(Replica.create(misnamed), ['configuration', /invalid hash slots/])
  } finally {
    await Promise.all(replicas.map((replica) => replica.close()))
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
    assert.match(
      await copy(tunnel.port, high.redisPort),
      /^1 keys +equal\n1 keys +skipped: they belong to other shards\n/,
    )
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
    const skipped = `${500 - size} keys skipped: they belong to other shards\n`
    assert.equal([code, stdout.replace(/ +/g, ' ')], [0, `${size} keys copied\n${skipped}`])
    total += size
  }
  assert.is(total, 500)
  const single = urlOf((await startRedis()).port)
  assert.match((await runCli(['export', single, '--from', urlOf(low.redisPort)])).stdout, /^500 keys +copied\n$/)
  assert.match((await runCli(['export', single, '--from', source])).stdout, /^500 keys +equal\n$/)
})

test.run()

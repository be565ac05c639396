import { writeFileSync } from 'node:fs'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Ask } from '../../../src/cli/migrate/connection.ts'
import { Server } from '../../../src/cli/migrate/server.ts'
import { readStream } from '../../../src/cli/migrate/streams.ts'
import { connect } from '../../../src/client/index.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../src/server/redis/index.ts'
import { converse } from '../../server/redis/compatibility/conversation.ts'
import type { RealRedis } from '../../server/redis/real-redis.ts'
import { type CliResult, killAllCli, runCli } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { isAvailable, requiring } from '../../support/requirements.ts'
import { rejects } from '../../support/throws.ts'
import {
  ask,
  before,
  cleanUp,
  cleanups,
  newFolder,
  startProxy,
  startRedis,
  startRedisCluster,
  untilReply,
} from './redis-servers.ts'

const test = suite('epaxos import checks its source and its copies')
const withRedis = requiring(test, 'Redis 8')

let replicas: Replicas
/** The Redis ports of two replicas of the target cluster. */
let servers: [RedisServer, RedisServer]

test.before(async () => {
  replicas = await Replicas.open({ machine: () => new KeyValueStore() })
  const serve = (id: number) => serveRedis(replicas.replica(id), { host: '127.0.0.1', port: 0 })
  servers = [await serve(0), await serve(1)]
})
test.before.each(async () => void (await target('flushall')))
test.after.each(cleanUp)
test.after(async () => {
  await killAllCli()
  await replicas.close()
  await Promise.all(servers.map((server) => server.close()))
})

/** Sends commands to the target cluster, and resolves with their replies. */
function target(...lines: string[]): Promise<string[]> {
  return converse(servers[0].port, lines)
}

function runImport(from: number, flags: readonly string[] = [], to = servers[0].port): Promise<CliResult> {
  return runCli(['import', `redis://127.0.0.1:${from}`, '--to', `redis://127.0.0.1:${to}`, ...flags])
}

/** Checks that `import --delete` from the port fails with the message, and deletes nothing. */
async function assertRefused(port: number, message: RegExp): Promise<void> {
  await target('set precious 1')
  const { code, stderr } = await runImport(port, ['--replace', '--delete'])
  assert.equal([code, ...(await target('get precious'))], [4, '$1 1'])
  assert.match(stderr, message)
}

const idOf = async (node: RealRedis) => (await ask(node, 'cluster myid')).split('\r\n')[1]

withRedis('copies all of a Redis Cluster from any node, and deletes only what no node has', async () => {
  const nodes = await startRedisCluster()
  const [first] = nodes as [RealRedis]
  // Each node accepts the keys of its own slots.
  const writes = Array.from({ length: 300 }, (_, i) => (i % 2 === 0 ? `set key${i} ${i}` : `rpush key${i} ${i}`))
  for (const node of nodes) await ask(node, ...writes)
  await target('set stale 1')
  const { code, stdout } = await runImport(first.port, ['--delete'])
  assert.equal([code, ...(await target('dbsize'))], [0, ':300'])
  assert.match(stdout, /^300 keys +copied\n1 keys +deleted from the target\n$/)
  assert.match((await runImport((nodes[2] as RealRedis).port, ['--delete'])).stdout, /^300 keys +equal\n$/)
})

withRedis('a Redis Cluster gets one warning from --check, and is refused as the target of an export', async () => {
  const [node] = (await startRedisCluster(['0 16383'])) as [RealRedis]
  const url = `redis://127.0.0.1:${node.port}`
  assert.match((await runCli(['import', url, '--check'])).stdout, /\nwarnings +the source is a Redis Cluster.*\nnotes/)
  const { code, stderr } = await runCli(['export', url, '--from', `redis://127.0.0.1:${servers[0].port}`])
  assert.equal([code, stderr.includes('the target must be a single server')], [4, true])
})

withRedis('refuses a Redis Cluster that moves a slot, also during the import, or that has lost a primary', async () => {
  const [first, second, third] = (await startRedisCluster()) as [RealRedis, RealRedis, RealRedis]
  await ask(second, `cluster setslot 6000 migrating ${await idOf(third)}`)
  await assertRefused(first.port, /is moving slots/)
  await ask(second, 'cluster setslot 6000 stable')

  const move = `cluster setslot 6000 node ${await idOf(third)}`
  const moveSlot = () => Promise.all([first, second, third].map((node) => ask(node, move)))
  const { code, stderr } = await runImport(first.port, ['--delete'], await before(servers[0].port, 'SCAN', moveSlot))
  assert.equal([code, ...(await target('dbsize'))], [4, ':1'])
  assert.match(stderr, /the slots of the Redis Cluster have moved/)

  third.stop()
  await assertRefused(first.port, new RegExp(`127.0.0.1:${third.port}: `))
})

withRedis('refuses a Redis Cluster in which the address of a node leads to another node', async () => {
  const [first, second] = (await startRedisCluster()) as [RealRedis, RealRedis]
  await ask(second, `config set cluster-announce-port ${first.port}`)
  await untilReply(first, 'cluster slots', new RegExp(`(:${first.port}\\r.*){2}`, 's'))
  await assertRefused(first.port, /is not the node \w+ that announces this address/)
})

withRedis('refuses a Redis Cluster with unassigned slots', async () => {
  const [node] = (await startRedisCluster(['0 5460'])) as [RealRedis]
  await assertRefused(node.port, /serves only 5461 of 16384 slots/)
})

withRedis(
  'refuses a replica that has not synced or has lost its primary, and copies from one that is in sync',
  async () => {
    const primary = await startRedis('--requirepass', 'secret', '--repl-diskless-sync-delay', '0')
    await ask(primary, 'auth secret', 'set greeting hello')
    // The replica cannot sync until it knows the password.
    const replica = await startRedis('--replicaof', '127.0.0.1', String(primary.port))
    await assertRefused(replica.port, /is a replica that is not in sync/)

    await ask(replica, 'config set masterauth secret')
    await untilReply(replica, 'info replication', /master_link_status:up/)
    assert.is((await runImport(replica.port, ['--delete'])).code, 0)
    assert.equal(await target('keys *'), ['*1 $8 greeting'])

    primary.stop()
    await untilReply(replica, 'info replication', /master_link_status:down/)
    await assertRefused(replica.port, /is a replica that is not in sync/)
  },
)

withRedis('deletes nothing if the source starts to replicate another data set during the import', async () => {
  const [source, empty] = [await startRedis(), await startRedis('--repl-diskless-sync-delay', '0')]
  await ask(source, 'set precious 1')
  const port = await before(source.port, 'EXISTS', async () => {
    await ask(source, `replicaof 127.0.0.1 ${empty.port}`)
    await untilReply(source, 'info replication', /master_link_status:up/)
  })
  await assertRefused(port, /has a new replication ID/)
})

withRedis('refuses a Sentinel', async () => {
  const file = join(newFolder(), 'sentinel.conf')
  writeFileSync(file, '')
  await assertRefused((await startRedis(file, '--sentinel')).port, /is a Sentinel/)
})

withRedis('refuses a server that is loading its data', async () => {
  const slowly = ['--key-load-delay', '100000', '--loading-process-events-interval-bytes', '1024']
  const source = await startRedis('--enable-debug-command', 'yes', '--rdbcompression', 'no', ...slowly)
  await ask(source, 'debug populate 5000 key 1024')
  const reloader = connectTcp(source.port, '127.0.0.1').on('error', () => {})
  cleanups.push(() => reloader.destroy())
  reloader.write('debug reload\r\n')
  await untilReply(source, 'info persistence', /\nloading:1/)
  await assertRefused(source.port, /is still loading its data/)
})

withRedis('refuses a source that does not identify itself', async () => {
  const source = await startRedis('--rename-command', 'INFO', '')
  await assertRefused(source.port, /cannot be checked, because INFO failed/)
})

withRedis('refuses the target cluster itself, also through another replica', async () => {
  await assertRefused(servers[1].port, /the source and the target are the same/)
})

withRedis('a database in --to is refused unless it is that of the source, and nothing is deleted', async () => {
  const source = await startRedis()
  await target('set precious 1')
  const run = (from: string, to: string) => {
    const urls = [`redis://127.0.0.1:${source.port}${from}`, '--to', `redis://127.0.0.1:${servers[0].port}${to}`]
    return runCli(['import', ...urls, '--delete'])
  }
  const codes = [(await run('/0', '/3')).code, (await run('', '/3')).code, (await run('/3', '/3')).code]
  assert.equal([...codes, ...(await target('get precious'))], [2, 2, 0, '$1 1'])
})

withRedis(
  '--delete reaches the databases that the source cannot select, such as all but 0 of a Redis Cluster',
  async () => {
    const [node] = (await startRedisCluster(['0 16383'])) as [RealRedis]
    for (const source of [node, await startRedis('--databases', '2')]) {
      await ask(source, 'set stale 0')
      await target('set stale 0', 'select 3', 'set stale 3')
      const { code, stdout } = await runImport(source.port)
      assert.equal([code, stdout.includes('only in the target')], [1, true])
      assert.is((await runImport(source.port, ['--delete'])).code, 0)
      assert.equal(await target('dbsize', 'select 3', 'dbsize'), [':1', '+OK', ':0'])
    }
  },
)

withRedis('deletes nothing in a database that the user of the source may not select', async () => {
  const source = await startRedis()
  await ask(source, 'acl setuser default -select')
  await assertRefused(source.port, /NOPERM/)
})

withRedis(
  'logs in at each node of a Redis Cluster as the user of the URL, with the password of REDISCLI_AUTH',
  async () => {
    const nodes = await startRedisCluster()
    for (const node of nodes) {
      await ask(node, 'set a 1', 'set b 1', 'set c 1', 'acl setuser ann on >secret ~* +@all', 'acl setuser default off')
    }
    const urls = [`redis://ann@127.0.0.1:${nodes[0]?.port}`, '--to', `redis://127.0.0.1:${servers[0].port}`]
    const { code, stdout } = await runCli(['import', ...urls], { env: { REDISCLI_AUTH: 'secret' } })
    assert.equal([code, stdout.replace(/ +/g, ' ')], [0, '3 keys copied\n'])
  },
)

withRedis('a password with a bare percent sign is wrong usage', async () => {
  const source = await startRedis()
  const { code, stderr } = await runCli(['import', `redis://:50%off@127.0.0.1:${source.port}`])
  assert.equal([code, stderr.includes('%25'), stderr.includes('50%off')], [2, true, false])
})

withRedis(
  '--replace --delete leaves locks and their tokens, also if the source has keys with their names',
  async () => {
    const source = await startRedis()
    await ask(source, 'set locks/job/token 0')
    const db = await connect(replicas.urls)
    try {
      const lock = await db.lock('job', { ttlMs: 600_000 })
      assert.match((await runImport(source.port, ['--replace', '--delete'])).stdout, /^1 keys +copied\n$/)
      await rejects(db.lock('job', { waitMs: 0 }), 'held')
      await lock.release()
      assert.is((await db.lock('job')).token, 2)
    } finally {
      await db.close()
    }
  },
)

withRedis('copies pending entries that were deleted or trimmed from their stream', async () => {
  const source = await startRedis()
  for (const key of ['some', 'trimmed', 'emptied']) {
    const entries = [8, 9, 10, 11].map((id) => `xadd ${key} ${id}-0 job ${id}`)
    await ask(source, ...entries, `xgroup create ${key} g 0`, `xreadgroup group g ann streams ${key} >`)
  }
  await ask(source, 'xtrim some maxlen 3', 'xdel some 10-0', 'xtrim trimmed maxlen 1', 'xtrim emptied maxlen 0')
  assert.match((await runImport(source.port)).stdout, /^3 keys +copied\n$/)
  for (const key of ['some', 'trimmed', 'emptied']) {
    const lines = [`xpending ${key} g`, `xrange ${key} - +`]
    assert.equal(await target(...lines), await converse(source.port, lines))
  }
})

withRedis('a message that XNACK has released can be claimed at once, and the others keep their times', async () => {
  const source = await startRedis()
  const ids = Array.from({ length: 600 }, (_, at) => `${at + 1}-0`)
  await ask(source, ...ids.map((id) => `xadd jobs ${id} a b`), 'xgroup create jobs g 0')
  await ask(source, 'xreadgroup group g ann count 5 streams jobs >', 'xreadgroup group g zoe streams jobs >')
  const released = ids.filter((_, at) => at % 50 !== 1)
  await ask(source, `xnack jobs g fail ids ${released.length} ${released.join(' ')}`, 'xnack jobs g fatal ids 1 3-0')
  assert.match((await runImport(source.port)).stdout, /^1 keys +copied\n$/)
  assert.match((await runImport(source.port)).stdout, /^1 keys +equal\n$/)
  const [summary, fatal, claimed] = await target(
    'xpending jobs g',
    'xpending jobs g 3-0 3-0 1',
    'xautoclaim jobs g eve 3600000 0 count 1000 justid',
  )
  assert.match(summary as string, /ann \$1 1 .* epaxos:released \$3 588 .* zoe \$2 11$/)
  assert.match(fatal as string, / :1000000000$/)
  assert.match(claimed as string, ' *588 ')
})

withRedis('a message that is released while its group is read stays pending', async () => {
  const source = await startRedis()
  await ask(source, ...[1, 2, 3].map((id) => `xadd jobs ${id}-0 a b`), 'xgroup create jobs g 0')
  await ask(source, 'xreadgroup group g ann streams jobs >', 'xnack jobs g fail ids 1 1-0')
  const server = await Server.open(new URL(`redis://127.0.0.1:${source.port}`), {})
  const releasing: Ask = async (line) => {
    if (String(line.at(-1)) === 'ann') await ask(source, 'xnack jobs g fail ids 1 3-0')
    return server.ask(line)
  }
  const claimed = []
  for await (const items of readStream(releasing, Buffer.from('jobs'))) {
    claimed.push(...items.filter(({ command }) => command === 'XCLAIM').map(({ args }) => args[3]))
  }
  server.close()
  assert.equal(claimed, ['1-0', '2-0', '3-0'])
})

withRedis('a hash field that expires while its hash is read is not copied without its TTL', async () => {
  const source = await startRedis()
  await ask(source, 'hset session name ada code 1234', 'hpexpire session 600000 fields 1 code')
  const port = await before(source.port, 'HPEXPIRETIME', () => ask(source, 'hpexpire session 0 fields 1 code'))
  assert.is((await runImport(port)).code, 0)
  assert.equal(await target('hkeys session'), ['*1 $4 name'])
})

withRedis('a slow copy does not extend a TTL', async () => {
  const source = await startRedis()
  await ask(source, 'rpush list a', 'pexpire list 600000')
  assert.is((await runImport(source.port, [], await before(servers[0].port, 'RPUSH', () => pause(4000)))).code, 0)
  const leftMs = Number((await ask(source, 'pttl list')).slice(1))
  const [copy = ''] = await target('pttl list')
  assert.ok(Number(copy.slice(1)) < leftMs + 2000, `${copy} against ${leftMs}`)
})

withRedis('a key that reads back differently is not reported as copied', async () => {
  const source = await startRedis()
  await ask(source, 'zadd scores 1234.5 ada')
  const port = await startProxy(servers[0].port, 'ZADD', async (request) => request.replace('1234.5', '1234.6'))
  const { code, stdout, stderr } = await runImport(source.port, [], port)
  assert.is(code, 1)
  assert.match(stdout, /^1 keys +written, but read back differently\n$/)
  assert.match(stderr, 'database 0: "scores"')
})

withRedis('a collection whose first pieces were flushed during the copy does not appear', async () => {
  const source = await startRedis()
  // The last element reaches the target well after the first piece.
  const elements = [...new Array(30).fill('x'.repeat(100_000)), 'last']
  await ask(source, `rpush list ${elements.join(' ')}`)
  const port = await before(servers[0].port, 'last', async () => {
    while ((await target('dbsize'))[0] === ':0') await pause(20)
    await target('flushall')
  })
  const { code, stdout } = await runImport(source.port, [], port)
  assert.equal([code, ...(await target('dbsize'))], [1, ':0'])
  assert.match(stdout, /^1 keys +refused\n$/)
})

if (isAvailable('Redis 8')) test.run()

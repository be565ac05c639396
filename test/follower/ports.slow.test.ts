import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Connection, type ConnectionOptions } from '../../src/client/connection/connection.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { encodeFollowRequest } from '../../src/consensus/node/followers/messages.ts'
import { ask } from '../../src/follower/member-links.ts'
import * as epaxos from '../../src/index.ts'
import { Client } from '../server/redis/compatibility/conversation.ts'
import { withFolder } from '../support/cli.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { freePorts } from '../support/ports.ts'
import { rejects } from '../support/throws.ts'
import { until } from '../support/until.ts'

const test = suite('the ports of a follower')

const SECRET = 'the secret of the cluster'
const FOLLOWER_SECRET = 'the secret of the followers'
const ANN = { user: 'ann', password: 'the password of ann' }
const AS_ANN = `ann:${ANN.password}`
const LOOPBACK = { host: '127.0.0.1', port: 0 }

const machine = () => new epaxos.KeyValueStore()

async function http(url: string, line: string, bearer: string, body?: string, more = {}): Promise<string> {
  const [method = '', path] = line.split(' ')
  const headers = { ...(bearer && { authorization: `Bearer ${bearer}` }), ...more }
  const response = await fetch(url + path, { method, headers, ...(body !== undefined && { body }) })
  return `${response.status} ${await response.text()}`
}

async function openFollower(follow: readonly string[], options: Partial<epaxos.ReplicaOptions>) {
  const replica = await epaxos.Replica.open({ follow, machine: machine(), requestTimeoutMs: 30_000, ...options })
  const [web, resp] = [await epaxos.serveClients(replica, LOOPBACK), await epaxos.serveRedis(replica, LOOPBACK)]
  const clients: Client[] = []
  return {
    replica,
    url: `http://127.0.0.1:${web.port}`,
    redis: () => clients[clients.push(new Client(resp.port)) - 1] as Client,
    async [Symbol.asyncDispose]() {
      for (const client of clients) client.close()
      await replica.close()
      await Promise.all([web.close(), resp.close()])
    },
  }
}

let members: Replicas
/** It has only the follower secret. */
let follower: Awaited<ReturnType<typeof openFollower>>

const addUser = (name: string, roles: string[], url = members.url(0), secret = SECRET) =>
  http(url, `PUT /users/${name}`, secret, JSON.stringify({ roles, password: ANN.password }))

test.before(async () => {
  members = await Replicas.open({ machine, durability: 'fsync', secret: SECRET, followerSecret: FOLLOWER_SECRET })
  await addUser('ann', ['write:a'])
  await addUser('root', ['admin'])
  follower = await openFollower([members.url(0)], { followerSecret: FOLLOWER_SECRET })
  await follower.replica.ready()
})

test.after(async () => {
  await follower[Symbol.asyncDispose]()
  await members.close()
})

test('HTTP and the library write as their own user, and exactly once across follower and member', async () => {
  const session = { 'epaxos-session': 's', 'epaxos-request': '1' }
  for (const url of [follower.url, members.url(1), follower.url])
    assert.match(await http(url, 'POST /kv/a1/increment', AS_ANN, '', session), /^200 \D*1\D*$/)
  assert.is(await http(follower.url, 'GET /kv/a1?consistency=stale', AS_ANN), '200 1')
  assert.match(await http(follower.url, 'PUT /kv/b', AS_ANN, 'v'), /^403/)
  // The follower has never seen the password of this user, only a proof.
  await using client = await epaxos.connect(follower.url, { ...ANN, user: 'root', learn: false })
  assert.equal(await Promise.all([1, 2, 3].map(() => client.increment('b'))), [1, 2, 3])
  assert.is(await client.get('b'), '3')
})

test('admits neither the follower secret, nor a secret that it cannot verify, nor a client without one', async () => {
  for (const secret of [FOLLOWER_SECRET, SECRET, '']) {
    assert.match(await http(follower.url, 'GET /kv/a1?consistency=stale', secret), /^401/)
    await rejects(Connection.open(follower.url, { openTimeoutMs: 30_000, ...(secret && { secret }) }), 'unauthorized')
  }
  assert.match(await follower.redis().ask('get a1'), /^-NOAUTH/)
  // The application has no login either, so the members refuse it.
  await rejects(follower.replica.put('a', 'v'), 'unauthorized')
})

test('accepts a cluster secret only if the members do', async () => {
  await using right = await openFollower(members.urls, { followerSecret: FOLLOWER_SECRET, secret: SECRET })
  const options = { followerSecret: FOLLOWER_SECRET, secret: 'another secret', followLogin: ANN }
  await using wrong = await openFollower(members.urls, options)
  await Promise.all([right.replica.ready(), wrong.replica.ready()])
  assert.match(await http(right.url, 'PUT /kv/b', SECRET, 'v'), /^204/)
  assert.match(await http(wrong.url, 'GET /kv/b?consistency=stale', 'another secret'), /^401/)
  assert.match(wrong.replica.status().warnings.join(), 'the members refuse a cluster secret')
  await wrong.replica.put('a2', 'v')
  await rejects(wrong.replica.put('b', 'v'), 'forbidden')
})

test('the follower secret admits only the stream, and a user not even that', async () => {
  const report = { type: 'keep', name: 'x\n', known: { format: 17, machine: 0 }, ageMs: 0, isWatched: false } as const
  const open = (options: ConnectionOptions) => Connection.open(members.url(0), { openTimeoutMs: 30_000, ...options })
  const [own, root] = [await open({ secret: FOLLOWER_SECRET }), await open({ ...ANN, user: 'root' })]
  const codeOf = (group: Uint8Array, consistency: 'log' | 'stale') =>
    new Promise((resolve) => own.send(group, (r) => resolve(r.outcome === 'done' ? 'done' : r.code), { consistency }))
  assert.is(await codeOf(epaxos.encodeGroup([epaxos.putCommand('a', 'v')]), 'log'), 'forbidden')
  assert.is(await codeOf(epaxos.encodeGroup([epaxos.getCommand('a')]), 'stale'), 'forbidden')
  assert.match(await http(members.url(0), 'GET /status', FOLLOWER_SECRET), /^401/)
  await rejects(ask(root, report), 'forbidden')
  // The follower's stream is open on another connection.
  await rejects(ask(own, { type: 'more', sentMs: 0 }), 'not_ready')
  const whole = encodeFollowRequest(report)
  for (const end of [5, 32, 33, 40, whole.length - 1]) assert.is(await codeOf(whole.slice(0, end), 'log'), 'malformed')
  await ask(own, report)
  assert.ok(
    members
      .replica(0)
      .status()
      .followers.some(({ name }) => name === 'x?'),
  )
  for (const link of [own, root]) link.close()
})

test('a follower that the members refuse says why, and serves no client', async () => {
  await using refused = await openFollower(members.urls, { followerSecret: 'not their secret' })
  await using open = await openFollower(members.urls, {})
  for (const { replica, url, redis } of [refused, open]) {
    await until(() => /both need the same follower secret/.test(replica.notReady ?? ''), 'the reason')
    for (const bearer of ['', AS_ANN]) assert.match(await http(url, 'GET /status', bearer), /^503/)
    assert.match(await redis().ask('info'), /^-LOADING/)
  }
})

test('a follower and a client say what is wrong with a path, a peer port or a Redis port', async () => {
  const resp = await epaxos.serveRedis(members.replica(0), LOOPBACK)
  try {
    for (const [url, why] of [
      [`${members.url(0)}/status`, /must have no path/],
      [`http://127.0.0.1:${members.peerPort(0)}`, /may be a peer port/],
      [`http://127.0.0.1:${resp.port}`, /may be a Redis port/],
    ] as const) {
      await rejects(epaxos.connect(url, { openTimeoutMs: 30_000 }), ['unreachable', why])
      await using lost = await openFollower([url], { followerSecret: FOLLOWER_SECRET })
      await until(() => why.test(lost.replica.notReady ?? ''), `the reason for ${url}`)
    }
  } finally {
    await resp.close()
  }
})

test('a follower that reaches itself at a URL that it does not advertise says so', async () => {
  for (const secret of [{}, { followerSecret: FOLLOWER_SECRET }]) {
    const [port] = (await freePorts(1)) as [number]
    const follow = [`http://127.0.0.1:${port}`]
    await using replica = await epaxos.Replica.open({ follow, machine: machine(), ...secret })
    const web = await epaxos.serveClients(replica, { ...LOOPBACK, port })
    const saysSo = () => /a follower, perhaps this one/.test(replica.notReady ?? '')
    await until(saysSo, 'the reason').finally(() => web.close())
  }
})

test('Redis clients read, and get an error that names a member for the rest', async () => {
  const client = follower.redis()
  assert.is(await client.ask(`auth root "${ANN.password}"`), '+OK')
  const { replica } = follower
  await members.replica(1).put('r', 'v')
  assert.equal([await client.ask('get r'), await client.ask('mget r r')], ['$1 v', '*2 $1 v $1 v'])
  await members.replica(1).put('r2', 'v')
  assert.is(await client.ask('keys r2'), '*1 $2 r2')
  assert.match(await client.ask('scan 0 match r2 count 1000'), 'r2')
  const limited = follower.redis()
  await limited.ask(`auth ann "${ANN.password}"`)
  await members.replica(2).put('a9', 'v')
  assert.is(await limited.ask('keys ?9*'), '*1 $2 a9')
  assert.is(await limited.ask('keys r*'), '*0')
  client.write('multi\r\nget r\r\nexists r2\r\nexec\r\n')
  assert.is((await client.replies(4))[3], '*2 $1 v :1')
  await client.ask('readonly')
  const forwarded = replica.metrics().followerForwarded
  assert.is(await client.ask('get r'), '$1 v')
  assert.is(replica.metrics().followerForwarded, forwarded)
  const refused = {
    '-READONLY': [
      'set r x',
      'lpop l',
      'blpop l 1',
      'getex r',
      'flushall',
      'xreadgroup group g c streams s >',
      'spublish c m',
    ],
    '-ERR': ['subscribe chat', 'psubscribe *', 'client list', 'config set notify-keyspace-events A maxmemory 1'],
    '-IDONTKNOW': ['sentinel get-master-addr-by-name mymaster'],
  }
  for (const [prefix, commands] of Object.entries(refused)) {
    for (const command of commands) {
      client.write(`${command}\r\n`)
      assert.match((await client.replies(1))[0] as string, new RegExp(`^${prefix} .*use a member, such as http://127`))
    }
  }
  assert.match(await client.ask('role'), /^\*5 \$5 slave \$9 127.0.0.1 :\d+ \$9 connected/)
  assert.match(await client.ask('info replication'), 'role:slave')
  assert.match(await client.ask('hello'), '$7 replica')
})

test('read-only scripts run for any reader, and neither write nor publish', async () => {
  await addUser('reader', ['read:s'])
  const client = follower.redis()
  assert.is(await client.ask(`auth reader "${ANN.password}"`), '+OK')
  await members.replica(1).put('s', 'v')
  assert.is(await client.ask(`eval_ro "return redis.call('get', KEYS[1])" 1 s`), '$1 v')
  const sha = (await client.ask(`script load "return redis.call('strlen', ARGV[1])"`)).slice(-40)
  assert.is(await client.ask(`evalsha_ro ${sha} 0 s`), ':1')
  assert.match(await client.ask(`evalsha_ro ${sha} 0 r`), /^-/)
  await client.ask(`auth root "${ANN.password}"`)
  for (const name of ['set', 'publish'])
    assert.match(await client.ask(`eval_ro "return redis.call('${name}', 's', 'x')" 0`), /^-ERR Write commands are not/)
  // A key is no option.
  assert.is(await client.ask('xread streams block 0'), '*-1')
})

async function asRoot(): Promise<Client> {
  const client = follower.redis()
  assert.is(await client.ask(`auth root "${ANN.password}"`), '+OK')
  return client
}

test('EVAL and EVALSHA run as reads, and get READONLY if the script writes', async () => {
  const client = await asRoot()
  await members.replica(1).put('t', 'v')
  const read = `"return {redis.call('get', KEYS[1]), redis.call('strlen', ARGV[1])}"`
  assert.is(await client.ask(`eval ${read} 1 t t`), '*2 $1 v :1')
  const sha = (await client.ask(`script load ${read}`)).slice(-40)
  assert.is(await client.ask(`evalsha ${sha} 1 t undeclared`), '*2 $1 v :0')
  assert.match(await client.ask(`evalsha ${'0'.repeat(40)} 0`), /^-NOSCRIPT/)
  const refusal = /-READONLY .*scripts that write: use a member, such as http:..127/
  for (const call of ["call('set', 't', 'x')", "pcall('del', 't')", "call('publish', 't', 'x')"])
    assert.match(await client.ask(`eval "return redis.${call}" 1 t`), refusal)
  assert.match(await client.ask(`eval "return redis.call('lrange', 't', 0, 1)" 1 t`), /^-WRONGTYPE/)
  client.write(`multi\r\nevalsha ${sha} 1 t t\r\neval "return redis.call('del', 't')" 1 t\r\nexec\r\n`)
  assert.match((await client.replies(4))[3] as string, /^\*2 \*2 \$1 v :1 -READONLY/)
  assert.is(await members.replica(0).get('t'), 'v')
})

test('TIME rises on a connection, also between scripts, and for a user who may read little', async () => {
  const client = follower.redis()
  await client.ask(`auth ann "${ANN.password}"`)
  client.write(`time\r\ntime\r\neval "return redis.call('time')" 0\r\n`.repeat(20))
  const times = (await client.replies(60)).map((reply) => {
    const [, seconds, us] = /^\*2 \$10 (\d+) \$\d (\d+)$/.exec(reply) ?? assert.unreachable(reply) ?? []
    return 1e6 * Number(seconds) + Number(us)
  })
  assert.equal(times, times.toSorted())
})

test('XREAD BLOCK returns what is there, waits for an entry, and times out', async () => {
  await using db = await epaxos.connect(members.url(1), { secret: SECRET })
  const [client, other] = [follower.redis(), await asRoot()]
  await client.ask(`auth ann "${ANN.password}"`)
  const first = await db.stream('a-log').add({ n: '1' })
  assert.match(await client.ask('xread block 0 streams a-log 0'), first)
  assert.is(await client.ask('xread block 20 streams a-log $'), '*-1')
  assert.match(await client.ask('xread block 0 streams b-log $'), /^-NOPERM/)
  for (const streams of ['a-log $', 'a-none a-log 0 $']) {
    client.write(`xread block 0 streams ${streams}\r\n`)
    await until(async () => /blocked_clients:1/.test(await other.ask('info clients')), 'the client to block')
    const id = await db.stream('a-log').add({ n: '2' })
    assert.match((await client.replies(1))[0] as string, new RegExp(`^\\*1 \\*2 \\$5 a-log \\*1 .*${id}`))
  }
})

test('a follower that is cut off does not report that it is loading, and fails its reads at once', async () => {
  const one = await Replicas.open({ count: 1, machine, durability: 'fsync' })
  await using lost = await openFollower(one.urls, {})
  await lost.replica.ready().finally(() => one.close())
  await until(() => /behind/.test(lost.replica.notReady ?? ''), 'it to lag')
  const client = lost.redis()
  assert.match(await client.ask('info'), /loading:0.*master_link_status:down/s)
  assert.match(await client.ask('get k'), /^-LOADING .*behind/)
})

test('a follower that can admit no client says what to do, until a user exists', async () => {
  const one = await Replicas.open({
    count: 1,
    machine,
    durability: 'fsync',
    secret: SECRET,
    followerSecret: FOLLOWER_SECRET,
  })
  try {
    await using closed = await openFollower(one.urls, { followerSecret: FOLLOWER_SECRET })
    const advice = /admits only users: add one at a member/
    const warns = () => advice.test(closed.replica.status().warnings.join())
    await until(warns, 'the warning')
    for (const bearer of ['', SECRET]) assert.match(await http(closed.url, 'GET /status', bearer), advice)
    await rejects(epaxos.connect(closed.url, { secret: SECRET }), ['unauthorized', advice])
    for (const command of ['get k', `auth "${SECRET}"`]) assert.match(await closed.redis().ask(command), advice)
    assert.not.match(await http(one.url(0), 'GET /status', ''), advice)
    await addUser('ann', ['read'], one.url(0))
    await until(() => !warns(), 'the warning to end')
    assert.match(await http(closed.url, 'GET /kv/k', AS_ANN), /^404/)
  } finally {
    await one.close()
  }
})

test('keyspace events and expiries arrive, and no local read shows an expired key', async () => {
  const [subscriber, reader] = [follower.redis(), follower.redis()]
  for (const client of [subscriber, reader]) await client.ask(`auth root "${ANN.password}"`)
  assert.is(await subscriber.ask('config set NOTIFY-keyspace-events KEA'), '+OK')
  await subscriber.ask('psubscribe __key*__:e')
  await reader.ask('readonly')
  await members.replica(2).put('e', 'v', { ttlMs: 100 })
  await until(() => /set.*expired/.test(subscriber.received), 'both events')
  assert.is(await reader.ask('get e'), '$-1')
})

test('the paths that administer the cluster name a member', async () => {
  for (const line of ['GET /members', 'GET /backup', 'GET /users', 'DELETE /users/ann', 'GET /events'])
    assert.match(await http(follower.url, line, `root:${ANN.password}`), /^403 .*use a member, such as http/)
  assert.match(await http(follower.url, 'GET /metrics', `root:${ANN.password}`), /^epaxos_follower_age_seconds\S* \d/m)
  assert.match(await http(follower.url, 'GET /readyz?for=writes', ''), /^503/)
})

test('a removed user loses its access', async () => {
  await addUser('bob', ['write'])
  const put = () => http(follower.url, 'PUT /kv/k', `bob:${ANN.password}`, 'v')
  await until(async () => /^204/.test(await put()), 'the follower to know the user')
  await http(members.url(0), 'DELETE /users/bob', SECRET)
  await until(async () => /^401/.test(await put()), 'the follower to refuse the user')
})

test('a follower of an open cluster closes with it, and one whose secret is removed loses its stream', async () => {
  await withFolder(async (folder) => {
    const path = join(folder, 'secret')
    await writeFile(path, FOLLOWER_SECRET)
    const followerSecret = await epaxos.SecretFile.open(path)
    const one = await Replicas.open({ count: 1, machine, durability: 'fsync', followerSecret })
    try {
      await using open = await openFollower(one.urls, {})
      await open.replica.ready()
      assert.match(await http(open.url, 'PUT /kv/k', '', 'v'), /^204/)
      await addUser('root', ['admin'], one.url(0), '')
      await until(async () => /^401/.test(await http(open.url, 'GET /kv/k?consistency=stale', '')), 'it to close')
      await using closed = await openFollower(one.urls, { followerSecret: FOLLOWER_SECRET })
      await closed.replica.ready()
      await writeFile(path, 'another secret')
      await requestsOf(one.replica(0)).security.reloadSecrets()
      await until(() => /the same follower secret/.test(closed.replica.notReady ?? ''), 'the stream to end')
    } finally {
      await one.close()
    }
  })
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { encodeHello } from '../../../src/consensus/codec/client.ts'
import { CLIENT_VERSION } from '../../../src/consensus/codec/limits.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../src/server/redis/index.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { addUser, basic } from '../../support/store/users.ts'
import { until } from '../../support/until.ts'
import { RawClient } from '../http/raw-client.ts'
import { Client } from '../redis/compatibility/conversation.ts'

const test = suite('logins at a distant replica')
const SECRET = 'open sesame'
const FAR = 2
let replicas: Replicas
let redis: RedisServer

test.before(async () => {
  replicas = await Replicas.open({ secret: SECRET, proxies: true, machine: () => new KeyValueStore() })
  redis = await serveRedis(replicas.replica(FAR), { host: '127.0.0.1', port: 0, secret: SECRET })
  for (const near of [0, 1]) replicas.proxy(near, FAR).delayMs = replicas.proxy(FAR, near).delayMs = 100
})
test.after(async () => {
  await replicas.close()
  await redis.close()
})

/** Each function logs in on one port, and returns whether the password was accepted. */
const LOGINS: Record<string, (user: string, password: string) => Promise<boolean>> = {
  async Redis(user, password) {
    const client = new Client(redis.port)
    const reply = await client.ask(`auth ${user} ${password}`).finally(() => client.close())
    assert.match(reply, /^\+OK|^-WRONGPASS/)
    return reply === '+OK'
  },
  async HTTP(user, password) {
    const { status } = await fetch(`${replicas.url(FAR)}/members`, { headers: basic(user, password) })
    assert.match(String(status), /200|401/)
    return status === 200
  },
  async WebSocket(user, password) {
    try {
      await (await connect(replicas.url(FAR), { user, password, openTimeoutMs: 30_000 })).close()
      return true
    } catch (error) {
      assert.is((error as { code?: string }).code, 'unauthorized')
      return false
    }
  },
}

for (const [port, login] of Object.entries(LOGINS)) {
  test(`${port}: a new user and a new password are accepted as soon as the change is acknowledged`, async () => {
    for (const password of ['first', 'second']) {
      await replicas.ready()
      await addUser(replicas.replica(0), port, password, 'read')
      assert.ok(await login(port, password), password)
    }
  })
}

test('the exchange is repeated only once, however often the password changes', async () => {
  const client = await RawClient.open(replicas.url(0))
  const hello = encodeHello({ version: CLIENT_VERSION, user: 'ann', proof: new Uint8Array(32) })
  for (const [index, password] of ['second', 'first'].entries()) {
    client.socket.send(hello)
    await client.hears(index + 2, 'a challenge')
    await addUser(replicas.replica(0), 'ann', password, 'read')
  }
  client.socket.send(hello)
  await client.hungUp()
  assert.equal([client.messages.length, client.responses[0]?.code], [4, 'unauthorized'])
})

/** Each function logs in on one port, and returns all that the client learns. */
const REFUSALS: Record<string, (user: string, password: string) => Promise<string>> = {
  async Redis(user, password) {
    for (;;) {
      const client = new Client(redis.port)
      client.write(`auth ${user} ${password}\r\n`)
      // At the start of an outage, the port also closes the connections that it has not accepted yet.
      const [reply] = await client.replies(1, true).finally(() => client.close())
      if (reply !== undefined) return reply
    }
  },
  async HTTP(user, password) {
    const response = await fetch(`${replicas.url(FAR)}/members`, { headers: basic(user, password) })
    return `${response.status} ${await response.text()}`
  },
  async WebSocket(user) {
    const client = await RawClient.open(replicas.url(FAR))
    const hello = encodeHello({ version: CLIENT_VERSION, user, proof: new Uint8Array(32) })
    client.socket.send(hello)
    await client.hears(2, 'a challenge')
    client.socket.send(hello)
    await client.hungUp()
    return `${client.responses[0]?.code} ${client.responses[0]?.message}`
  },
}

test('without a quorum, a right password is accepted, and a wrong one is refused like an unknown user', async () => {
  await replicas.ready()
  await addUser(replicas.replica(FAR), 'bob', 'first', 'read')
  // The Redis port closes its connections once, when the outage begins.
  const witness = new Client(redis.port)
  await witness.ask(`auth "${SECRET}"`)
  replicas.cutOff(FAR)
  // This login may start its read before the replica notices the partition. A GET survives the outage.
  assert.match((await REFUSALS.HTTP?.('bob', 'second')) ?? '', /^(401|503) /)
  await until(() => witness.isClosed, 'the outage')
  for (const [port, refusalOf] of Object.entries(REFUSALS)) {
    for (const password of ['second', 'x'.repeat(1025)]) {
      const refusal = await refusalOf('bob', password)
      assert.match(refusal, /^-LOADING |not_ready/, port)
      assert.is(await refusalOf('eve', password), refusal, port)
    }
    assert.ok(await LOGINS[port]?.('bob', 'first'), port)
  }
})

test.run()

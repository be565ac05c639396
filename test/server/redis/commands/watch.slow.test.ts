import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { connect, serveClients } from '../../../../src/index.ts'
import { type RedisServer, serveRedis } from '../../../../src/server/redis/index.ts'
import {
  Code,
  getCommand,
  item,
  putCommand,
  sequenceCommand,
  WRITES_KEY,
} from '../../../../src/store/encoding/commands.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { rejects, throws } from '../../../support/throws.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('WATCH')

let replicas: Replicas
let servers: RedisServer[]
const clients: Client[] = []

function client(id: number): Client {
  const opened = new Client((servers[id] as RedisServer).port)
  clients.push(opened)
  return opened
}

test.before(async () => {
  replicas = await Replicas.open({ count: 3, machine: () => new KeyValueStore() })
  servers = await Promise.all([0, 1, 2].map((id) => serveRedis(replicas.replica(id), { host: '127.0.0.1', port: 0 })))
})
test.after.each(() => {
  for (const opened of clients.splice(0)) opened.close()
})
test.after(async () => {
  await replicas.close()
  await Promise.all(servers.map((server) => server.close()))
})

const NOTHING = '*-1'
const DONE = '*1 +OK'

test('a key that was changed and changed back counts as changed for a client that read it in between', async () => {
  const [one, other] = [client(0), client(1)]
  await other.ask('set n 5')
  await one.ask('watch n')
  await other.ask('set n 6')
  assert.is(await one.ask('get n'), '$1 6')
  await other.ask('set n 5')
  // Another client's write is executed here before this client's next read gets its reply.
  assert.is(await one.ask('get n'), '$1 5')
  for (const command of ['multi', 'set n 7']) await one.ask(command)
  assert.is(await one.ask('exec'), NOTHING)
})

/** The reply of Redis 7.0 to an `EXEC` after these commands; `>` marks a command of another client. */
const CASES: readonly (readonly [commands: string, reply: string])[] = [
  ['> set n 5; watch n; > set n 5', NOTHING],
  ['> set n 5; watch n; set n 5', NOTHING],
  ['> set n 5; watch n; > expire n 100', NOTHING],
  ['watch n; > set n 5; > del n', NOTHING],
  ['watch n; > del n', DONE],
  ['> set other 1; watch n; > flushall', DONE],
  ['> set n 5; watch n; > flushall; > set n 5', NOTHING],
  ["> set n 5; watch n; > eval \"redis.call('set','n',6) redis.call('set','n',5)\" 1 n", NOTHING],
  ['> set n 5; watch n; select 1; > set n 5', NOTHING],
  ['> set n 5; watch n; select 1; set n 5; select 0', DONE],
  ['> set n 5; watch n; > set n 5; unwatch', DONE],
  ['> set n 5; watch n; > set n 5; watch n', NOTHING],
  ['> set n 5; watch n; > set n 5; multi; discard', DONE],
  ['> set n 5; watch n; > persist n; > getex n; > setnx n 6', DONE],
  ['> set n 5; watch n; > rename n m; > rename m n', NOTHING],
]

test('EXEC replies as Redis does, whatever has happened to the watched key', async () => {
  const [one, other] = [client(0), client(1)]
  for (const [commands, reply] of CASES) {
    await other.ask('flushall')
    for (const command of commands.split('; ')) {
      const result = await (command.startsWith('> ') ? other.ask(command.slice(2)) : one.ask(command))
      assert.not.match(result, /^-/, `${command}: ${result}`)
    }
    for (const command of ['multi', 'set done 1']) await one.ask(command)
    assert.is(await one.ask('exec'), reply, commands)
    await one.ask('select 0')
  }
})

test('EXEC does nothing if the watched key has expired', async () => {
  const [one, other] = [client(0), client(1)]
  // The key must still exist when it is watched, so a slow machine needs a longer TTL.
  for (let ttlMs = 300; ; ttlMs *= 2) {
    assert.is(await other.ask(`set n 5 px ${ttlMs}`), '+OK')
    for (const command of ['unwatch', 'watch n']) await one.ask(command)
    if ((await one.ask('exists n')) === ':1') break
  }
  await one.untilReply('exists n', /^:0$/)
  for (const command of ['get n', 'multi', 'set done 1']) await one.ask(command)
  assert.is(await one.ask('exec'), NOTHING)
})

test('no client can trim the recent writes, or choose the view of a transaction', async () => {
  const replica = replicas.replica(0)
  const http = await serveClients(replica, { host: '127.0.0.1', port: 0 })
  const [remote, local] = await Promise.all([connect(`http://127.0.0.1:${http.port}`), connect(replica)])
  const trim = item(Code.forgetWrites, WRITES_KEY, new Uint8Array(24).fill(1))
  const guarded = (operation: Uint8Array) => sequenceCommand([operation], [{ key: 'n', absent: true }], 1)
  try {
    for (const command of [trim, sequenceCommand([trim]), guarded(putCommand('n', '1')), guarded(getCommand('n'))]) {
      await rejects(replica.propose(command), 'bad_command')
      await rejects(replica.query(command), 'bad_command')
      throws(() => replica.readStale(command), 'bad_command')
      for (const library of [remote, local]) await rejects(library.execute(command), 'bad_command')
    }
    const one = client(0)
    for (const command of ['watch n', 'multi', 'set n 1']) await one.ask(command)
    assert.is(await one.ask('exec'), DONE)
  } finally {
    await Promise.all([remote.close(), local.close()])
    await http.close()
  }
})

test('FLUSHALL of very many keys notifies watchers to start again', async () => {
  const one = client(0)
  for (let from = 0; from < 30_000; from += 5000) {
    await one.ask(`mset ${Array.from({ length: 5000 }, (_, i) => `many${from + i} v`).join(' ')}`)
  }
  const watch = replicas.replica(0).watch('', { present: true })
  let first: string | null = null
  for await (const { type } of watch) {
    if (type === 'put') continue
    if (type !== 'current') {
      first = type
      break
    }
    await one.ask('flushall')
  }
  watch.close()
  assert.is(first, 'compacted')
})

test.run()

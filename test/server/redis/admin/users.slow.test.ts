import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { Accounts } from '../../../../src/server/auth/accounts.ts'
import { TABLE } from '../../../../src/server/redis/commands/index.ts'
import { type RedisServer, serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { addUser, removeUser } from '../../../support/store/users.ts'
import { assertWithin } from '../../../support/time-limits.ts'
import { until } from '../../../support/until.ts'
import { volume } from '../../../support/volumes.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('users at the Redis port')
const SECRET = 'open sesame'
const NO_KEY = '-NOPERM this user has no permissions to access one of the keys used as arguments'
const NO_CHANNEL = '-NOPERM this user has no permissions to access one of the channels used as arguments'
const WRONG = '-WRONGPASS invalid username-password pair or user is disabled.'

let replicas: Replicas
let server: RedisServer
let root: Client
let ann: Client
const clients: Client[] = []

const open = () => {
  const client = new Client(server.port)
  clients.push(client)
  return client
}

test.before(async () => {
  replicas = await Replicas.open({ count: 1, secret: SECRET, machine: () => new KeyValueStore() })
  server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0, secret: SECRET })
  await addUser(replicas.replica(0), 'ann', 'horse', 'read:r/', 'write:w/')
  root = open()
  assert.is(await root.ask('auth sesame'), WRONG)
  assert.is(await root.ask(`auth "${SECRET}"`), '+OK')
  assert.is(await root.ask('mset r/1 v w/1 v x/1 v x/2 v'), '+OK')
  ann = open()
  assert.is(await ann.ask('auth ann horse'), '+OK')
})
test.after(async () => {
  for (const client of clients) client.close()
  await replicas.close()
  await server.close()
})

test('a user can unblock only its own connections', async () => {
  for (const [login, expected] of [
    [`"${SECRET}"`, ':0'],
    ['ann horse', ':1'],
  ]) {
    const blocked = open()
    await blocked.ask(`auth ${login}`)
    const id = (await blocked.ask('client id')).slice(1)
    blocked.write('blpop w/nothing 0\r\n')
    await root.untilReply(`client list id ${id}`, /flags=b/)
    assert.is(await ann.ask(`client unblock ${id}`), expected)
    blocked.close()
  }
})

test('a password is hashed only once, and later commands wait for the check', async () => {
  const client = open()
  client.write('auth ann wrong\r\nget r/1\r\nauth absent horse\r\nhello 3 auth ann horse setname app\r\nget r/1\r\n')
  const replies = await client.replies(5)
  assert.equal(replies.slice(0, 3), [WRONG, '-NOAUTH Authentication required.', WRONG])
  assert.match(replies[3] as string, /proto :3/)
  assert.is(replies[4], '$1 v')
  assert.is(await client.ask('acl whoami'), '$3 ann')
  assert.match(await client.ask('client info'), /name=app .*user=ann/)
  assert.is(await client.ask('reset'), '+RESET')
  assert.is(await client.ask('get r/1'), '-NOAUTH Authentication required.')
})

test('commands pipelined before an AUTH run as the previous user', async () => {
  const client = open()
  client.write(`auth "${SECRET}"\r\nget x/1\r\nauth ann horse\r\nget x/1\r\nget r/1\r\nauth "${SECRET}"\r\nget x/1\r\n`)
  assert.equal(await client.replies(7), ['+OK', '$1 v', '+OK', NO_KEY, '$1 v', '+OK', '$1 v'])
  client.write('get x/1\r\nreset\r\nget x/1\r\n')
  assert.equal(await client.replies(3), ['$1 v', '+RESET', '-NOAUTH Authentication required.'])
})

test('the keys of every command are checked, and others in the pipeline are done', async () => {
  const replies = {
    'get r/1': '$1 v',
    'get x/1': NO_KEY,
    'set w/1 2': '+OK',
    'set r/1 2': NO_KEY,
    'mget r/1 x/1': NO_KEY,
    'mset w/1 1 x/1 1': NO_KEY,
    'incr w/1': ':3',
    'rename w/1 x/1': NO_KEY,
    'copy x/1 w/2': NO_KEY,
    'copy r/1 w/2': ':1',
    'exists x/1': NO_KEY,
    'getdel r/1': NO_KEY,
    'strlen x/1': NO_KEY,
    'ttl x/1': NO_KEY,
    flushall: NO_KEY,
    flushdb: NO_KEY,
    dbsize: NO_KEY,
    'watch x/1': NO_KEY,
    'move w/2 1': NO_KEY,
  }
  ann.write(`${Object.keys(replies).join('\r\n')}\r\n`)
  assert.equal(await ann.replies(Object.keys(replies).length), Object.values(replies))
  assert.is(await ann.ask('del w/2'), ':1')
})

test('READONLY needs a login but no role, and the keys of local reads are checked', async () => {
  const client = open()
  assert.is(await client.ask('readonly'), '-NOAUTH Authentication required.')
  client.write('auth ann horse\r\nreadonly\r\nget r/1\r\nget x/1\r\nmget r/1 x/1\r\nreadwrite\r\n')
  assert.equal(await client.replies(6), ['+OK', '+OK', '$1 v', NO_KEY, NO_KEY, '+OK'])
})

test('the keys of another database are not those of the prefix', async () => {
  assert.is(await ann.ask('select 1'), '+OK')
  assert.is(await ann.ask('get r/1'), NO_KEY)
  assert.is(await ann.ask('select 0'), '+OK')
})

test('a transaction with a part that is not allowed does nothing', async () => {
  ann.write('multi\r\nset w/t 1\r\nget x/1\r\nexec\r\nexists w/t\r\n')
  const replies = await ann.replies(5)
  assert.equal(replies.slice(0, 3), ['+OK', '+QUEUED', '+QUEUED'])
  assert.match(replies[3] as string, /^-EXECABORT .*NOPERM/)
  assert.is(replies[4], ':0')
  ann.write('multi\r\nconfig set hz 1\r\nexec\r\n')
  assert.match((await ann.replies(3)).join(), /\+OK,-NOPERM .*config\|set.*,-EXECABORT/)
})

test('a script is checked in each of its commands, with keys that it declares or not', async () => {
  const no = "-ERR The user executing the script can't access at least one of the keys mentioned"
  assert.is(await ann.ask(`eval "return redis.call('get', KEYS[1])" 1 r/1`), '$1 v')
  assert.is(await ann.ask(`eval "return redis.call('get', 'r/' .. ARGV[1])" 0 1`), '$1 v')
  for (const [text, rest] of [
    ["return redis.call('get', KEYS[1])", '1 x/1'],
    ["return redis.call('get', 'x/1')", '0'],
    ["return redis.call('set', 'r/1', redis.call('get', 'x/1'))", '0'],
    ["return redis.pcall('set', KEYS[1], 'new')", '1 r/1'],
    ["return redis.call('rename', 'w/1', 'x/1')", '0'],
    ["redis.call('select', 1) return redis.call('get', 'r/1')", '0'],
  ]) {
    assert.ok((await ann.ask(`eval "${text}" ${rest}`)).startsWith(no), text)
  }
  assert.is(await ann.ask(`eval "redis.call('set', 'w/1', 'new') return redis.call('get', 'w/1')" 0`), '$3 new')
  assert.is(await root.ask('mget r/1 x/1'), '*2 $1 v $1 v')
  assert.is(await root.ask(`eval "return redis.call('get', 'x/1')" 0`), '$1 v')
})

test('scans return only the keys that the user may read', async () => {
  const keys = async (line: string) => (await ann.ask(line)).match(/\b[rwx]\/\d/g)?.sort()
  assert.equal(await keys('keys *'), ['r/1', 'w/1'])
  assert.equal(await keys('scan 0 count 1000'), ['r/1', 'w/1'])
  for (let i = 0; i < 20; i++) assert.match(await ann.ask('randomkey'), /[rw]\/1/)
  assert.not.match(await ann.ask('info'), /keyspace|db0:|connected_clients/i)
  assert.match(await ann.ask('info persistence'), 'loading:0')
  assert.match(await ann.ask('time'), /^\*2/)
})

test('messages and keyspace notifications reach only clients that may read them', async () => {
  const [listener, other] = [open(), open()]
  for (const client of [listener, other]) await client.ask('auth ann horse')
  assert.is(await listener.ask('subscribe x/news'), NO_CHANNEL)
  assert.is(await other.ask('publish r/news 1'), NO_CHANNEL)
  assert.match(await listener.ask('psubscribe *news __keyspace*'), /psubscribe/)
  assert.is(await root.ask('publish x/news secret'), ':0')
  assert.is(await other.ask('publish w/news hello'), ':1')
  assert.match((await listener.replies(1))[0] as string, /w\/news.*hello/)
  for (const command of ['set x/1 secret', 'rename x/1 r/1', 'set x/1 secret', 'set r/1 v']) await root.ask(command)
  assert.match((await listener.replies(2)).join(), /__:r\/1 \$9 rename_to,.*__:r\/1 \$3 set$/)
  await listener.ask('punsubscribe')
})

test('every command is free, or goes through the store, or is for administrators', async () => {
  const admins: string[] = []
  for (const command of TABLE.commands) {
    for (const one of command.subcommands.size === 0 ? [command] : command.subcommands.values()) {
      const words = one.name.replace('|', ' ')
      const count = Math.abs(one.arity) - words.split(' ').length
      if (['quit', 'reset', 'select', 'subscribe', 'ssubscribe', 'psubscribe', 'multi'].includes(words)) continue
      const reply = await ann.ask(`${words}${' 1'.repeat(count)}`)
      if (reply.includes('no permissions to run')) admins.push(one.name)
    }
  }
  const expected = [
    ...['acl|list', 'acl|users', 'client|kill', 'client|list', 'config|resetstat', 'config|rewrite', 'config|set'],
    ...['function|flush', 'monitor', 'pubsub|channels', 'pubsub|numpat', 'pubsub|numsub', 'pubsub|shardchannels'],
    ...['pubsub|shardnumsub', 'script|flush', 'script|kill', 'shutdown', 'slowlog|get', 'slowlog|len', 'slowlog|reset'],
  ]
  assert.equal(admins.sort(), expected.sort())
  assert.match(await root.ask('acl list'), /user default on .*user ann on %R~r\/\* &r\/\* ~w\/\* &w\/\* \+@all -@admin/)
})

test('the connection of a removed user ends at once', async () => {
  await addUser(replicas.replica(0), 'eve', 'watching', 'read')
  const eve = open()
  assert.is(await eve.ask('auth eve watching'), '+OK')
  assert.is(await eve.ask('dbsize'), ':4')
  const sinceMs = performance.now()
  await removeUser(replicas.replica(0), 'eve')
  await until(() => eve.isClosed, 'its end')
  assertWithin(performance.now() - sinceMs, 1000, 'closing the connection')
  assert.is(await ann.ask('get r/1'), '$1 v', 'others stay')
})

test('an element is not lost if its user is changed during the pop', async () => {
  for (let round = 0; round < 5; round++) {
    const [client, key] = [open(), `w/queue${round}`]
    await addUser(replicas.replica(0), 'worker', 'horse', 'write:w/')
    assert.is(await client.ask('auth worker horse'), '+OK')
    await root.ask(`rpush ${key}${' job'.repeat(500)}`)
    client.write(`blpop ${key} 0\r\n`.repeat(500))
    await until(() => client.received !== '', 'a job')
    await removeUser(replicas.replica(0), 'worker')
    await until(() => client.isClosed, 'the end of the connection')
    const taken = client.received.split('job').length - 1
    await root.untilReply(`llen ${key}`, new RegExp(`^:${500 - taken}$`))
    await root.ask(`del ${key}`)
  }
})

test('a client that is disconnected during its password check leaks nothing', async () => {
  const { login, onInvalidated: onEnd } = Accounts.prototype
  let [isChecked, listeners] = [false, 0]
  Accounts.prototype.login = async function (...args) {
    const principal = await login.apply(this, args)
    const [, id] = /.*id=(\d+) .*cmd=auth/s.exec(await root.ask('client list')) ?? []
    assert.is(await root.ask(`client kill id ${id}`), ':1')
    await root.untilReply('client list', /^(?!.*cmd=auth)/s)
    isChecked = true
    return principal
  }
  Accounts.prototype.onInvalidated = function (...args) {
    listeners++
    return onEnd.apply(this, args)
  }
  try {
    await addUser(replicas.replica(0), 'late', 'staple', 'read')
    open().write('auth late staple\r\n')
    await until(() => isChecked, 'the end of the check')
    assert.is(await root.ask('ping'), '+PONG')
    assert.is(listeners, 0)
  } finally {
    Object.assign(Accounts.prototype, { login, onEnd })
  }
})

test('a password does not count if its user was changed while it was checked', async () => {
  const { login } = Accounts.prototype
  const replica = replicas.replica(0)
  await addUser(replica, 'fickle', 'staple', 'read')
  const client = open()
  Accounts.prototype.login = async function (...args) {
    const principal = await login.apply(this, args)
    await addUser(replica, 'fickle', 'horse', 'read')
    return principal
  }
  try {
    assert.is(await client.ask('auth fickle staple'), WRONG)
    assert.is(await client.ask('get r/1'), '-NOAUTH Authentication required.')
  } finally {
    Accounts.prototype.login = login
  }
})

test('a client that has logged out can be evicted for others', async () => {
  const small = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0, secret: SECRET, maxConnections: 1 })
  const connected = () => {
    const client = new Client(small.port)
    clients.push(client)
    return client
  }
  const one = connected()
  assert.is(await one.ask(`auth "${SECRET}"`), '+OK')
  assert.is(await one.ask('reset'), '+RESET')
  assert.is(await connected().ask(`auth "${SECRET}"`), '+OK')
  await until(() => one.isClosed, 'the end of the one before')
  await small.close()
})

const ARGUMENTS = [
  ...[
    'x/1',
    'x/2',
    'r/1',
    'w/1',
    'w/2',
    'x/',
    'x/*',
    '*',
    '0',
    '1',
    '2',
    '10',
    '1000',
    'match',
    'count',
    'get',
    'replace',
  ],
  ...['db', 'persist', 'ex', '__keyspace@0__:x/1', '__keyevent@0__:set'],
]
/** A script that does the command in its arguments. */
const ANY = 'return redis.call(unpack(ARGV))'

test('no command lets a user read or change keys outside its roles', async () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const names = TABLE.commands.flatMap(({ name, subcommands }) => [
    name,
    ...[...subcommands.values()].map((s) => s.name),
  ])
  const commands = names.filter((name) => !['quit', 'reset', 'auth', 'hello'].includes(name))
  assert.is(await root.ask('mset x/1 TOPSECRET x/2 TOPSECRET'), '+OK')
  for (let round = 0; round < 40; round++) {
    const client = open()
    assert.is(await client.ask('auth ann horse'), '+OK')
    const lines = Array.from({ length: 60 }, () => {
      const words = random.pick(commands).split('|')
      for (let more = random.below(5); more > 0; more--) words.push(random.pick(ARGUMENTS))
      // A blocking pop of an empty key would wait for ever with a timeout of 0.
      if (/^b[lrz]pop/.test(words[0] as string)) words.push('0.01')
      return `${random.chance(0.3) ? `eval "${ANY}" 0 ` : ''}${words.join(' ')}\r\n`
    })
    client.write(lines.join(''))
    assert.is(await root.ask('append x/2 TOPSECRET'), `:${9 * (round + 2)}`, `EPAXOS_SEED=${seed}, round ${round}`)
    client.write('reset\r\n')
    await until(() => client.isClosed || client.received.endsWith('+RESET'), `a reply to all, EPAXOS_SEED=${seed}`)
    assert.not.match(client.received, 'TOPSECRET', `EPAXOS_SEED=${seed}, round ${round}`)
    client.close()
    volume('commands of a user with any arguments', lines.length)
  }
  assert.is(await root.ask('get x/1'), '$9 TOPSECRET')
})

test.run()

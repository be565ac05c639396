import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requestsOf } from '../../../../src/consensus/node/base/requests.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { HANG_MS, until } from '../../../support/until.ts'
import { Client } from '../compatibility/conversation.ts'

/** Blocking commands on three replicas. */
const test = suite('blocking commands')

let replicas: Replicas
let servers: RedisServer[]
const clients: Client[] = []

test.before(async () => {
  replicas = await Replicas.open({ count: 3, machine: () => new KeyValueStore() })
  servers = await Promise.all([0, 1, 2].map((id) => serveRedis(replicas.replica(id), { host: '127.0.0.1', port: 0 })))
})
test.after.each(() => {
  for (const client of clients.splice(0)) client.close()
})
test.after(async () => {
  await replicas.close()
  await Promise.all(servers.map((server) => server.close()))
})

function clientOf(id: number): Client {
  const client = new Client((servers[id] as RedisServer).port)
  clients.push(client)
  return client
}

/** Blocks a client, and returns once its replica reports it as blocked. */
async function waits(id: number, command: string): Promise<Client> {
  const [client, other] = [clientOf(id), clientOf(id)]
  const count = async () => Number(/blocked_clients:(\d+)/.exec(await other.ask('info clients'))?.[1])
  const before = await count()
  client.write(`${command}\r\n`)
  while ((await count()) === before) await pause(5)
  return client
}

/** Replica 1 refuses the next request that is submitted to its log. */
function refuseNextWrite(): void {
  const replica = replicas.replica(1)
  const submit = requestsOf(replica).submit.bind(requestsOf(replica))
  requestsOf(replica).submit = (_, respond) => {
    requestsOf(replica).submit = submit
    respond({ outcome: 'refused', code: 'busy', message: 'too much' })
  }
}

test('a push on one replica wakes the clients blocked on another, in arrival order', async () => {
  const first = await waits(1, 'blpop jobs 0')
  const second = await waits(1, 'brpop others jobs 0')
  const third = await waits(1, 'blpop jobs 0')
  assert.is(await clientOf(0).ask('rpush jobs a b'), ':2')
  assert.equal(await first.replies(1), ['*2 $4 jobs $1 a'])
  assert.equal(await second.replies(1), ['*2 $4 jobs $1 b'])
  assert.is(third.received, '')
  assert.is(await clientOf(2).ask('rpush jobs c'), ':1')
  assert.equal(await third.replies(1), ['*2 $4 jobs $1 c'])
})

test('each element goes to exactly one of many clients blocked on all replicas', async () => {
  const waiting = await Promise.all(Array.from({ length: 60 }, (_, i) => waits(i % 3, 'bzpopmin queue 0')))
  const other = clientOf(0)
  for (let i = 0; i < 60; i++) other.write(`zadd queue ${i} job${i}\r\n`)
  const taken = await Promise.all(waiting.map((client) => client.replies(1)))
  assert.is(new Set(taken.flat()).size, 60)
  await other.replies(60)
  assert.is(await other.ask('zcard queue'), ':0')
})

test('blocking ends with the timeout, with a disconnect, and by CLIENT UNBLOCK', async () => {
  const client = clientOf(1)
  assert.is(await client.ask('blpop nothing 0.05'), '*-1')
  assert.is(await client.ask('blmove nothing other left right 0.05'), '$-1')
  const number = (await client.ask('client id')).slice(1)
  client.write('blpop nothing 0\r\n')
  const other = clientOf(1)
  while ((await other.ask(`client unblock ${number} error`)) === ':0') await pause(5)
  assert.equal(await client.replies(1), ['-UNBLOCKED client unblocked via CLIENT UNBLOCK'])
  const gone = await waits(1, 'blpop left 0')
  gone.close()
  await pause(50)
  assert.is(await other.ask('rpush left a'), ':1')
  assert.is(await other.ask('lrange left 0 -1'), '*1 $1 a', 'no client has popped it')
})

test('a blocked client that half-closes gets no reply, as in Redis', async () => {
  const socket = connect((servers[1] as RedisServer).port, '127.0.0.1')
  const received = text(socket)
  const other = clientOf(1)
  socket.write('blpop nothing 0\r\nset behind 1\r\n')
  await other.untilReply('info clients', /blocked_clients:1/)
  socket.end()
  assert.is(await received, '')
  assert.is(await other.ask('exists behind'), ':0')
})

test('a client that half-closes before it blocks is not enqueued, and takes no later element', async () => {
  const socket = connect((servers[1] as RedisServer).port, '127.0.0.1')
  // The earlier commands take several turns.
  socket.end(`${'incr before\r\ninfo clients\r\n'.repeat(5)}blpop ended 0\r\n`)
  assert.match(await Promise.race([text(socket), pause(HANG_MS, 'it stays', { ref: false })]), ':5\r\n')
  assert.is(await clientOf(1).ask('rpush ended job'), ':1')
  assert.is(await clientOf(1).ask('llen ended'), ':1')
})

test('a blocking command times out even if its timeout expires before earlier commands complete', async () => {
  const client = clientOf(1)
  const long = 'eval "for i = 1, 300000 do end return 1" 0\r\n'
  client.write(`${long.repeat(10)}blpop nothing 0.001\r\nping\r\n`)
  assert.equal((await client.replies(12)).slice(-2), ['*-1', '+PONG'])
})

test('commands do not block in transactions and scripts', async () => {
  const client = clientOf(2)
  for (const line of ['multi', 'blpop nothing 0']) await client.ask(line)
  assert.is(await client.ask('exec'), '*1 *-1')
  assert.is(await client.ask(`eval "return redis.call('blpop', KEYS[1], 0)" 1 nothing`), '$-1')
})

test('a stream entry wakes all readers, and one consumer per group', async () => {
  const other = clientOf(0)
  const readers = [await waits(1, 'xread block 0 streams log $'), await waits(2, 'xread block 0 streams log $')]
  assert.is(await other.ask('xadd log 5-1 field value'), '$3 5-1')
  const entry = '*1 *2 $3 log *1 *2 $3 5-1 *2 $5 field $5 value'
  for (const reader of readers) assert.equal(await reader.replies(1), [entry])
  assert.is(await other.ask('xgroup create log group $'), '+OK')
  const members = await Promise.all(
    [1, 2].map((id) => waits(id, `xreadgroup group group member${id} count 1 block 0 streams log >`)),
  )
  for (const line of ['xadd log 5-2 a b', 'xadd log 5-3 a b']) await other.ask(line)
  const read = await Promise.all(members.map((member) => member.replies(1)))
  assert.equal(new Set(read.flat().map((reply) => /5-\d/.exec(reply)?.[0])), new Set(['5-2', '5-3']))
})

/** Counts the requests that replica 1 submits to the log while `body` runs. */
async function submittedDuring(body: () => Promise<void>): Promise<number> {
  const replica = replicas.replica(1)
  const submit = requestsOf(replica).submit.bind(requestsOf(replica))
  let count = 0
  requestsOf(replica).submit = (group, respond) => {
    count++
    submit.call(replica, group, respond)
  }
  try {
    await body()
  } finally {
    requestsOf(replica).submit = submit
  }
  return count
}

/** Blocks consumers of one group at replica 1, in the order in which they are returned. */
async function consumers(count: number, key: string, group: string): Promise<Client[]> {
  const blocked: Client[] = []
  for (let i = 0; i < count; i++) {
    blocked.push(await waits(1, `xreadgroup group ${group} consumer${i} count 1 block 0 streams ${key} >`))
  }
  return blocked
}

test('an XADD wakes only as many consumers of each group as there are entries, the oldest first', async () => {
  const other = clientOf(0)
  for (const group of ['many', 'few']) await other.ask(`xgroup create tasks ${group} $ mkstream`)
  const [many, few] = [await consumers(20, 'tasks', 'many'), await consumers(2, 'tasks', 'few')]
  const receives = async (client: Client | undefined, id: string) => {
    assert.match(String(await client?.replies(1)), id)
  }
  const forOne = await submittedDuring(async () => {
    await other.ask('xadd tasks 1-1 a b')
    for (const client of [many[0], few[0]]) await receives(client, '1-1')
  })
  assert.is(forOne, 2)
  const forThree = await submittedDuring(async () => {
    await other.ask(`eval "for i = 2, 4 do redis.call('xadd', KEYS[1], '1-' .. i, 'a', 'b') end" 1 tasks`)
    for (const at of [1, 2, 3]) await receives(many[at], `1-${at + 1}`)
    await receives(few[1], '1-2')
  })
  assert.is(forThree, 4)
})

test('all consumers of a group are woken when the group or its stream is deleted', async () => {
  const other = clientOf(0)
  for (const line of ['xgroup destroy doomed group', 'del doomed']) {
    await other.ask('xgroup create doomed group $ mkstream')
    const blocked = await consumers(3, 'doomed', 'group')
    await other.ask(line)
    for (const client of blocked) assert.match(String(await client.replies(1)), /^-(NOGROUP|UNBLOCKED)/)
  }
})

test('if the woken consumer of a group is refused, the next one gets the entry', async () => {
  const other = clientOf(0)
  await other.ask('xgroup create passed group $ mkstream')
  const [first, second] = (await consumers(2, 'passed', 'group')) as [Client, Client]
  refuseNextWrite()
  await other.ask('xadd passed 1-1 a b')
  assert.match(String(await first.replies(1)), /^-TRYAGAIN/)
  assert.match(String(await second.replies(1)), '1-1')
})

test('a consumer that does not read its earlier replies holds up no other consumer of its group', async () => {
  const [slow, other] = [clientOf(1), clientOf(1)]
  await other.ask('setrange bulky 999999 v')
  await other.ask('xgroup create shared group $ mkstream')
  slow.pause()
  slow.write(`${'get bulky\r\n'.repeat(30)}xreadgroup group group slow block 0 streams shared >\r\n`)
  await other.untilReply('client list', /cmd=xreadgroup/)
  const [waiting] = await consumers(1, 'shared', 'group')
  await other.ask('xadd shared 1-1 a b')
  assert.match(String(await waiting?.replies(1)), '1-1')
})

test('a client that blocks right behind unread replies holds up no other client of its key', async () => {
  const other = clientOf(1)
  await other.ask('setrange bulky 999999 v')
  await other.ask('xgroup create stuck:stream group $ mkstream')
  const cases = [
    ['xreadgroup group group any count 1 block 0 streams stuck:stream >', 'xadd stuck:stream * job b'],
    ['blpop stuck:list 0', 'rpush stuck:list job'],
  ] as const
  for (const [block, add] of cases) {
    const slow = clientOf(1)
    slow.pause()
    // These replies fit into one group, so they reach the socket only after the blocking command has been sent.
    slow.write(`${'get bulky\r\n'.repeat(7)}${block}\r\n`)
    await other.untilReply('client list', new RegExp(`cmd=${block.split(' ')[0]}`))
    const waiting = clientOf(1)
    waiting.write(`${block}\r\n`)
    await other.untilReply('info clients', /blocked_clients:2/)
    await other.ask(add)
    await other.untilReply('info clients', /blocked_clients:1/)
    await other.ask(add)
    assert.match(String(await waiting.replies(1)), 'job')
  }
})

test('consumers are woken when their group is moved back, and behind one that reads with COUNT', async () => {
  const other = clientOf(0)
  for (const id of ['1-1', '1-2']) await other.ask(`xadd rewound ${id} a b`)
  await other.ask('xgroup create rewound group $')
  const blocked = await consumers(2, 'rewound', 'group')
  await other.ask('xgroup setid rewound group 0')
  for (const [at, client] of blocked.entries()) assert.match(String(await client.replies(1)), `1-${at + 1}`)
})

test('a client stays blocked when its key gets another type, and fails where Redis does', async () => {
  const other = clientOf(0)
  assert.is(await other.ask('set text value'), '+OK')
  assert.match(await clientOf(1).ask('blpop text 0'), /^-WRONGTYPE/)
  const waiting = await waits(1, 'blpop later 0')
  for (const line of ['set later value', 'del later', 'rpush later a']) await other.ask(line)
  assert.equal(await waiting.replies(1), ['*2 $5 later $1 a'])
})

test('a refused blocking command does not hold up clients that block later', async () => {
  const [refused, other] = [clientOf(1), clientOf(0)]
  assert.is(await other.ask('rpush refused a'), ':1')
  assert.is(await refused.ask('llen refused'), ':1')
  refuseNextWrite()
  assert.match(await refused.ask('blpop refused 0'), /^-TRYAGAIN/)
  assert.is(await other.ask('lpop refused'), '$1 a')
  // This client has no timeout, so only the push can wake it.
  const later = await waits(1, 'blpop refused 0')
  assert.is(await other.ask('rpush refused b'), ':1')
  assert.equal(await later.replies(1), ['*2 $7 refused $1 b'])
})

test('invalid arguments are reported immediately, even if the key is absent', async () => {
  const client = clientOf(0)
  for (const line of ['blmove none other up down 0', 'blmpop 0 1 none min', 'bzmpop 0 1 none left']) {
    assert.is(await client.ask(line), '-ERR syntax error')
  }
  assert.is(await client.ask('blmpop 0 1 none left count 1.5'), '-ERR count should be greater than 0')
  client.write('set text v\r\nblpop text 0\r\n')
  assert.match((await client.replies(2)).join(), /^\+OK,-WRONGTYPE/)
})

test('a reader gets the entry of a stream of the same length that replaces its own', async () => {
  const other = clientOf(0)
  for (const line of ['xadd first 1-1 a b', 'xadd second 2-1 c d']) await other.ask(line)
  const reader = await waits(1, 'xread block 0 streams first $')
  await other.ask('rename second first')
  assert.match((await reader.replies(1)).join(), '2-1')
})

test('an element is not lost behind reads that use the whole reply budget', async () => {
  const client = clientOf(0)
  const push = (key: string, bytes: number) => {
    client.write(`*3\r\n$5\r\nrpush\r\n$${key.length}\r\n${key}\r\n$${bytes}\r\n${'v'.repeat(bytes)}\r\n`)
  }
  for (const key of ['read', 'taken']) push(key, 1_000_000)
  await client.replies(2)
  client.write(`${'lindex read 0\r\n'.repeat(8)}lpop taken\r\n`)
  assert.is((await client.replies(9)).at(-1)?.slice(0, 10), '$1000000 v')
})

/** The id of the client that blocked last on the same replica as `other`. */
async function waitingId(other: Client): Promise<string | undefined> {
  const lines = (await other.ask('client list')).split('\\x0a')
  return lines.findLast((line) => line.includes('cmd=blpop'))?.match(/id=(\d+)/)?.[1]
}

test('a client that unblocks another keeps its own replies', async () => {
  const [waiting, other] = [await waits(2, 'blpop never 0'), clientOf(2)]
  await other.ask('set secret mine')
  other.write(`get secret\r\nclient unblock ${await waitingId(other)}\r\n`)
  assert.equal(await waiting.replies(1), ['*-1'])
  assert.equal(await other.replies(2), ['$4 mine', ':1'])
})

test('commands pipelined behind a blocking command do not run after a disconnect', async () => {
  const other = clientOf(2)
  await other.ask('rpush kept job')
  const waiting = await waits(2, 'blpop token 0\r\nlpop kept')
  await other.ask(`client kill id ${await waitingId(other)}`)
  await until(() => waiting.isClosed, 'the end of the connection')
  await other.ask('set later 1')
  assert.is(await other.ask('llen kept'), ':1')
})

test("a blocked client's disconnect is noticed even with much pipelined input", async () => {
  const waiting = await waits(2, `blpop much 0\r\n${`set k ${'v'.repeat(50_000)}\r\n`.repeat(25)}`)
  waiting.close()
  await clientOf(2).untilReply('info clients', /blocked_clients:0/)
})

test('a client that does not read is not enqueued before its blocking command runs', async () => {
  const [slow, other] = [clientOf(2), clientOf(2)]
  await other.ask('setrange large 999999 v')
  slow.pause()
  slow.write(`${'get large\r\n'.repeat(30)}blpop turn 0\r\n`)
  await other.untilReply('client list', /cmd=blpop/)
  const waiting = await waits(2, 'blpop turn 0')
  await other.ask('rpush turn job')
  assert.equal(await waiting.replies(1), ['*2 $4 turn $3 job'])
})

test.run()

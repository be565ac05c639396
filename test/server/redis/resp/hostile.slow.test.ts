import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { TABLE } from '../../../../src/server/redis/commands/index.ts'
import { type RedisServer, serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { until } from '../../../support/until.ts'
import { reduced, volume } from '../../../support/volumes.ts'
import { Client } from '../compatibility/conversation.ts'

const test = suite('Any command with any arguments')
const seed = freshSeed()

let replicas: Replicas
let server: RedisServer

test.before(async () => {
  replicas = await Replicas.open({ count: 1, machine: () => new KeyValueStore() })
  server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
})
test.after(async () => {
  await replicas.close()
  await server.close()
})

const ARGUMENTS = [
  ...[
    'a',
    'b',
    '',
    '0',
    '1',
    '-1',
    '2',
    '16',
    '9223372036854775807',
    '-9223372036854775808',
    '1e400',
    'x',
    '*',
    '[',
    '\\',
  ],
  ...['nx', 'xx', 'get', 'ex', 'px', 'exat', 'keepttl', 'persist', 'match', 'count', 'type', 'string', 'byte', 'bit'],
  ...['idx', 'len', 'db', 'replace', 'gt', 'lt', 'on', 'id', 'addr', 'skipme', 'no', 'maxmemory', '\xff\x01', '\r\n'],
  ...['x'.repeat(1025), 'x'.repeat(70_000)],
]

/** Matches the text of an unexpected error. */
const DEFECT = /internal:|Cannot |is not a function|is not iterable|undefined/

/** These commands have one reply per channel, and published messages come between the replies. */
const MANY = /subscribe|publish/

/** These end the connection, or change what it may do. */
const ENDS = ['quit', 'client|kill']

test('gets exactly one reply, and does no harm', async () => {
  const random = new Random(seed)
  const names = TABLE.commands.flatMap(({ name, subcommands }) => [
    name,
    ...[...subcommands.values()].map((s) => s.name),
  ])
  const all = names.filter((name) => !ENDS.includes(name))
  const withOne = all.filter((name) => !MANY.test(name))
  const [other, waker] = [new Client(server.port), new Client(server.port)]
  for (let round = 0; round < reduced(60, 8); round++) {
    const client = new Client(server.port)
    if (random.chance(0.3)) await client.ask('hello 3')
    const id = (await client.ask('client id')).slice(1)
    const isCounted = round % 4 !== 0
    const commands = isCounted ? withOne : all
    const sent: string[][] = []
    for (let i = 0; i < 50; i++) {
      const words = random.pick(commands).split('|')
      for (let more = random.below(7); more > 0; more--) words.push(random.pick(ARGUMENTS))
      sent.push(words)
    }
    const bytes = sent.map((words) => {
      const args = words.map((word) => `$${word.length}\r\n${word}\r\n`)
      return `*${args.length}\r\n${args.join('')}`
    })
    client.write(Buffer.from(bytes.join(''), 'latin1'))
    client.write('reset\r\n')
    const isEnded = () => {
      // Some commands wait, and what is behind them, too.
      waker.write(`client unblock ${id}\r\n`)
      return client.isClosed || client.received.endsWith('+RESET')
    }
    await until(isEnded, `a reply to all (EPAXOS_SEED=${seed}, ${round})`)
    assert.not(client.isClosed, `EPAXOS_SEED=${seed}, round ${round}`)
    assert.not(DEFECT.test(client.received), `EPAXOS_SEED=${seed}, round ${round}: ${client.received}`)
    if (isCounted) {
      const replies = await client.replies(sent.length + 1)
      assert.is(replies.at(-1), '+RESET', `EPAXOS_SEED=${seed}, round ${round}`)
      assert.is(client.received, '', `EPAXOS_SEED=${seed}, round ${round}`)
    }
    client.close()
    assert.is(await other.ask('ping'), '+PONG')
    volume('commands with any arguments', sent.length)
  }
  other.close()
  waker.close()
})

test.run()

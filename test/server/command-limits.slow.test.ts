import { createHash } from 'node:crypto'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../src/client/index.ts'
import { MAX_RESULTS_BYTES } from '../../src/consensus/codec/limits.ts'
import { ResultReader, ResultWriter, Status } from '../../src/consensus/execution/results.ts'
import { SILENT } from '../../src/consensus/node/base/logger.ts'
import { resolveOptions } from '../../src/consensus/node/options.ts'
import type { CommandError } from '../../src/core/base/errors.ts'
import { KeyValueStore } from '../../src/embedded/key-value-store.ts'
import { serveRedis } from '../../src/server/redis/index.ts'
import { fitIntoFrame } from '../../src/server/websocket/client-websockets.ts'
import { Replicas, type ReplicasOptions } from '../support/clusters/replicas.ts'
import { throws } from '../support/throws.ts'
import { Client } from './redis/compatibility/conversation.ts'

const test = suite('the limits on one command, at every port')

const MIB = 1 << 20

async function withCluster(
  options: ReplicasOptions,
  run: (replicas: Replicas, redis: Client) => Promise<void>,
): Promise<void> {
  const replicas = await Replicas.open({ machine: () => new KeyValueStore(), ...options })
  const server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
  const redis = new Client(server.port)
  try {
    await run(replicas, redis)
  } finally {
    redis.close()
    await replicas.close()
    await server.close()
  }
}

/** Resolves with the code, outcome and message of the error with which a call fails. */
function failureOf(call: Promise<unknown>): Promise<string> {
  return call.then(String, ({ code, outcome, message }: CommandError) => `${code} ${outcome}: ${message}`)
}

test('a command above a limit changes nothing, and its error names the flag', async () => {
  const commandLimits = { maxCommandWorkMs: 100, maxCommandMemoryBytes: 2 * MIB, maxReplyBytes: 1024 }
  await withCluster({ commandLimits }, async (replicas, redis) => {
    const script = (text: string) => `eval "redis.call('set', KEYS[1], 1) ${text}" 1 k\r\n`
    redis.write(`${script('while true do end')}${script("return #string.rep('x', 3e6)")}`)
    redis.write(`setrange large 2000 x\r\ngetdel large\r\nget large\r\nexists k large\r\n`)
    const replies = await redis.replies(6)
    assert.match(replies[0] as string, /^-ERR command too large: .* 600 ms .*--max-command-work-ms/)
    assert.match(
      replies[1] as string,
      /^-ERR command too large: .* 2097152 bytes .*--max-command-memory-bytes/,
      replies[1],
    )
    for (const reply of replies.slice(3, 5)) assert.match(reply, /^-ERR .* 1024 bytes .*--max-reply-bytes/)
    assert.is(replies[5], ':1')

    const replica = replicas.replica(0)
    const transaction = { then: [{ put: 'k', value: 'v' }, { get: 'large' }] }
    const client = await connect([replicas.url(0)])
    for (const caller of [replica, client]) {
      assert.match(await failureOf(caller.transaction(transaction)), /^too_large refused: .*--max-reply-bytes/)
      assert.match(await failureOf(caller.get('large')), /^too_large refused: .*--max-reply-bytes/)
    }
    await client.close()
    const response = await fetch(`${replicas.url(0)}/kv/large?consistency=stale`)
    assert.is(response.status, 413)
    assert.match(await response.text(), /too_large.*--max-reply-bytes/)
    assert.is(await replica.get('k'), null)
    assert.equal(replica.metrics().exceeded, { work: 1, memory: 1, reply: 7, growth: 0 })
  })
})

test('the log names a script that uses the work credit or is refused, and CONFIG SET lets it pass', async () => {
  const lines: string[] = []
  const logger = {
    ...SILENT,
    warn: (fields: object, message: string) => lines.push(`${message} ${Object.values(fields)[0]}`),
  }
  await withCluster({ count: 1, commandLimits: { maxCommandWorkMs: 2 }, logger }, async (_, redis) => {
    const text = 'for i = 1, ARGV[1] do end return 1'
    const sha = createHash('sha1').update(text).digest('hex')
    assert.is(await redis.ask(`eval "${text}" 1 k 800000`), ':1')
    redis.write(`multi\r\nset other v\r\nevalsha ${sha} 1 k 4000000\r\nexec\r\n`)
    assert.match(
      (await redis.replies(4))[3] as string,
      /12 ms .*CONFIG SET max-command-work-ms.*this attempt changed nothing/,
    )
    assert.match(await redis.ask(`evalsha ${sha} 1 k 4000000`), /more than 2 ms/)
    assert.equal(
      lines.filter((line) => line.startsWith('write')),
      [
        `write used the work credit script ${sha}, key k`,
        `write refused: it exceeds the work limit transaction with script ${sha}, key k`,
      ],
    )
    for (const value of ['-1', '1.5', '3600001', 'x']) {
      assert.match(await redis.ask(`config set max-command-work-ms ${value}`), /^-ERR CONFIG SET failed/)
    }
    assert.is(await redis.ask('config set max-command-work-ms 200'), '+OK')
    assert.match(await redis.ask('config get max-command-work-ms'), / 200$/)
    assert.is(await redis.ask(`evalsha ${sha} 1 k 4000000`), ':1')
    const large = `eval "return #string.rep('x', 2e6)" 0`
    assert.is(await redis.ask(`config set max-command-memory-bytes ${MIB}`), '+OK')
    assert.match(await redis.ask(large), /1048576 bytes .*CONFIG SET max-command-memory-bytes/)
    assert.is(await redis.ask('config set max-command-memory-bytes 0'), '+OK')
    assert.is(await redis.ask(large), ':2000000')
  })
})

test('pipelines whose replies exceed the limit together get all of them, in order', async () => {
  await withCluster({ commandLimits: { maxReplyBytes: 1024 } }, async (replicas, redis) => {
    const values = Array.from({ length: 40 }, (_, i) => `${i}`.padEnd(300, '.'))
    await redis.ask(`rpush list ${values.join(' ')}`)
    redis.write('lpop list\r\n'.repeat(values.length))
    assert.equal(
      await redis.replies(values.length),
      values.map((value) => `$300 ${value}`),
    )
    for (const session of [true, false]) {
      const client = await connect([replicas.url(0)], { session })
      await client.put('k', 'first')
      const calls = []
      for (const [i, value] of values.entries()) {
        calls.push(client.transaction({ then: [{ get: 'k' }, { put: 'k', value }] }))
        if (i % 10 === 9) await new Promise(setImmediate)
      }
      const seen = (await Promise.all(calls)).map(({ results }) =>
        Buffer.from((results[0] as { value: Uint8Array }).value).toString(),
      )
      assert.equal(seen, ['first', ...values.slice(0, -1)])
      await client.close()
    }
    assert.ok((replicas.replica(0).metrics().resends.reply as number) >= 30)
  })
})

test('a Redis client gets a reply of almost 32 MiB, from a read and from a write', async () => {
  await withCluster({ count: 1 }, async (_, redis) => {
    const push = (count: number) =>
      redis.ask(`eval "for i = 1, ${count} do redis.call('rpush', KEYS[1], string.rep('x', 1048000)) end" 1 list`)
    for (let i = 0; i < 4; i++) await push(8)
    for (const command of ['lrange list 0 -1', 'lpop list 32']) {
      const reply = await redis.ask(command)
      assert.ok(reply.startsWith('*32 ') && reply.length > 32 * 1048000, reply.slice(0, 200))
    }
    assert.is(await redis.ask('exists list'), ':0')
  })
})

test('a Redis pipeline of GETs and writes gets all its replies, however large they are together', async () => {
  await withCluster({ count: 1 }, async (_, redis) => {
    await redis.ask(`eval "redis.call('set', KEYS[1], string.rep('x', ${MIB}))" 1 large`)
    redis.write(`${'get large\r\n'.repeat(34)}del large\r\n`)
    const lengths = (await redis.replies(35)).map((reply) => (reply[0] === '-' ? reply : reply.split(' ', 1)[0]))
    assert.equal(lengths, [...new Array(34).fill(`$${MIB}`), ':1'])
  })
})

test('ordered writes of an embedded replica keep their order when they cannot all reserve memory', async () => {
  await withCluster({ ordered: true }, async (replicas) => {
    const replica = replicas.replica(0)
    await replica.ready()
    replica.setMemoryLimit(MIB)
    const calls = []
    for (let i = 0; i < 200; i++) calls.push(replica.put(`k${i}`, 'v'), replica.delete(`k${i}`))
    await Promise.all(calls)
    assert.is(replica.metrics().liveBytes, 0)
  })
})

test('the results of a group always fit into a frame of the client library', () => {
  const writer = new ResultWriter()
  writer.beginGroup(16 * MIB + 1024)
  for (let i = 0; i < 16; i++) writer.add(Status.applied, new Uint8Array(MIB))
  writer.endGroup()
  const results = fitIntoFrame(writer.take())
  assert.ok(results.length <= MAX_RESULTS_BYTES)
  assert.is(new ResultReader(results).count, 16)
})

test('a limit must be an integer within its range', () => {
  const options = { id: 0, peers: ['127.0.0.1:1'], durability: 'memory', machine: new KeyValueStore() } as const
  for (const name of ['maxCommandWorkMs', 'maxCommandMemoryBytes', 'maxReplyBytes']) {
    for (const value of [0, MIB + 0.5, 2 ** 32]) {
      throws(() => resolveOptions({ ...options, [name]: value }), new RegExp(`invalid ${name}: must be an integer`))
    }
    throws(() => resolveOptions({ ...options, [name]: `${MIB}` }), new RegExp(`invalid ${name}: .*, got string`))
  }
})

test.run()

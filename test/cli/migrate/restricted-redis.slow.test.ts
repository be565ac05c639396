import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Ask, Reply } from '../../../src/cli/migrate/connection.ts'
import { copyKey } from '../../../src/cli/migrate/copy.ts'
import { forEachKey } from '../../../src/cli/migrate/keys.ts'
import { sizeOf } from '../../../src/cli/migrate/pieces.ts'
import { Server } from '../../../src/cli/migrate/server.ts'
import { MAX_BYTES, Window } from '../../../src/cli/migrate/window.ts'
import { converse } from '../../server/redis/compatibility/conversation.ts'
import type { RealRedis } from '../../server/redis/real-redis.ts'
import { killAllCli, runCli } from '../../support/cli.ts'
import { TestCa } from '../../support/clusters/certificates.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import {
  ask,
  before,
  cleanUp,
  cleanups,
  newFolder,
  startRedis,
  startRedisCluster,
  untilReply,
} from './redis-servers.ts'

const test = suite('epaxos import and export, with a Redis that is set up as hosted ones are')
const withRedis = requiring(test, 'Redis 8')

test.after.each(async () => {
  await killAllCli()
  cleanUp()
})

const urlOf = (port: number) => `redis://127.0.0.1:${port}`

withRedis('one side stays connected past its idle timeout while the other stalls', async () => {
  const copy = async (strictSide: 'source' | 'target') => {
    const [strict, slow] = [await startRedis('--timeout', '2'), await startRedis()]
    // Redis closes this connection no earlier than the older ones of the program.
    const stall = () => once(connect(strict.port, '127.0.0.1').resume(), 'close')
    const proxy = await before(slow.port, 'SCAN', stall)
    const [from, to] = strictSide === 'source' ? [strict.port, proxy] : [proxy, strict.port]
    await converse(from, ['hset hash a 1'])
    const { code, stderr } = await runCli(['export', urlOf(to), '--from', urlOf(from)])
    assert.is(code, 0, stderr)
    assert.equal(await converse(to, ['hget hash a']), ['$1 1'])
  }
  await Promise.all([copy('source'), copy('target')])
})

withRedis('the certificate of a cluster node names its own address or the host of the URL', async () => {
  const [ca, folder, ports] = [await TestCa.make(), newFolder(), await freePorts(2)]
  const nodes = await startRedisCluster(['0 8191', '8192 16383'])
  const file = (name: string, text: string) => {
    writeFileSync(join(folder, name), text)
    return join(folder, name)
  }
  const certify = async (index: number, host: string) => {
    const { cert, key } = await ca.sign([host])
    const files = `tls-cert-file ${file(`${index}.crt`, cert)} tls-key-file ${file(`${index}.key`, key)}`
    const line = `config set ${files} tls-auth-clients no tls-port ${ports[index]}`
    assert.is(await ask(nodes[index] as RealRedis, line), '+OK\r\n')
  }
  const env = { NODE_EXTRA_CA_CERTS: file('ca.crt', ca.ca) }
  const target = await startRedis()
  const run = (host: string) => runCli(['import', `rediss://${host}:${ports[0]}`, '--to', urlOf(target.port)], { env })
  await Promise.all([certify(0, 'localhost'), certify(1, 'localhost')])
  await Promise.all([ask(nodes[0] as RealRedis, 'set b 1'), ask(nodes[1] as RealRedis, 'set a 1')])
  for (const node of nodes) {
    for (const port of ports) await untilReply(node, 'cluster shards', new RegExp(`:${port}\r`))
  }

  const first = await run('localhost')
  assert.match(first.stdout, /^2 keys +copied/, first.stderr)
  assert.match((await run('127.0.0.1')).stderr, new RegExp(`127.0.0.1:${ports[0]}: Hostname/IP does not match`))
  await certify(1, '127.0.0.1')
  assert.match((await run('localhost')).stdout, /^2 keys +equal/)
  await certify(1, 'other.example')
  const { code, stderr } = await run('localhost')
  assert.is(code, 4)
  assert.match(stderr, new RegExp(`127.0.0.1:${ports[1]}: Hostname/IP does not match`))
})

/** Sends commands in rounds: those of one round leave together, when all replies of the last one have been handled. */
class Rounds {
  /** For each round, the size of its replies. */
  readonly bytes: number[] = []
  #waiting: (() => Promise<Reply>)[] = []
  #last = Promise.resolve()

  async connect({ port }: RealRedis): Promise<Ask> {
    const server = await Server.open(new URL(urlOf(port)), {})
    cleanups.push(() => server.close())
    return (line) =>
      new Promise((resolve) => {
        const send = () => {
          const reply = server.ask(line)
          resolve(reply)
          return reply.catch(() => null)
        }
        if (this.#waiting.push(send) === 1) this.#last = this.#last.then(() => this.#run())
      })
  }

  async #run(): Promise<void> {
    await nextTurn()
    this.bytes.push(sizeOf(await Promise.all(this.#waiting.splice(0).map((send) => send()))))
  }
}

/** Copies all keys to an empty Redis, and resolves with the size of the replies in each round trip. */
async function roundsOfCopy(from: RealRedis): Promise<number[]> {
  const [rounds, to] = [new Rounds(), await startRedis()]
  const [source, target] = [await rounds.connect(from), await rounds.connect(to)]
  const route = { source, read: target, write: target, replace: false }
  const window = new Window(new AbortController().signal, false)
  await forEachKey(
    [source, target],
    window,
    () => true,
    async (key, ...stats) => assert.is(await copyKey(route, key, stats[0], stats[1]), 'copied'),
  )
  assert.is(await ask(to, 'dbsize'), await ask(from, 'dbsize'))
  return rounds.bytes
}

/** Calls `redis.call` with each of the Lua argument lists, for each `i` up to `count`. */
async function fill(redis: RealRedis, count: number, ...calls: string[]): Promise<void> {
  const body = calls.map((call) => `redis.call(${call})`).join(' ')
  assert.equal(await redis.ask([['eval', `for i = 1, ${count} do ${body} end`, '0']]), ['$-1\r\n'])
}

withRedis('without MEMORY USAGE, small collections take at most four times the round trips', async () => {
  const source = await startRedis()
  const value = "string.rep('v', 100)"
  await fill(source, 500, `'hset', 'h' .. i, 'a', ${value}, 'b', i`, `'rpush', 'l' .. i, ${value}, i`)
  await fill(source, 500, `'sadd', 's' .. i, ${value}`, `'zadd', 'z' .. i, 1, ${value}`)
  const allowed = (await roundsOfCopy(source)).length
  await ask(source, 'acl setuser default -memory')
  const forbidden = (await roundsOfCopy(source)).length
  assert.ok(forbidden <= 4 * allowed, `${forbidden} round trips instead of ${allowed}`)
})

withRedis('without MEMORY USAGE, large keys among small ones are read a few at a time', async () => {
  const source = await startRedis()
  await fill(source, 1000, "'rpush', 'small' .. i, 'a', 'b'")
  await fill(source, 1500, "'rpush', 'large' .. i, 'a', string.rep('v', 20000)")
  await ask(source, 'acl setuser default -memory')
  assert.ok(Math.max(...(await roundsOfCopy(source))) <= MAX_BYTES)
})

test.run()

/** Real clients of a replica whose process is stopped. */
import { createRequire } from 'node:module'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Client } from '../../../server/redis/compatibility/conversation.ts'
import { requiring } from '../../../support/requirements.ts'
import { TcpProxy } from '../../../support/tcp-proxy.ts'
import { LiveCluster, until } from '../cluster.ts'

const test = suite('the clients of a stopped process')

const require = createRequire(new URL('../../../server/redis/applications/', import.meta.url))
const range = (count: number) => Array.from({ length: count }, (_, at) => at)

/** A slow machine needs longer than the default to reopen its links and recover its writes. */
const FLAGS = ['--request-timeout-ms', '10000']

async function withCluster(apartMs: number, body: (cluster: LiveCluster) => Promise<void>): Promise<void> {
  const proxies: TcpProxy[] = []
  const via = async (_from: number, _to: number, port: number) => {
    const proxy = await TcpProxy.open(port)
    proxy.delayMs = apartMs / 2
    proxies.push(proxy)
    return proxy.port
  }
  try {
    await LiveCluster.use({ via, flags: FLAGS }, body)
  } finally {
    await Promise.all(proxies.map((proxy) => proxy.close()))
  }
}

async function read(cluster: LiveCluster, key: string): Promise<string> {
  return await (await fetch(`${cluster.url(1)}/kv/${key}`)).text()
}

async function countThroughPauses(cluster: LiveCluster): Promise<void> {
  const Redis = require('ioredis')
  const clients = range(5).map(() => new Redis(cluster.redisPort(0), { maxRetriesPerRequest: null }))
  let [isRunning, acknowledged, reconnects] = [true, 0, 0]
  for (const redis of clients) redis.on('error', () => {}).on('reconnecting', () => reconnects++)
  const count = async (redis: { incr(key: string): Promise<number> }) => {
    while (isRunning) {
      await redis.incr('count').then(
        () => acknowledged++,
        ({ message }) => assert.match(message, /^(LOADING|TRYAGAIN)/),
      )
    }
  }
  const progress = (more = acknowledged + 100) => until('ioredis counts', async () => acknowledged >= more)
  const counted = Promise.all([...clients, ...clients].map(count))
  try {
    for (let round = 0; round < 2; round++) {
      await progress()
      cluster.signal(0, 'SIGSTOP')
      await pause(3000)
      cluster.signal(0, 'SIGCONT')
    }
    await progress()
  } finally {
    isRunning = false
    await counted.finally(() => clients.map((redis) => redis.disconnect()))
  }
  assert.ok(reconnects >= 2 * clients.length, `${reconnects} reconnects`)
  assert.is(await read(cluster, 'count'), `${acknowledged}`)
}

async function leaveDuringPause(cluster: LiveCluster): Promise<void> {
  const redis = { port: cluster.redisPort(0), write: (key: string) => `set ${key} old\r\n` }
  const http = {
    port: Number(new URL(cluster.url(0)).port),
    write: (key: string) => `PUT /kv/${key} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 3\r\n\r\nold`,
  }
  const dial = ({ port, write }: typeof redis) => ({ client: new Client(port), write })
  const accepted = [redis, redis, http, http].map(dial)
  for (const { client, write } of accepted) client.write(write('other'))
  await until('all are accepted', async () => accepted.every(({ client }) => client.received !== ''))

  cluster.signal(0, 'SIGSTOP')
  const paused = pause(1500)
  const leavers = [...accepted, ...range(20).map((at) => dial(at < 10 ? redis : http))]
  for (const [at, { client, write }] of leavers.entries()) client.write(write(`k${at}`).repeat(1 + (at % 3)))
  await pause(500)
  for (const [at, { client }] of leavers.entries()) client[at % 2 === 0 ? 'end' : 'close']()
  const writer = new Client(cluster.redisPort(1))
  await writer.untilReply(`mset ${leavers.map((_, at) => `k${at} new`).join(' ')}`, /^\+OK/)
  writer.close()
  await paused
  cluster.signal(0, 'SIGCONT')

  await until('all input is handled', async () => leavers.every(({ client }) => client.isClosed))
  await cluster.allReady()
  await cluster.converged()
  const values = await Promise.all(leavers.map((_, at) => read(cluster, `k${at}`)))
  assert.equal(values, Array(leavers.length).fill('new'))
}

for (const apartMs of [0, 30]) {
  const where = `with members ${apartMs} ms apart`
  requiring(test, 'packages of test/server/redis/applications')(`ioredis counts nothing twice, ${where}`, () =>
    withCluster(apartMs, countThroughPauses),
  )
  test(`no write of a Redis or HTTP client that has left returns after 1.5 s, ${where}`, () =>
    withCluster(apartMs, leaveDuringPause))
}

test.run()

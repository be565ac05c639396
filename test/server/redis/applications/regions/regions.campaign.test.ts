/** Tests the settings that docs/redis.md recommends across regions, and that the faults appear without them. */
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli } from '../../../../support/cli.ts'
import { requiring } from '../../../../support/requirements.ts'
import { TcpProxy } from '../../../../support/tcp-proxy.ts'
import { until } from '../../../../support/until.ts'
import { LiveCluster } from '../../../../system/live/cluster.ts'
import { languageOf } from '../programs.ts'

const test = suite('Redis clients across regions')

const NODE = languageOf('bullmq.mjs')
const withPackages = requiring(test, ...NODE.requirements)

const ROUND_TRIP_MS = 150

/** A busy machine must not cause timeouts at the replicas. */
const REQUEST_TIMEOUT_MS = 10_000

/** Runs a program of this directory on three replicas behind delayed links, and returns the JSON that it printed. */
async function outcomeOf(file: string, settings: object) {
  const proxies: TcpProxy[] = []
  const via = async (_from: number, _to: number, port: number) => {
    const proxy = await TcpProxy.open(port)
    proxy.delayMs = ROUND_TRIP_MS / 2
    proxies.push(proxy)
    return proxy.port
  }
  let output = ''
  await LiveCluster.use({ via, flags: ['--request-timeout-ms', String(REQUEST_TIMEOUT_MS)] }, async (cluster) => {
    const ports = cluster.ids.map((id) => cluster.redisPort(id))
    const args = [join(import.meta.dirname, file), JSON.stringify({ ports, ...settings })]
    const cli = new Cli(args, {}, [NODE.interpreter])
    await until(() => cli.ended, `${file} to end`, 180_000).finally(() => cli.ended || cli.kill())
    assert.is((await cli.exited()).code, 0, cli.stderr)
    output = cli.stdout
  }).finally(() => Promise.all(proxies.map((proxy) => proxy.close())))
  return JSON.parse(output)
}

withPackages('ten BullMQ workers with a concurrency of 5 run each of 250 jobs once', async () => {
  const outcome = await outcomeOf('bullmq.mjs', { jobs: 250, workers: 10, options: { concurrency: 5 } })
  assert.equal(outcome, { different: 250, completed: 250, hasStalled: false })
})

withPackages('BullMQ jobs stall if concurrency times latency exceeds lockDuration', async () => {
  const options = { concurrency: 50, lockDuration: 2000, stalledInterval: 1000, maxStalledCount: 100 }
  assert.ok((await outcomeOf('bullmq.mjs', { jobs: 50, workers: 1, options })).hasStalled)
})

withPackages('valkey-glide sees every increment succeed if its timeout is above that of the replica', async () => {
  const options = { requestTimeout: REQUEST_TIMEOUT_MS + 1000 }
  assert.equal(await outcomeOf('valkey-glide.mjs', { increments: 20, options }), { timeouts: 0, counter: 60 })
})

withPackages('with its default timeout, valkey-glide gives up on increments that are applied', async () => {
  const { timeouts, counter } = await outcomeOf('valkey-glide.mjs', { increments: 20 })
  assert.ok(timeouts > 0 && counter > 60 - timeouts, `${timeouts} timeouts, and the counter is ${counter}`)
})

for (const readonly of [true, false]) {
  withPackages(`with readonly: ${readonly}, a cache hit takes ${readonly ? 'no' : 'a'} round trip`, async () => {
    const hitMs = await outcomeOf('caches.mjs', { readonly })
    for (const name of ['ioredis', 'nodeRedis', 'cacheManager'])
      assert.is(hitMs[name] < ROUND_TRIP_MS / 2, readonly, `${name}: ${hitMs[name]} ms`)
  })
}

test.run()

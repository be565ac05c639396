import { existsSync, mkdirSync, watch } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { RespConnection } from '../../../src/cli/migrate/connection.ts'
import { scanKeys } from '../../../src/cli/migrate/keys.ts'
import { connect } from '../../../src/client/index.ts'
import { hashSlotOf } from '../../../src/store/encoding/hash-slots.ts'
import { Cli, runCli, withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { suite } from '../../support/suite.ts'
import { HANG_MS } from '../../support/until.ts'
import { languageOf, runApplication } from '../redis/applications/programs.ts'
import { HALVES, type OpenShard, openShards } from './shards.ts'

const test = suite('the split of a cluster')

const QUEUES = join(import.meta.dirname, '../redis/applications/shards/queues.mjs')
const runQueues = (step: string, { redisPort }: OpenShard) => runApplication(QUEUES, [step, `${redisPort}`], HANG_MS)
const connectRedis = ({ redisPort }: OpenShard) => RespConnection.open(new URL(`redis://127.0.0.1:${redisPort}`), {})

async function keysOf(shard: OpenShard): Promise<string[]> {
  const redis = await connectRedis(shard)
  const found: string[] = []
  const scan = scanKeys((line) => redis.ask(line), new AbortController().signal, ['COUNT', '1000'])
  for await (const keys of scan) found.push(...keys.map(String))
  redis.close()
  return found.sort()
}

async function nextToken({ url }: OpenShard): Promise<number> {
  const client = await connect([url])
  const lease = await client.lock('printer')
  await lease.release()
  await client.close()
  return lease.token
}

/** Fills a cluster, and takes its final backup. Resolves with its keys and its last fencing token. */
async function backUp(folder: string, file: string): Promise<[string[], number]> {
  const [whole] = await openShards(['0-16383'], { folder })
  try {
    const redis = await connectRedis(whole)
    for (let first = 0; first < 100_000; first += 1000)
      await redis.ask(['MSET', ...Array.from({ length: 1000 }, (_, at) => [`key:${first + at}`, 'value']).flat()])
    redis.close()
    assert.equal(await runQueues('add', whole), ['{a} 50 0', '{b} 50 0'])
    const token = await nextToken(whole)
    assert.is((await runCli(['backup', file, '--final', '--url', whole.url])).code, 0)
    return [await keysOf(whole), token]
  } finally {
    await whole.close()
  }
}

async function assertNoStart(data: string, flags: readonly string[], message: RegExp): Promise<void> {
  const [peer = '', client = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const { stderr } = await runCli([
    'replica',
    '--id',
    '0',
    '--peers',
    peer,
    '--client',
    client,
    '--data',
    data,
    ...flags,
  ])
  assert.match(stderr, message)
}

const flagsFor = (last: number) => [
  '--cluster',
  `shop.slots-0-${last}`,
  '--redis-shards',
  `0-${last}=a:1,${last + 1}-16383=b:1`,
]

requiring(test, ...languageOf(QUEUES).requirements)(
  'leaves each of 100,000 keys and two queues in exactly one shard, also after an interrupted restore',
  () =>
    withFolder(async (folder) => {
      const [file, data] = [join(folder, 'final.backup'), join(folder, HALVES[0])]
      const [keys, token] = await backUp(folder, file)
      const restore = (range: string) => [
        ...['restore', file, '--id', '0', '--replicas', '1'],
        ...['--cluster', `shop.slots-${range}`, '--data', join(folder, range)],
      ]

      mkdirSync(data)
      const killed = new Cli(restore(HALVES[0]))
      const watcher = watch(data, (_, name) => name === 'restoring' && killed.process.kill('SIGKILL'))
      await killed.exited()
      watcher.close()
      assert.ok(existsSync(join(data, 'restoring')), 'the restore was interrupted')
      await assertNoStart(data, flagsFor(8191), /restore/)
      const isLow = (key: string) => hashSlotOf(Buffer.from(key)) < 8192
      for (const range of HALVES) {
        const { code, stdout } = await runCli(restore(range))
        const kept = keys.filter((key) => isLow(key) === (range === HALVES[0])).length
        assert.is(code, 0)
        assert.match(stdout, ` ${kept} kept, ${keys.length - kept} skipped: they belong to other shards\n`)
      }
      await assertNoStart(data, flagsFor(8000), /belongs to cluster shop.slots-0-8191/)
      await assertNoStart(data, flagsFor(8191).slice(0, 2), /must have an entry for 0-8191/)

      const [low, high] = await openShards(HALVES, { folder })
      try {
        assert.ok(`${await keysOf(low)}` === `${keys.filter(isLow)}`, 'the keys of the first shard')
        assert.ok(`${await keysOf(high)}` === `${keys.filter((key) => !isLow(key))}`, 'the keys of the second shard')
        assert.equal(await runQueues('work', high), ['{a} 0 50', '{b} 0 50'])
        assert.ok((await nextToken(low)) > token)
        const locksOf = async ({ url }: OpenShard) => (await runCli(['keys', 'locks/', '--url', url])).stdout
        assert.match(await locksOf(low), 'printer')
        assert.is(await locksOf(high), '')
      } finally {
        await Promise.all([low.close(), high.close()])
      }
    }),
)

test.run()

/**
 * Writes `format-N.directories.tar.br`, the data directories that directories.slow.test.ts opens. It runs the build of
 * the working tree, or that of the commit whose full hash is the argument. It never replaces a file.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { brotliCompressSync, constants } from 'node:zlib'
import * as assert from 'uvu/assert'
import { Cli, withFolder } from '../../support/cli.ts'
import { LiveCluster, until } from '../live/cluster.ts'
import { buildOf, WORKING_TREE } from './builds.ts'
import {
  archiveOf,
  CACHED_SCRIPT,
  connectRedis,
  embeddedProgram,
  LAST_KEY,
  type Recorded,
  readContents,
  STORED_CLUSTERS,
  type StoredCluster,
  type StoredRawNodes,
} from './directories.ts'
import { Features } from './features.ts'
import { RawNodes } from './raw-nodes.ts'

const [commit] = process.argv.slice(2)
const build = commit === undefined ? WORKING_TREE : buildOf(commit)
const { connect } = await build.load<typeof import('../../../src/client/index.ts')>('client/index.js')
const { FORMAT_VERSION: format } = await build.loadSources<{ FORMAT_VERSION: number }>(
  'core/protocol/cluster-version.ts',
)

/** The large collections are stored as trees. */
const FILL_LARGE = `for i = 1, 200 do
  redis.call('rpush', KEYS[1], 'm' .. i)
  redis.call('hset', KEYS[2], 'm' .. i, i)
  redis.call('sadd', KEYS[3], 'm' .. i)
  redis.call('zadd', KEYS[4], i, 'm' .. i)
  redis.call('xadd', KEYS[5], i .. '-1', 'f', 'm' .. i)
end`

const words = (...commands: string[]) => commands.map((command) => command.split(' '))

const COMMANDS = [
  ...words('mset greeting hello visits 40', 'incr visits', 'set gone v', 'del gone', 'pfadd hll a b c'),
  ...words('rpush list a b c', 'hset hash a 1 b 2', 'sadd set a b c', 'spop set', 'zadd zset 1.5 a -inf b'),
  ['eval', FILL_LARGE, '5', 'large:list', 'large:hash', 'large:set', 'large:zset', 'stream'],
  ...words('xadd stream * f now', 'xgroup create stream workers 0'),
  ...words('xreadgroup group workers ada count 1 streams stream >'),
  ...words('set lasting v pxat 4102444800000', 'hpexpireat large:hash 4102444800001 fields 1 m7'),
  ...words('multi', 'lpop list', 'append greeting !', 'exec'),
  ['eval', CACHED_SCRIPT, '1', 'greeting'],
]

/** Fills a database, takes a lock once, and calls the command of an embedded replica. */
async function fill(cluster: LiveCluster, database: number, isEmbedded: boolean): Promise<void> {
  const redis = connectRedis(cluster.redisPort(database % cluster.ids.length))
  for (const command of [['select', `${database}`], ...COMMANDS]) await redis.call(...command)
  redis.disconnect()
  const db = await connect(cluster.url(0))
  await (await db.lock('job')).release()
  if (isEmbedded) await db.call('charge', 'ada')
  await db.close()
}

async function run(...line: string[]): Promise<void> {
  const { code, stderr } = await new Cli(line, {}, build.program).exited()
  assert.is(code, 0, stderr)
}

/**
 * Database 0 is in a checkpoint, except at replica 1, which has none. Database 1 and the commands whose effect depends
 * on the format are only in the journal. An embedded replica changes the epoch between them.
 */
async function writeCluster({ name, journals, isEmbedded, end }: StoredCluster, folder: string): Promise<void> {
  let program = isEmbedded ? await embeddedProgram(build, 0) : build.program
  const before = (_: string, id: number) => ['env', `EPAXOS_JOURNAL=${journals[id]}`]
  await LiveCluster.use({ replicas: journals.length, program: () => program, before }, async (cluster) => {
    await fill(cluster, 0, isEmbedded)
    // A backup takes a checkpoint.
    for (const id of cluster.ids.filter((id) => id !== 1))
      await run('backup', join(cluster.folder, `${id}.backup`), '--url', cluster.url(id))
    if (isEmbedded) {
      await cluster.stop(0, 'SIGTERM')
      program = await embeddedProgram(build, 1)
      cluster.start(0)
      await cluster.allReady()
      await run('upgrade', '--url', cluster.url(0))
      await until('the next epoch serves', async () => (await cluster.status(0)).epoch > 0 && cluster.isReady(0))
    }
    await fill(cluster, 1, isEmbedded)
    const features = new Features(format)
    await features.tryAll(() => connectRedis(cluster.redisPort(0)), 'stored')
    // One feature writes a key that expires soon. Its deletion changes the hash.
    await pause(2000)
    const redis = connectRedis(cluster.redisPort(0))
    await features.check(redis)
    const contents = await readContents(cluster.redisPort(0))
    await cluster.converged()

    // Replica 1 misses the last write, and the others may not have stored its commit.
    if (end === 'killed' && !isEmbedded) await cluster.stop(1, 'SIGKILL')
    await redis.call('set', LAST_KEY, 'acknowledged')
    redis.disconnect()
    const { stateHash } = await cluster.status(0)
    await Promise.all(cluster.ids.map((id) => cluster.stop(id, end === 'killed' ? 'SIGKILL' : 'SIGTERM')))

    // The lock of a directory is a socket, which no archive can hold. LMDB rebuilds its own.
    const filter = (path: string) => !['lock', 'lock.mdb'].includes(basename(path))
    for (const id of cluster.ids)
      cpSync(join(cluster.folder, `${id}`), join(folder, name, `${id}`), { recursive: true, filter })
    writeFileSync(join(folder, `${name}.json`), JSON.stringify({ contents, stateHash } satisfies Recorded))
  })
}

/** The logs have a snapshot, and commands after it. */
async function writeRawNodes(folder: string): Promise<void> {
  const logs = [{}, {}, {}]
  const members = new RawNodes(await build.load('core/index.js'), logs)
  const applied = Array.from({ length: 12 }, (_, at) => `command ${at}`)
  for (const [at, command] of applied.entries()) {
    members.commit(at % 3, command)
    if (at === 5) for (const node of members.nodes) node.compact()
  }
  assert.not.ok(1 in (logs[0] as object), 'the log was not truncated')
  writeFileSync(join(folder, 'raw-nodes.json'), JSON.stringify({ logs, applied } satisfies StoredRawNodes))
}

await withFolder(async (folder) => {
  await writeRawNodes(folder)
  for (const stored of STORED_CLUSTERS) await writeCluster(stored, folder)
  const anonymous = ['--owner=0', '--group=0', '--numeric-owner']
  const tar = execFileSync('tar', ['-cf', '-', ...anonymous, '.'], { cwd: folder, maxBuffer: 1 << 30 })
  const params = { [constants.BROTLI_PARAM_QUALITY]: 9, [constants.BROTLI_PARAM_LGWIN]: 24 }
  writeFileSync(archiveOf(format), brotliCompressSync(tar, { params }), { flag: 'wx' })
  console.log(`wrote ${archiveOf(format)}`)
})

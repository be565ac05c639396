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
  incrementInSession,
  LAST_KEY,
  type Recorded,
  readContents,
  STORED_CLUSTERS,
  type StoredCluster,
  type StoredRawNodes,
  TAGS,
} from './directories.ts'
import { Features } from './features.ts'
import { RawNodes } from './raw-nodes.ts'
import { AHEAD_MS, storeFormat18 } from './stored-in-18.ts'
import { storeTransactions } from './stored-transactions.ts'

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

const STORE_TIME = `local time = redis.call('time')
redis.call('rpush', KEYS[1], time[1], time[2], redis.call('publish', 'news', 'script'))`

/** A flush, a `WATCH`, messages, the times of keys, and the time of an expiry. They precede the other commands. */
const COMMANDS_OF_17 = [
  ...words('mset flushed v watched 1', 'flushdb', 'set due v px 1'),
  ...words('watch watched', 'multi', 'incr watched', 'publish news transaction', 'exec'),
  ['eval', STORE_TIME, '1', 'times'],
  ['eval', STORE_TIME, '1', 'times'],
]

/** Each member loads this module first. A signal then sets its clock ahead, and the next one sets it back. */
const STEPPED_CLOCK = `const { now } = Date
process.on('SIGUSR2', () => { Date.now = Date.now === now ? () => now() + ${AHEAD_MS} : now })`

/** Fills a database, takes a lock once, and calls the commands of an embedded replica. */
async function fill(cluster: LiveCluster, database: 0 | 1, isEmbedded: boolean): Promise<void> {
  const send = async (commands: readonly string[][]) => {
    const redis = connectRedis(cluster.redisPort(database % cluster.ids.length))
    for (const command of [['select', `${database}`], ...commands]) await redis.call(...command)
    redis.disconnect()
  }
  const db = await connect(cluster.url(0))
  if (format >= 17) await send(COMMANDS_OF_17)
  if (format >= 18) {
    await storeFormat18({ db, tag: TAGS[database], hasCommands: isEmbedded }, cluster.redisPort(0), () => {
      for (const id of cluster.ids) cluster.signal(id, 'SIGUSR2')
    })
  }
  await send(COMMANDS)
  await (await db.lock('job')).release()
  if (isEmbedded) await db.call('charge', 'ada')
  if (format >= 17) {
    // Above the token floor of a restore, the first term follows the time.
    await db.put('leaders/', `${10 ** 12}`)
    const leader = await db.elect(TAGS[database])
    await db.put(`${TAGS[database]}term`, `${leader.term}`)
    await leader.resign()
    if (isEmbedded) await storeTransactions(db, TAGS[database])
  }
  await db.close()
}

/** Waits a minute, until ticks have expired all sessions. Then it restarts the members, which must tick no more. */
async function expireSessions(cluster: LiveCluster, flags: string[]): Promise<void> {
  const metrics = async () => (await fetch(`${cluster.url(0)}/metrics`)).text()
  await until('the sessions have expired', async () => /^epaxos_session_requests(\{.*\})? 0$/m.test(await metrics()))
  await Promise.all(cluster.ids.map((id) => cluster.stop(id, 'SIGTERM')))
  flags.length = 0
  for (const id of cluster.ids) cluster.start(id)
  await cluster.allReady()
}

async function run(...line: string[]): Promise<void> {
  const { code, stderr } = await new Cli(line, {}, build.program).exited()
  assert.is(code, 0, stderr)
}

/**
 * Database 0 is in a checkpoint, except at replica 1, which has none. Database 1 and the commands whose effect depends
 * on the format are only in the journal. Between them, an embedded replica changes the epoch, and from format 17 on a
 * named session of the other clusters expires.
 */
async function writeCluster({ name, journals, isEmbedded, end }: StoredCluster, folder: string): Promise<void> {
  let program = isEmbedded ? await embeddedProgram(build, 0, format) : build.program
  const preload = `NODE_OPTIONS=--import=data:text/javascript,${encodeURIComponent(STEPPED_CLOCK)}`
  const before = (_: string, id: number) => ['env', `EPAXOS_JOURNAL=${journals[id]}`, preload]
  const hasSession = format >= 17 && !isEmbedded
  const flags = hasSession ? ['--session-ttl-ms', '60000'] : []
  await LiveCluster.use({ replicas: journals.length, program: () => program, before, flags }, async (cluster) => {
    await fill(cluster, 0, isEmbedded)
    if (hasSession) assert.is(await incrementInSession(cluster.url(0), 1), '1')
    // A backup takes a checkpoint.
    for (const id of cluster.ids.filter((id) => id !== 1))
      await run('backup', join(cluster.folder, `${id}.backup`), '--url', cluster.url(id))
    if (isEmbedded) {
      await cluster.stop(0, 'SIGTERM')
      program = await embeddedProgram(build, 1, format)
      cluster.start(0)
      await cluster.allReady()
      await run('upgrade', '--url', cluster.url(0))
      await until('the next epoch serves', async () => (await cluster.status(0)).epoch > 0 && cluster.isReady(0))
    }
    if (hasSession) await expireSessions(cluster, flags)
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

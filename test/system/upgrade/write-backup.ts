/**
 * Writes `format-N.backup`, with what backups.slow.test.ts expects. It runs the build of the working tree, or
 * that of the commit whose full hash is the argument. It never replaces a file.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import type { Replica } from '../../../src/index.ts'
import { Client as RedisClient } from '../../server/redis/compatibility/conversation.ts'
import { STEP_COMMANDS } from '../../store/transaction-steps.ts'
import { Cli, withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { buildOf, WORKING_TREE } from './builds.ts'
import { AHEAD_MS, storeFormat18 } from './stored-in-18.ts'
import { storeTransactions } from './stored-transactions.ts'

type Sources = typeof import('../../../src/index.ts') &
  typeof import('../../../src/core/protocol/cluster-version.ts') &
  typeof import('../../../src/consensus/node/base/requests.ts') &
  typeof import('../../../src/consensus/execution/groups.ts') &
  typeof import('../../../src/consensus/execution/results.ts')

const [commit] = process.argv.slice(2)
const { load, loadSources, program } = commit === undefined ? WORKING_TREE : buildOf(commit)
const epaxos = await loadSources<Sources>(
  'index.ts',
  'core/protocol/cluster-version.ts',
  'consensus/node/base/requests.ts',
  'consensus/execution/groups.ts',
  'consensus/execution/results.ts',
)
const format = epaxos.FORMAT_VERSION
const { connect } = await load<typeof import('../../../src/client/index.ts')>('client/index.js')

/** The TTL of a key and a lock that are in the backup, and have expired when it is restored. */
const SHORT_TTL_MS = 3000

const COMMANDS = [
  'mset greeting hello visits 41 binary "\\x00\\xff"',
  'pfadd hll a b c',
  ...['select 1', 'set greeting other', 'select 0'],
  ...['rpush list a b c', 'hset hash a 1 b 2', 'sadd set a b', 'zadd zset 1.5 a -inf b'],
  ...['xadd stream 1-1 f a', 'xadd stream 2-1 f b', 'xadd stream 3-1 f c', 'xdel stream 3-1'],
  ...['xgroup create stream workers 0', 'xreadgroup group workers ada count 1 streams stream >'],
  ...Array.from({ length: 200 }, (_, i) => [
    `rpush large:list m${i}`,
    `hset large:hash m${i} ${i}`,
    `sadd large:set m${i}`,
    `zadd large:zset ${i} m${i}`,
    `xadd large:stream ${i}-1 f m${i}`,
  ]).flat(),
  'set lasting v pxat 4102444800000',
  'pexpireat list 4102444800001',
  'hpexpireat hash 4102444800002 fields 1 a',
  'hpexpireat large:hash 4102444800003 fields 1 m7',
  `eval "return redis.call('get', KEYS[1])" 1 greeting`,
]

/** Paged strings and long keys. */
const COMMANDS_OF_14 = [
  ...['setbit bitmap 1 1', 'setbit bitmap 4294967295 1', 'setrange bitmap 2000000 middle'],
  'pexpireat bitmap 4102444800004',
  `set ${'k'.repeat(8192)} long`,
]

/** Opens a session as the client library does, and returns the name that the replica has assigned to it. */
async function openSession(replica: Replica): Promise<Uint8Array> {
  const { requestsOf, encodeOpen, onlyResult } = epaxos
  return await new Promise((resolve, reject) => {
    requestsOf(replica).submit(encodeOpen(), (response) => {
      if (response.outcome === 'done') resolve(Uint8Array.from(onlyResult(response.results)))
      else reject(new Error(response.message))
    })
  })
}

const trueTime = Date.now

function stepClock(): void {
  Date.now = Date.now === trueTime ? () => trueTime() + AHEAD_MS : trueTime
}

await withFolder(async (folder) => {
  const [peerPort, port] = (await freePorts(2)) as [number, number]
  const [url, data] = [`http://127.0.0.1:${port}`, join(folder, 'data')]
  const machine = new epaxos.KeyValueStore(format >= 17 ? { commands: STEP_COMMANDS } : {})
  const replica = await epaxos.Replica.open({ id: 0, peers: [`127.0.0.1:${peerPort}`], data, machine })
  await replica.ready()
  const http = await epaxos.serveClients(replica, { host: '127.0.0.1', port })
  const server = await epaxos.serveRedis(replica, { host: '127.0.0.1', port: 0 })

  if (format >= 18) {
    await using db = await connect(url)
    await storeFormat18({ db, tag: '{backup}', hasCommands: true }, server.port, stepClock)
  }

  const redis = new RedisClient(server.port)
  for (const command of format >= 14 ? [...COMMANDS, ...COMMANDS_OF_14] : COMMANDS)
    assert.not.match(await redis.ask(command), /^-/, command)
  redis.close()

  const opened = await openSession(replica)
  await replica.put('session', Buffer.from(opened).toString('hex'))
  for (const session of ['chosen', opened])
    await replica.propose(epaxos.incrementCommand('n', 1), { session, first: 1, acknowledged: 0 })

  const addUser = async (name: string, password: string, roles: string, env = {}) => {
    const file = join(folder, name)
    writeFileSync(file, password)
    const line = ['users', 'add', name, '--roles', roles, '--password-file', file, '--url', url]
    const { code, stderr } = await new Cli(line, { env }, program).exited()
    assert.is(code, 0, stderr)
  }
  await addUser('root', 'a password', 'admin')
  await addUser('reader', 'another password', 'read:greeting', { EPAXOS_USER: 'root', EPAXOS_SECRET: 'a password' })

  const db = await connect(url, { user: 'root', password: 'a password' })
  for (let count = 0; count < 3; count++) await (await db.lock('job')).release()
  // This key holds the token floor of elections.
  await db.put('leaders/', '100')
  for (let count = 0; count < 2; count++) await (await db.elect('scheduler')).resign()
  if (format >= 17) await storeTransactions(db, '{backup}')
  await db.lock('held', { ttlMs: SHORT_TTL_MS })
  await db.put('expired', 'v', { ttlMs: SHORT_TTL_MS })

  const backup = await replica.backup()
  assert.is(await db.get('expired'), 'v', 'the key expired before the backup was taken')
  const file = join(import.meta.dirname, `format-${format}.backup`)
  writeFileSync(file, Buffer.concat([...backup.pieces]), { flag: 'wx' })
  backup.close()
  for (const part of [db, http, server, replica]) await part.close()
  await pause(SHORT_TTL_MS)
  console.log(`wrote ${file}`)
})

/** What write-directories.ts and directories.slow.test.ts share: the archives, and how their contents are read. */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import type { JournalKind } from '../../../src/consensus/storage/journal.ts'
import { programLine } from '../../support/program.ts'
import type { Build, Program } from './builds.ts'
import type { Connection } from './features.ts'
import type { Log } from './raw-nodes.ts'

const require = createRequire(join(import.meta.dirname, '../../server/redis/applications/package.json'))

/** A cluster in an archive. Its members have the directories `NAME/ID`, beside `NAME.json`, its {@link Recorded}. */
export interface StoredCluster {
  readonly name: string
  /** The journal of each member. */
  readonly journals: readonly JournalKind[]
  /** Its only member is embedded-replica.ts. */
  readonly isEmbedded: boolean
  readonly end: 'stopped' | 'killed'
}

export const STORED_CLUSTERS: readonly StoredCluster[] = (['stopped', 'killed'] as const).flatMap((end) => [
  { name: `three-${end}`, journals: ['file', 'file', 'lmdb'], isEmbedded: false, end },
  { name: `embedded-file-${end}`, journals: ['file'], isEmbedded: true, end },
  { name: `embedded-lmdb-${end}`, journals: ['lmdb'], isEmbedded: true, end },
])

/** What the release that wrote a cluster reported about it. */
export interface Recorded {
  readonly contents: Contents
  /** The hash after the write of {@link LAST_KEY}. */
  readonly stateHash: string
}

/** The file `raw-nodes.json` of an archive. */
export interface StoredRawNodes {
  readonly logs: readonly Log[]
  readonly applied: readonly string[]
}

/** It gets the value `acknowledged` just before the cluster ends, and is no part of the {@link Contents}. */
export const LAST_KEY = 'last'

/** A script that the cluster has cached. */
export const CACHED_SCRIPT = "return redis.call('get', KEYS[1])"

/** By database: the tag of the transactions and the name of the election that were written with it. */
export const TAGS = ['{checkpoint}', '{journal}'] as const

/** Increments a key in the session that expires in a cluster of three. Returns the new value, or the error. */
export async function incrementInSession(url: string, request: number): Promise<string> {
  const headers = { 'Epaxos-Session': 'chosen', 'Epaxos-Request': `${request}` }
  return await (await fetch(`${url}/kv/requests/increment`, { method: 'POST', headers })).text()
}

/** The path of the tar archive of a format, which is compressed with Brotli. */
export function archiveOf(format: number): string {
  return join(import.meta.dirname, `format-${format}.directories.tar.br`)
}

/** Returns the start of the command line of embedded-replica.ts, which describes the arguments. */
export async function embeddedProgram({ folder }: Build, version: number, format: number): Promise<Program> {
  const line = await programLine(join(import.meta.dirname, 'embedded-replica.ts'))
  return [process.execPath, ...line, join(folder, 'dist/index.js'), `${version}`, `${format}`]
}

export function connectRedis(port: number): Connection {
  const { Redis } = require('ioredis')
  return new Redis(port, '127.0.0.1', { retryStrategy: null })
}

/** By database and key: the type, the expiry time, and the replies to the reads of that type. */
export type Contents = Record<string, readonly unknown[]>

/** Reads all keys of the databases 0 and 1. */
export async function readContents(port: number): Promise<Contents> {
  const redis = connectRedis(port)
  const contents: Contents = {}
  try {
    for (const database of ['0', '1']) {
      await redis.call('select', database)
      const keys = ((await redis.call('keys', '*')) as string[]).filter((key) => key !== LAST_KEY)
      const values = await Promise.all(keys.map((key) => readKey(redis, key)))
      for (const [at, key] of keys.entries()) contents[`${database} ${key}`] = values[at] as unknown[]
    }
  } finally {
    redis.disconnect()
  }
  return contents
}

/** A longer string has only zeros, except near its end. */
const WHOLE_STRING_BYTES = 1 << 16

async function readKey(redis: Connection, key: string): Promise<unknown[]> {
  const read = (name: string, ...args: string[]) => redis.call(name, key, ...args)
  const sorted = async (name: string) => ((await read(name)) as string[]).sort()
  const readers: Record<string, () => Promise<unknown[]>> = {
    string: async () => {
      const length = (await read('strlen')) as number
      const end = await read('getrange', `${Math.max(0, length - WHOLE_STRING_BYTES)}`, '-1')
      return [length, await read('bitpos', '1'), end]
    },
    list: async () => [await read('lrange', '0', '-1')],
    set: async () => [await sorted('smembers')],
    zset: async () => [await read('zrange', '0', '-1', 'withscores')],
    hash: async () => {
      const fields = await sorted('hkeys')
      return [
        fields,
        await read('hmget', ...fields),
        await read('hpexpiretime', 'fields', `${fields.length}`, ...fields),
      ]
    },
    stream: async () => [await read('xrange', '-', '+'), await read('xpending', 'workers')],
  }
  const type = (await read('type')) as string
  return [type, await read('pexpiretime'), ...(await (readers[type] as () => Promise<unknown[]>)())]
}

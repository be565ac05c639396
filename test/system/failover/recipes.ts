/**
 * The clients under test, and their settings in docs/failover.md and docs/shards.md.
 *
 * A recipe replaces the comment "The recipe goes here." in the client's program. That reads `PASSWORD`, `KEY` (its list
 * or queue), `ROLE` (`writer`, `worker` or `newcomer`) and for TLS `CA` from its environment, and prints these lines:
 *
 * - `version VERSION`: the version of the library.
 * - `added ID`: a write or a job was acknowledged. A writer appends to a list, which shows lost, repeated and late
 *   writes.
 * - `failed ID ERROR`: the call failed, and the program does not repeat it.
 * - `done ID`: a worker has completed a job.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { blocksOf } from '../../project/docs/page.ts'

export const ROOT = join(import.meta.dirname, '../../..')
const PAGE = join(ROOT, 'docs/failover.md')
export const SHARDS_PAGE = join(ROOT, 'docs/shards.md')

/** The root directory in which `.ci/install campaign` installs the clients that are not from npm. */
export const CLIENTS_ROOT = join(ROOT, '.ci/clients')

interface Client {
  readonly name: string
  /** Its program in clients/. */
  readonly file: string
  readonly interpreter: readonly string[]
  /** The number of worker processes; 0 unless it is a queue. */
  readonly workers: number
}

export interface Recipe {
  readonly via: string
  readonly client: Client
  /** The client's program, with the settings from the page. */
  readonly source: string
}

const NODE = [process.execPath]
const debian = (line: string) => ['chroot', CLIENTS_ROOT, 'env', '--chdir=/mnt', 'PATH=/usr/bin', ...line.split(' ')]
const REDIS_PY = debian('/opt/redis-py/bin/python')
const GO = debian('GO111MODULE=off GOROOT=/usr/lib/go GOPATH=/usr/share/gocode GOCACHE=/var/cache/go go run')

export const CLIENTS: readonly Client[] = [
  { name: 'ioredis', file: 'ioredis.mjs', interpreter: NODE, workers: 0 },
  { name: 'node-redis', file: 'node-redis.mjs', interpreter: NODE, workers: 0 },
  { name: 'redis-py', file: 'redis-py.py', interpreter: REDIS_PY, workers: 0 },
  { name: 'go-redis', file: 'go-redis.go', interpreter: GO, workers: 0 },
  { name: 'Predis', file: 'predis.php', interpreter: debian('php'), workers: 0 },
  { name: 'BullMQ', file: 'bullmq.mjs', interpreter: NODE, workers: 1 },
  { name: 'Sidekiq', file: 'sidekiq-jobs.rb', interpreter: debian('ruby'), workers: 1 },
  { name: 'Celery', file: 'celery-tasks.py', interpreter: debian('python3'), workers: 1 },
  { name: 'RQ', file: 'rq-jobs.py', interpreter: debian('python3'), workers: 2 },
]

export const CLUSTER_CLIENTS: readonly Client[] = [
  { name: 'ioredis', file: 'ioredis-cluster.mjs', interpreter: NODE, workers: 0 },
  { name: 'node-redis', file: 'node-redis-cluster.mjs', interpreter: NODE, workers: 0 },
  { name: 'GLIDE', file: 'glide-cluster.mjs', interpreter: NODE, workers: 0 },
  { name: 'redis-py', file: 'redis-py-cluster.py', interpreter: REDIS_PY, workers: 0 },
  { name: 'go-redis', file: 'go-redis-cluster.go', interpreter: GO, workers: 0 },
  { name: 'BullMQ', file: 'bullmq.mjs', interpreter: NODE, workers: 1 },
]

/** Returns a recipe for each client of each block that is marked `recipe VIA CLIENT…`, in the order of `clients`. */
export function readRecipes(page = PAGE, clients = CLIENTS): Recipe[] {
  const blocks = blocksOf(readFileSync(page, 'utf8')).filter(({ words }) => words[0] === 'recipe')
  const recipes = blocks.flatMap(({ words: [, via = '', ...names], text }) =>
    names.map((name) => {
      const client = clients.find((one) => one.name === name)
      if (client === undefined) throw new Error(`client ${name} of ${page} not found`)
      const program = readFileSync(join(import.meta.dirname, 'clients', client.file), 'utf8')
      return { via, client, source: program.replace(/(\/\/|#) The recipe goes here\./, () => text) }
    }),
  )
  return recipes.sort((a, b) => clients.indexOf(a.client) - clients.indexOf(b.client))
}

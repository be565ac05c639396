/** The clients under test, and their settings in docs/failover.md. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { blocksOf } from '../docs/page.ts'

export const ROOT = join(import.meta.dirname, '../..')
export const PAGE = join(ROOT, 'docs/failover.md')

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
const GO = debian('GO111MODULE=off GOROOT=/usr/lib/go GOPATH=/usr/share/gocode GOCACHE=/var/cache/go go run')

export const CLIENTS: readonly Client[] = [
  { name: 'ioredis', file: 'ioredis.mjs', interpreter: NODE, workers: 0 },
  { name: 'node-redis', file: 'node-redis.mjs', interpreter: NODE, workers: 0 },
  { name: 'redis-py', file: 'redis-py.py', interpreter: debian('/opt/redis-py/bin/python'), workers: 0 },
  { name: 'go-redis', file: 'go-redis.go', interpreter: GO, workers: 0 },
  { name: 'Predis', file: 'predis.php', interpreter: debian('php'), workers: 0 },
  { name: 'BullMQ', file: 'bullmq.mjs', interpreter: NODE, workers: 1 },
  { name: 'Sidekiq', file: 'sidekiq-jobs.rb', interpreter: debian('ruby'), workers: 1 },
  { name: 'Celery', file: 'celery-tasks.py', interpreter: debian('python3'), workers: 1 },
  { name: 'RQ', file: 'rq-jobs.py', interpreter: debian('python3'), workers: 2 },
]

/** Returns a recipe for each client of each block that is marked `recipe VIA CLIENT…`, in the order of `CLIENTS`. */
export function readRecipes(): Recipe[] {
  const blocks = blocksOf(readFileSync(PAGE, 'utf8')).filter(({ words }) => words[0] === 'recipe')
  const recipes = blocks.flatMap(({ words: [, via = '', ...names], text }) =>
    names.map((name) => {
      const client = CLIENTS.find((one) => one.name === name)
      if (client === undefined) throw new Error(`client ${name} of docs/failover.md not found`)
      const program = readFileSync(join(import.meta.dirname, 'clients', client.file), 'utf8')
      return { via, client, source: program.replace(/(\/\/|#) The recipe goes here\./, () => text) }
    }),
  )
  return recipes.sort((a, b) => CLIENTS.indexOf(a.client) - CLIENTS.indexOf(b.client))
}

import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CommandError, connect } from '../../../../src/client/index.ts'
import { Client } from '../../../server/redis/compatibility/conversation.ts'
import { runCli, withFolder } from '../../../support/cli.ts'
import { RedisClient } from '../../chaos/redis-client.ts'
import { LiveCluster, until } from '../cluster.ts'

const test = suite('live cluster, final backup')

type Outcome = 'done' | 'refused' | 'unknown'

/** Sequentially puts keys that no other writer uses, and records the responses. */
class Writer {
  readonly outcomes = new Map<string, Outcome>()
  readonly #name: string
  readonly #put: (key: string) => Promise<Outcome>
  #isOver = false
  readonly #running: Promise<void>

  constructor(name: string, put: (key: string) => Promise<Outcome>) {
    this.#name = name
    this.#put = put
    this.#running = this.#run()
  }

  async stop(): Promise<void> {
    this.#isOver = true
    await this.#running
  }

  get last(): Outcome | undefined {
    return [...this.outcomes.values()].at(-1)
  }

  async #run(): Promise<void> {
    while (!this.#isOver) {
      const key = `${this.#name}-${this.outcomes.size}`
      this.outcomes.set(key, 'unknown')
      this.outcomes.set(key, await this.#put(key))
      await pause(2)
    }
  }
}

function doneBy(writers: readonly Writer[]): number {
  const outcomes = writers.flatMap((writer) => [...writer.outcomes.values()])
  return outcomes.filter((outcome) => outcome === 'done').length
}

async function outcomeOf(call: Promise<unknown>): Promise<Outcome> {
  try {
    await call
    return 'done'
  } catch (error) {
    if (error instanceof CommandError) return error.outcome
    throw error
  }
}

async function putByHttp(url: string, key: string): Promise<Outcome> {
  try {
    const response = await fetch(`${url}/kv/${key}`, { method: 'PUT', body: 'v', signal: AbortSignal.timeout(5000) })
    if (response.status === 204) return 'done'
    const { error } = (await response.json()) as { error: { code: string } }
    return response.status === 504 || error === undefined ? 'unknown' : 'refused'
  } catch {
    return 'unknown'
  }
}

/** Writers of every kind at every replica. Calls `body` with them, then closes them. */
async function withWriters(cluster: LiveCluster, body: (writers: readonly Writer[]) => Promise<void>): Promise<void> {
  const clients = await Promise.all(cluster.ids.map((id) => connect(cluster.urls(id), { requestTimeoutMs: 3000 })))
  const redis = cluster.ids.map((id) => new RedisClient(cluster.redisPort(id)))
  const put = (key: string) => ({ f: 'operation', operation: { put: key, value: 'v' }, pool: '', text: '' }) as const
  const writers = cluster.ids.flatMap((id) => [
    new Writer(`http${id}`, (key) => putByHttp(cluster.url(id), key)),
    new Writer(`library${id}`, (key) => outcomeOf((clients[id] as (typeof clients)[0]).put(key, 'v'))),
    new Writer(`redis${id}`, (key) => outcomeOf((redis[id] as RedisClient).ask(put(key)))),
  ])
  try {
    await body(writers)
  } finally {
    await Promise.all(writers.map((writer) => writer.stop()))
    await Promise.all(clients.map((client) => client.close()))
    for (const connection of redis) connection.close()
  }
}

async function keysAt(url: string): Promise<Set<string>> {
  const keys = new Set<string>()
  for (let next: string | null = ''; next !== null;) {
    const page = (await (await fetch(`${url}/keys${next}`)).json()) as { keys: { key: string }[]; next: string | null }
    for (const { key } of page.keys) keys.add(key)
    next = page.next
  }
  return keys
}

/** A cluster in read-only mode still runs scripts that only read. */
async function checkScripts(port: number): Promise<void> {
  const client = new Client(port)
  const read = "return redis.call('get', KEYS[1])"
  assert.is(await client.ask(`eval_ro "${read}" 1 late`), '$-1')
  assert.is(await client.ask(`eval_ro "${read.replace('KEYS[1]', "'late'")}" 0`), '$-1', 'of an undeclared key')
  assert.is(await client.ask(`eval "#!lua flags=no-writes\\n${read}" 1 late`), '$-1')
  assert.match(await client.ask(`eval "${read}" 1 late`), /^-READONLY /)
  const beside = ['multi', 'set late v', `eval_ro "${read}" 1 late`]
  for (const command of beside) await client.ask(command)
  assert.match(await client.ask('exec'), /^-READONLY /, 'a write beside such a script')
  client.close()
}

for (const [what, strike, repair] of [
  [
    'stands still',
    async (cluster: LiveCluster) => cluster.signal(2, 'SIGSTOP'),
    async (cluster: LiveCluster) => cluster.signal(2, 'SIGCONT'),
  ],
  ['is down', (cluster: LiveCluster) => cluster.stop(2), async (cluster: LiveCluster) => cluster.start(2)],
] as const) {
  test(`it contains every acknowledged write and no refused one, while a replica ${what}`, () =>
    withFolder(async (folder) => {
      const file = join(folder, 'backup')
      const outcomes = new Map<string, Outcome>()
      await LiveCluster.use({}, async (cluster) => {
        await withWriters(cluster, async (writers) => {
          await until('there is load', async () => doneBy(writers) > 300)
          await strike(cluster)
          await pause(100)
          assert.is(await putByHttp(cluster.url(0), 'short?ttl=5'), 'done')
          const { code, stdout, stderr } = await runCli(['backup', file, '--final', '--url', cluster.url(0)])
          assert.is(code, 0, stderr)
          assert.match(stdout, /disabled on all replicas/)
          await repair(cluster)
          await cluster.allReady()
          await until('every writer is refused', async () => writers.every(({ last }) => last === 'refused'))
          for (const writer of writers) {
            await writer.stop()
            for (const [key, outcome] of writer.outcomes) outcomes.set(key, outcome)
          }
        })
        await until('a key expires', async () => !(await keysAt(cluster.url(1))).has('short'))
        for (const id of cluster.ids) await cluster.stop(id)
        for (const id of cluster.ids) cluster.start(id)
        await cluster.allReady()
        assert.is(await putByHttp(cluster.url(2), 'late'), 'refused')
        const client = await connect(cluster.urls(2))
        const read = client.transaction({ then: [{ get: 'short' }] })
        assert.is(await outcomeOf(client.put('late', 'v')), 'refused')
        assert.is(await outcomeOf(read), 'done', 'what is sent together with a write')
        await client.close()
        await checkScripts(cluster.redisPort(2))
        const { code } = await runCli(['resume', '--url', cluster.url(1)])
        assert.is(code, 0)
        assert.is(await putByHttp(cluster.url(1), 'late'), 'done')
      })
      const prepare = async (data: string) => {
        const restored = ['restore', file, '--data', join(data, '0'), '--id', '0', '--replicas', '1']
        assert.is((await runCli(restored)).code, 0)
      }
      await LiveCluster.use({ replicas: 1, prepare }, async (cluster) => {
        const keys = await keysAt(cluster.url(0))
        const wrong = [...outcomes].filter(([key, outcome]) => outcome === (keys.has(key) ? 'refused' : 'done'))
        assert.equal(wrong, [])
        assert.is(await putByHttp(cluster.url(0), 'new'), 'done')
      })
    }))
}

test.run()

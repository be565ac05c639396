/**
 * Runs examples/ledger from the installed package, through kills, a rolling release and a restore. `EPAXOS_TARBALLS`
 * names the directory of its tarball; by default the working tree is packed.
 */
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, type CommandError, connect, type FeedEntry } from '../../../src/client/index.ts'
import { VERSION } from '../../../src/consensus/base/version.ts'
import { Cli, withFolder } from '../../support/cli.ts'
import { outputOf } from '../../support/installed.ts'
import { reservePortRange } from '../../support/ports.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { until } from '../../support/until.ts'
import { volume } from '../../support/volumes.ts'

const test = suite('the ledger from the tarball')

const ROOT = join(import.meta.dirname, '../../..')
const IDS = [0, 1, 2]
const ACCOUNTS = ['ada', 'bob', 'cy', 'dee', 'eve', 'flo']
const OPENING = 1_000_000

interface Event {
  readonly type: 'opened' | 'transferred' | 'held' | 'captured' | 'released'
  readonly account: string
  readonly amount: number
  readonly id?: string
  readonly to?: string
}

/** The processes of the example, in a project that has installed the package. */
class Ledger {
  readonly urls: readonly string[]
  readonly #cwd: string
  readonly #port: number
  readonly #replicas: Cli[] = []

  constructor(cwd: string, port: number) {
    this.#cwd = cwd
    this.#port = port
    this.urls = IDS.map((id) => `http://127.0.0.1:${port + id}`)
  }

  #node(file: string, ...flags: string[]): Cli {
    return new Cli([file, '--first-port', `${this.#port}`, ...flags], { cwd: this.#cwd }, [process.execPath])
  }

  async start(ids: readonly number[], ...flags: string[]): Promise<void> {
    for (const id of ids) this.#replicas[id] = this.#node('main.ts', '--id', `${id}`, ...flags)
    await Promise.all(ids.map((id) => this.#replicas[id]?.says(/is ready/)))
  }

  async stop(ids: readonly number[], signal: NodeJS.Signals): Promise<void> {
    await Promise.all(ids.map((id) => stop(this.#replicas[id] as Cli, signal)))
  }

  consumer(file: string): Cli {
    return this.#node('consumer.ts', '--file', file)
  }

  /** The complete lines that a consumer has written. */
  consumed(file: string): FeedEntry<Event>[] {
    const path = join(this.#cwd, file)
    const lines = existsSync(path) ? readFileSync(path, 'utf8').split('\n').slice(0, -1) : []
    return lines.map((line) => JSON.parse(line))
  }

  epaxos(...args: string[]): Promise<string> {
    return outputOf(this.#cwd, [process.execPath, 'node_modules/.bin/epaxos', ...args, '--url', this.urls.join()])
  }
}

/** The process must have been running, and must exit cleanly unless it is killed. */
async function stop(cli: Cli, signal: NodeJS.Signals): Promise<void> {
  assert.not(cli.ended, cli.stderr)
  cli.process.kill(signal)
  const { code, stderr } = await cli.exited()
  assert.is(code, signal === 'SIGKILL' ? null : 0, stderr)
}

/** Callers at all replicas, which repeat each request until it has a result. */
class Load {
  /** The number of the event of each acknowledged transfer and hold, by its id. */
  readonly acknowledged = new Map<string, number>()
  readonly #done: Promise<unknown>
  #isRunning = true

  constructor(clients: readonly Client[], random: Random, name: string) {
    const callers = [...clients, ...clients].map((db, at) => this.#run(db, random, `${name}${at}`))
    this.#done = Promise.all(callers).finally(() => (this.#isRunning = false))
    this.#done.catch(() => {})
  }

  async #run(db: Client, random: Random, caller: string): Promise<void> {
    for (let number = 0; this.#isRunning; number++) {
      const [id, at, amount] = [`${caller}-${number}`, random.below(ACCOUNTS.length), 1 + random.below(50)]
      const [account, to] = [ACCOUNTS[at], ACCOUNTS[(at + 1 + random.below(5)) % ACCOUNTS.length]]
      const isHold = random.chance(0.5)
      // Some holds outlast a kill, and some are due while all replicas are down.
      const [name, ...args] = isHold ? ['hold', amount, 1 + random.below(6000)] : ['transfer', to, amount]
      const send = () => persist(() => db.call(name as string, account, id, ...args)) as Promise<number>
      this.acknowledged.set(id, await send())
      if (random.chance(0.2)) assert.is(await send(), this.acknowledged.get(id))
      if (isHold && random.chance(0.3)) {
        await persist(() => db.call('capture', account, id, to)).catch((error) => assert.is(error.code, 'no_hold'))
      }
      assert.is(await totalOf(db), ACCOUNTS.length * OPENING)
      await sleep(10)
    }
  }

  /** Resolves after further requests have succeeded. */
  async progress(): Promise<void> {
    const count = this.acknowledged.size + 100
    await until(() => this.acknowledged.size >= count || !this.#isRunning, 'requests')
    if (!this.#isRunning) await this.#done
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    await this.#done
  }
}

async function persist<Result>(call: () => Promise<Result>): Promise<Result> {
  for (;;) {
    try {
      return await call()
    } catch (error) {
      if (!['timeout', 'not_ready', 'clock', 'busy'].includes((error as CommandError).code)) throw error
      await sleep(50)
    }
  }
}

const balancesOf = (db: Client) =>
  persist(() => db.call('balances', ...ACCOUNTS)) as Promise<{ available: number; held: number }[]>

async function totalOf(db: Client): Promise<number> {
  return (await balancesOf(db)).reduce((sum, { available, held }) => sum + available + held, 0)
}

/** Waits for all timers and for the consumer, and checks its file against the requests, the accounts and the index. */
async function audit(ledger: Ledger, db: Client, file: string, acknowledged: ReadonlyMap<string, number>) {
  await until(async () => (await balancesOf(db)).every(({ held }) => held === 0), 'the timers')
  const end = await db.feed('events').end()
  await until(() => ledger.consumed(file).at(-1)?.position === end, 'the consumer')
  const entries = ledger.consumed(file)
  const [sums, lives] = [new Map<string, number>(), new Map<string, string[]>()]
  const add = (account: string, amount: number) => sums.set(account, (sums.get(account) ?? 0) + amount)
  for (const [at, { seq, event }] of entries.entries()) {
    assert.is(seq, at + 1)
    if (event.type === 'opened') add(event.account, event.amount)
    else lives.set(event.id as string, [...(lives.get(event.id as string) ?? []), event.type])
    if (event.to === undefined) continue
    add(event.account, -event.amount)
    add(event.to, event.amount)
  }
  for (const [id, life] of lives) assert.match(life.join(), /^(transferred|held,captured|held,released)$/, id)
  for (const [id, seq] of acknowledged) assert.is(entries[seq - 1]?.event.id, id)
  assert.equal(
    await balancesOf(db),
    ACCOUNTS.map((account) => ({ available: sums.get(account), held: 0 })),
  )
  assert.is(await totalOf(db), ACCOUNTS.length * OPENING)
  // A timer that fired twice, or after its hold was captured, would have thrown, and be kept.
  assert.equal(await Array.fromAsync(db.timers()), [])
  for (const account of ACCOUNTS) {
    const pages = await Array.fromAsync(db.keyPages({ prefix: `statement/{${account}}/`, reverse: true, limit: 100 }))
    const own = entries.filter(({ event }) => event.account === account || event.to === account)
    assert.equal(
      pages.flatMap(({ keys }) => keys.map((key) => Number(key.slice(-16)))),
      own.map(({ seq }) => seq).reverse(),
    )
  }
  volume('events', entries.length)
  volume('timers that fired', entries.filter(({ event }) => event.type === 'released').length)
  return lives.size
}

const RELEASE = `jsonMachine({ ...commands, greet: { since: 1, keys: () => ['events'], view: () => 'version 1' } })`

test('keeps its total, fires each timer once, and delivers each event once or fails', () =>
  withFolder(async (cwd) => {
    writeFileSync(join(cwd, 'package.json'), '{ "type": "module" }')
    const tarballs = process.env.EPAXOS_TARBALLS ?? cwd
    if (tarballs === cwd) await outputOf(ROOT, ['npm', 'pack', '--silent', '--pack-destination', cwd])
    const tarball = join(tarballs, `epaxos-${VERSION}.tgz`)
    await outputOf(cwd, ['npm', 'install', '--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund', tarball])
    cpSync(join(cwd, 'node_modules/epaxos/examples/ledger'), cwd, { recursive: true })

    const ledger = new Ledger(cwd, await reservePortRange(6))
    const random = new Random(freshSeed())
    const opened: Client[] = []
    const connectAll = async () => {
      const clients = await Promise.all(
        IDS.map((id) => connect([...ledger.urls.slice(id), ...ledger.urls.slice(0, id)])),
      )
      opened.push(...clients)
      return clients as [Client, Client, Client]
    }
    try {
      await ledger.start(IDS)
      const clients = await connectAll()
      const [db] = clients
      for (const account of ACCOUNTS) await persist(() => db.call('open', account, OPENING))
      let consumer = ledger.consumer('events.jsonl')
      const load = new Load(clients, random, 'a')
      await load.progress()

      // The consumer uses replica 0.
      await ledger.stop([0], 'SIGKILL')
      await load.progress()
      await ledger.start([0])
      await stop(consumer, 'SIGKILL')
      await load.progress()
      consumer = ledger.consumer('events.jsonl')
      await load.progress()
      await ledger.stop(IDS, 'SIGKILL')
      await ledger.start(IDS)
      await load.progress()

      const source = join(cwd, 'commands.ts')
      writeFileSync(source, readFileSync(source, 'utf8').replace('jsonMachine(commands)', RELEASE))
      for (const id of IDS) {
        await ledger.stop([id], 'SIGTERM')
        await ledger.start([id])
        await load.progress()
      }
      await ledger.epaxos('upgrade')
      await load.progress()
      assert.is(await db.call('greet'), 'version 1')

      // This copy has only events that the backup has too.
      cpSync(join(cwd, 'events.jsonl'), join(cwd, 'behind.jsonl'))
      await db.call('hold', 'ada', 'in-backup', 1, 10_000)
      const inBackup = new Map(load.acknowledged)
      await ledger.epaxos('backup', 'ledger.backup')
      await load.progress()
      await load.stop()
      assert.is(await audit(ledger, db, 'events.jsonl', load.acknowledged), load.acknowledged.size + 1)
      const before = ledger.consumed('events.jsonl')

      await ledger.stop(IDS, 'SIGKILL')
      await ledger.start(IDS, '--data', 'restored', '--restore', 'ledger.backup')
      const assertFails = async (cli: Cli, code: RegExp) => {
        const { code: exitCode, stderr } = await cli.exited()
        assert.is(exitCode, 1)
        assert.match(stderr, code)
        assert.equal(ledger.consumed('events.jsonl'), before)
      }
      await assertFails(consumer, /foreign_cluster/)
      await assertFails(ledger.consumer('events.jsonl'), /feed_replaced/)
      const restored = await connectAll()
      consumer = ledger.consumer('behind.jsonl')
      const later = new Load(restored, random, 'b')
      while (ledger.consumed('behind.jsonl').length <= before.length) await later.progress()
      await later.stop()
      // The number of its position is now in use again.
      await assertFails(ledger.consumer('events.jsonl'), /feed_replaced/)
      await audit(ledger, restored[0], 'behind.jsonl', new Map([...inBackup, ...later.acknowledged]))
      await stop(consumer, 'SIGKILL')
      await ledger.stop(IDS, 'SIGTERM')
    } finally {
      await Promise.all(opened.map((db) => db.close()))
    }
  }))

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import { parseGrant, Roles } from '../../../../src/store/encoding/roles.ts'
import { credentialsOf } from '../../../../src/store/users/credentials.ts'
import { putUserCommand } from '../../../../src/store/users/users.ts'
import { Client, encodeCommand } from '../../../server/redis/compatibility/conversation.ts'
import { PROGRAM } from '../../../support/cli.ts'
import { requiring } from '../../../support/requirements.ts'
import { cpuMs } from '../../../support/running.ts'
import { assertWithin, references } from '../../../support/time-limits.ts'
import { LiveCluster, until } from '../cluster.ts'

/** Every replica executes a write, and again after a restart: one small request must not bring down the cluster. */
const tests = suite('live cluster, small requests that cost much')
const test = requiring(tests, '/proc')

const MAX_CPU_MS = references(300)
/** On a slow machine, a long command is an outage of its replicas, which then close their connections. */
const CLOSED = '-the connection was closed'
const PASSWORD = 'correct horse'
const SMALL_HEAP = { program: () => [process.execPath, '--max-old-space-size=300', PROGRAM] }

/** A refusal names the flag that raises the limit. */
const REFUSAL = /^-ERR .*--max-(command-work-ms|command-memory-bytes|reply-bytes)/

/** Returns the words for the numbers from `first`, `count` in all. */
function range(first: number, count: number, words: (at: number) => readonly string[]): string[] {
  return Array.from({ length: count }, (_, at) => words(first + at)).flat()
}

/** A cluster whose replicas have a small heap, and no work credit. */
class Target {
  /** The command with which each connection begins. */
  login = ['ping']
  readonly cluster: LiveCluster

  private constructor(cluster: LiveCluster) {
    this.cluster = cluster
  }

  static use(body: (target: Target) => Promise<void>): Promise<void> {
    return LiveCluster.use({ ...SMALL_HEAP, flags: ['--no-work-credit'] }, (cluster) => body(new Target(cluster)))
  }

  /** Sends a command to a replica, and returns its reply. */
  async ask(command: readonly string[], id = 0, login = this.login): Promise<string> {
    const client = new Client(this.cluster.redisPort(id))
    client.write(encodeCommand(login) + encodeCommand(command))
    const [, reply = CLOSED] = await client.replies(2, true).finally(() => client.close())
    return reply
  }

  /** Sends a command that must succeed. */
  async prepare(command: readonly string[]): Promise<void> {
    const reply = await this.ask(command)
    assert.not.match(reply, /^-/, reply)
  }

  /** Like {@link ask}, and asserts that no replica has used too much CPU time for the command. */
  async measure(command: readonly string[], login = this.login): Promise<string> {
    const before = await this.#cpuMs()
    const reply = await this.ask(command, 0, login)
    const usedMs = (await this.#cpuMs()).map((ms, id) => ms - (before[id] as number))
    console.log(`${command[0]}: ${usedMs.join(', ')} ms of CPU time; ${reply.slice(0, 120)}`)
    assertWithin(Math.max(...usedMs), MAX_CPU_MS, `CPU time of ${command[0]}`)
    return reply
  }

  /** The CPU time of each replica, once it has executed every acknowledged write: `DBSIZE` waits for that. */
  async #cpuMs(): Promise<number[]> {
    const { cluster } = this
    for (const id of cluster.ids) {
      await until(`replica ${id} has caught up`, async () => (await this.ask(['dbsize'], id)).startsWith(':'))
    }
    return cluster.ids.map((id) => cpuMs(cluster.pid(id)))
  }

  /** Asserts that every replica accepts a write and gives the reply, before and after all of them are killed. */
  async assertServesAndRestarts(command: readonly string[], reply: string): Promise<void> {
    const { cluster } = this
    const assertServes = async () => {
      await cluster.allReady()
      for (const id of cluster.ids) {
        assert.is(await this.ask(['set', 'other', 'v'], id), '+OK')
        assert.is(await this.ask(command, id), reply)
      }
    }
    await assertServes()
    await Promise.all(cluster.ids.map((id) => cluster.stop(id)))
    for (const id of cluster.ids) cluster.start(id)
    await assertServes()
  }
}

test('a read-only user sorts a list of 2 million elements in a script', () =>
  Target.use(async (target) => {
    const elements = range(0, 5000, (at) => [`${(at % 9) + 1}`])
    for (let i = 0; i < 400; i++) await target.prepare(['rpush', 'k', ...elements])
    const credentials = await credentialsOf(PASSWORD)
    const user = (name: string, role: string) => putUserCommand(name, credentials, new Roles([parseGrant(role)]))
    const anonymous = await connect(target.cluster.urls(), { session: false })
    // The first user closes all connections without a password, so the response may be lost.
    await anonymous.execute(user('root', 'admin')).catch(() => {})
    await anonymous.close()
    const root = await connect(target.cluster.urls(), { user: 'root', password: PASSWORD })
    await root.execute(user('reader', 'read:k'))
    await root.close()
    target.login = ['auth', 'root', PASSWORD]
    const script = "return redis.call('sort_ro', KEYS[1], 'limit', 0, 1)"
    const reply = await target.measure(['eval_ro', script, '1', 'k'], ['auth', 'reader', PASSWORD])
    if (reply !== '*1 $1 1') assert.match(reply, REFUSAL)
    await target.assertServesAndRestarts(['llen', 'k'], ':2000000')
  }))

test('ZRANGESTORE copies 600,000 members', () =>
  Target.use(async (target) => {
    for (let at = 0; at < 600_000; at += 2000) {
      await target.prepare(['zadd', 'k', ...range(at, 2000, (member) => [`${member}`, `member:${member}`])])
    }
    const reply = await target.measure(['zrangestore', 'copy', 'k', '0', '-1'])
    if (reply !== ':600000') assert.match(reply, REFUSAL)
    await target.assertServesAndRestarts(['zcard', 'copy'], reply === ':600000' ? reply : ':0')
  }))

test('a script copies and empties a list of 4 kB without end', () =>
  Target.use(async (target) => {
    await target.prepare(['rpush', 'k', ...range(0, 4000, () => [''])])
    const script = "while true do redis.call('copy', 'k', 'd', 'replace') redis.call('lrem', 'd', 0, '') end"
    assert.match(await target.measure(['eval', script, '2', 'k', 'd']), REFUSAL)
    await target.assertServesAndRestarts(['llen', 'k'], ':4000')
  }))

test('XREADGROUP without COUNT is 150,000 entries behind', () =>
  Target.use(async (target) => {
    await target.prepare(['xgroup', 'create', 'k', 'g', '0', 'mkstream'])
    const fill = "for i = 1, 500 do redis.call('xadd', 'k', '*', 'f', 'v') end"
    for (let i = 0; i < 300; i++) await target.prepare(['eval', fill, '1', 'k'])
    const reply = await target.measure(['xreadgroup', 'group', 'g', 'c', 'streams', 'k', '>'])
    const isDone = reply.startsWith('*1 *2 $1 k *150000 ')
    if (!isDone) assert.match(reply, REFUSAL)
    const pending = ['eval', "return redis.call('xpending', 'k', 'g')[1]", '1', 'k']
    await target.assertServesAndRestarts(pending, isDone ? ':150000' : ':0')
  }))

tests.run()

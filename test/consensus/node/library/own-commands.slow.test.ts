import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import { readPoison } from '../../../../src/consensus/node/checkpoints/poison.ts'
import {
  backUpSurvivor,
  CallError,
  jsonMachine,
  KeyValueStore,
  Replica,
  restoreBackup,
  type StateMachine,
  serveClients,
  serveRedis,
} from '../../../../src/index.ts'
import { ask } from '../../../server/http/ask.ts'
import { Client as RedisClient } from '../../../server/redis/compatibility/conversation.ts'
import { runCli, withFolder } from '../../../support/cli.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { freePorts } from '../../../support/ports.ts'
import { addUser, basic } from '../../../support/store/users.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'

const test = suite('own commands in a cluster of the store')

let failures = 0

const app = jsonMachine({
  set: { keys: (key: string) => [key], run: (_, _key: string, value: unknown) => ({ values: [value] }) },
  get: { keys: (key: string) => [key], read: ([value]: [unknown?], _key: string) => value },
  fenced: {
    keys: (lock: string) => [`locks/${lock}/token`, 'report'],
    run: ([latest]: [number?], _lock: string, token: number, report: string) => {
      if (token !== latest) throw Object.assign(new Error(`token ${token} is stale`), { code: 'fenced' })
      return { values: [latest, report] }
    },
  },
  fail: {
    keys: () => ['key'],
    run: (_, code: string) => {
      failures++
      throw Object.assign(new Error('no'), { code })
    },
  },
})

async function withCluster(options: Parameters<typeof Replicas.open>[0], use: (replicas: Replicas) => Promise<void>) {
  const replicas = await Replicas.open({ machine: app.create, ...options })
  await use(replicas).finally(() => replicas.close())
}

async function peersOf(count: number): Promise<string[]> {
  return (await freePorts(count)).map((port) => `127.0.0.1:${port}`)
}

/** Starts the only member of a cluster, and closes it after `use`. */
async function withMember<Machine extends StateMachine>(
  data: string,
  machine: Machine,
  use: (replica: Replica<Machine>) => Promise<unknown>,
) {
  const replica = await Replica.open({ id: 0, peers: await peersOf(1), data, machine, onFailure() {} })
  await replica
    .ready()
    .then(() => use(replica))
    .finally(() => replica.close())
}

test('TypeScript infers the calls of commands that are written inside the options', async () => {
  const machine = new KeyValueStore({
    commands: { add: { keys: (key) => [key], run: ([n], _key: string, by: number) => ({ values: [n], result: by }) } },
  })
  const replica = await Replica.open({ id: 0, peers: await peersOf(1), durability: 'memory', machine })
  const server = await serveClients(replica, { host: '127.0.0.1', port: 0 })
  await replica.ready()
  const db = await connect<typeof machine>(`ws://127.0.0.1:${server.port}`)
  const sums: number[] = [await replica.call('add', 'a', 1), await db.call('add', 'a', 2)]
  // @ts-expect-error the step and the result are numbers
  const wrong: string[] = [await replica.call('add', 'a', 1), await db.call('add', 'a', 2)]
  assert.equal(wrong, sums)
  // @ts-expect-error there is no such command
  await rejects(db.call('subtract', 'a', 1), 'bad_command')
  await Promise.all([db.close(), replica.close()])
  await server.close()
})

test('a command refuses the fencing token of a former holder of a lock, on another replica', () =>
  withCluster({}, async ({ urls }) => {
    const [ada, bob] = [await connect<typeof app>(urls[0] as string), await connect<typeof app>(urls[1] as string)]
    const first = await ada.lock('job')
    await ada.call('fenced', 'job', first.token, 'by Ada')
    await first.release()
    const second = await bob.lock('job')
    const error = await ada.call('fenced', 'job', first.token, 'late').catch((error) => error)
    assert.ok(error instanceof CallError && error.code === 'fenced')
    assert.is(await bob.call('get', 'report'), 'by Ada')
    await bob.call('fenced', 'job', second.token, 'by Bob')
    assert.is(await ada.get('report'), '"by Bob"')
    await rejects(ada.call('set', 'locks/job/token', first.token), ['command_failed', /is reserved/])
    assert.is(await ada.call('get', 'locks/job/token'), second.token)
    await Promise.all([ada.close(), bob.close()])
  }))

test('a thrown code reaches every kind of caller, and none retries or doubts the outcome', () =>
  withCluster({ count: 1 }, async (replicas) => {
    const url = replicas.url(0)
    const db = await connect<typeof app>(url)
    const codes = ['sold_out', 'busy', 'not_ready', 'clock', 'timeout', 'session_expired', 'too_large', 'toString']
    for (const code of codes) {
      failures = 0
      for (const caller of [db, replicas.replica(0) as Replica<ReturnType<typeof app.create>>]) {
        const error = await caller.call('fail', code).catch((error) => error)
        assert.equal([error.code, error.outcome, error.message], [code, 'refused', 'no'])
      }
      const { status, text } = await ask(url, 'POST', '/call/fail', JSON.stringify([code]))
      assert.equal([status, JSON.parse(text), failures], [409, { error: { code, message: 'no', thrown: true } }, 3])
    }
    for (const code of ['sold_out', 'timeout']) {
      const ran = await runCli(['call', 'fail', code, '--url', url])
      assert.equal([ran.code, ran.stderr], [1, `epaxos: call: no (${code})\n`])
    }
    await db.close()
  }))

test('roles apply to the computed keys, over WebSocket and HTTP', () =>
  withCluster({ count: 1, secret: 'a secret that is long enough' }, async (replicas) => {
    const url = replicas.url(0)
    await addUser(replicas.replica(0), 'ann', 'correct horse', 'read:r/', 'write:w/')
    const db = await connect<typeof app>(url, { user: 'ann', password: 'correct horse' })
    const post = async (name: string, ...args: unknown[]) =>
      (await ask(url, 'POST', `/call/${name}`, JSON.stringify(args), basic('ann', 'correct horse'))).status
    await db.call('set', 'w/1', 1)
    assert.equal([await db.call('get', 'w/1'), await db.call('get', 'r/1')], [1, undefined])
    await rejects(db.call('set', 'r/1', 1), 'forbidden')
    // The client now knows that this command only reads, so the call bypasses the log.
    await rejects(db.call('get', 'x'), 'forbidden')
    await rejects(db.call('fenced', 'job', 1, ''), 'forbidden')
    const statuses = [
      await post('set', 'w/1', 2),
      await post('set', 'r/1', 2),
      await post('get', 'x'),
      await post('get'),
    ]
    assert.equal(statuses, [200, 403, 403, 400])
    await db.close()
  }))

test('a call aborts the EXEC of a Redis client that watches its key, and notifies subscribers', () =>
  withCluster({ count: 1 }, async (replicas) => {
    const replica = replicas.replica(0) as Replica<ReturnType<typeof app.create>>
    const server = await serveRedis(replica, { host: '127.0.0.1', port: 0 })
    const [redis, subscriber] = [new RedisClient(server.port), new RedisClient(server.port)]
    await subscriber.ask('subscribe __keyspace@0__:a')
    await redis.ask('watch a')
    await replica.call('set', 'a', 1)
    for (const command of ['multi', 'set a 2']) await redis.ask(command)
    assert.is(await redis.ask('exec'), '*-1')
    assert.match((await subscriber.replies(1)).join(), /message.*__keyspace@0__:a.*set/)
    await Promise.all([redis.close(), subscriber.close(), server.close()])
  }))

test('a plain cluster gains its first commands in a rolling upgrade, but only with since', () =>
  withFolder(async (data) => {
    const peers = await peersOf(3)
    const open = (id: number, machine: StateMachine) => Replica.open({ id, peers, data: join(data, `${id}`), machine })
    const replicas = await Promise.all([0, 1, 2].map((id) => open(id, new KeyValueStore())))
    const restart = async (id: number, machine: StateMachine) => {
      await replicas[id]?.close()
      replicas[id] = await open(id, machine)
      return replicas[id] as Replica<ReturnType<typeof app.create>>
    }
    try {
      await Promise.all(replicas.map((replica) => replica.ready()))
      const unmarked = await restart(0, app.create())
      await until(() => (unmarked.notReady ?? '').includes('it additionally has set, get'), 'the refusal of the peers')
      const commands = { set: { ...app.commands.set, since: 1 } }
      let last = unmarked
      for (const id of [0, 1, 2]) {
        last = await restart(id, new KeyValueStore({ commands }))
        await last.ready()
        await rejects(last.call('set', 'a', 1), ['bad_command', /needs state machine version 1/])
      }
      const upgrade = () => last.change({ kind: 'upgrade' }, false).then(Boolean, () => false)
      await until(async () => (await upgrade()) || last.machineVersion === 1, 'all members are known to be upgraded')
      await until(() => replicas.every(({ machineVersion }) => machineVersion === 1), 'the next epoch')
      await last.call('set', 'a', 1)
      assert.is(await (replicas[0] as typeof last).get('a'), '1')
      await rejects(restart(0, new KeyValueStore()), /version 1 of the state machine/)
    } finally {
      await Promise.all(replicas.map((replica) => replica.close()))
    }
  }))

test('a plain store stops at a call in the journal, and the directory stays usable', () =>
  withFolder(async (folder) => {
    const [data, file] = [join(folder, 'data'), join(folder, 'backup')]
    await withMember(data, app.create(), (replica) => replica.call('set', 'a', 1))
    const lacking = ['outdated', /the journal contains unknown command set/] as const
    for (let start = 0; start < 3; start++)
      await rejects(
        withMember(data, new KeyValueStore(), async () => {}),
        lacking,
      )
    await rejects(backUpSurvivor({ data, file, machine: new KeyValueStore() }), lacking)
    await rejects(backUpSurvivor({ data, file, machine: new KeyValueStore() }), lacking)
    assert.equal(readPoison(data, 0), [], 'the call is not blamed')
    await withMember(data, app.create(), async (replica) => assert.is(await replica.call('get', 'a'), 1))
  }))

test('a store that holds a state is refused for a backup, a restore and a start, which would replay on top of it', () =>
  withFolder(async (folder) => {
    const [data, file] = [join(folder, 'data'), join(folder, 'backup')]
    const isUsed = ['configuration', /must be a new object/] as const
    const [served, backedUp] = [new KeyValueStore(), new KeyValueStore()]
    await withMember(data, served, (replica) => replica.increment('count'))
    await rejects(backUpSurvivor({ data, file, machine: served }), isUsed)
    await backUpSurvivor({ data, file, machine: backedUp })
    await rejects(
      withMember(data, backedUp, async () => {}),
      isUsed,
    )
    const running = new KeyValueStore()
    await withMember(data, running, async (replica) => {
      await replica.increment('count')
      await rejects(restoreBackup({ file, data: join(folder, 'new'), id: 0, replicas: 1, machine: running }), isUsed)
      assert.is(await replica.get('count'), '2')
    })
  }))

test('epaxos restore, which knows no commands, restores a backup for a program that has some', () =>
  withFolder((folder) =>
    withCluster({ count: 1, durability: 'fsync' }, async (replicas) => {
      const [data, file] = [join(folder, 'data'), join(folder, 'backup')]
      await ask(replicas.url(0), 'POST', '/call/set', '["a", 1]')
      await writeFile(file, Buffer.from(await (await fetch(`${replicas.url(0)}/backup`)).arrayBuffer()))
      const restored = await runCli(['restore', file, '--data', data, '--id', '0', '--replicas', '1'])
      assert.is(restored.code, 0, restored.stderr)
      await withMember(data, app.create(), async (replica) => assert.is(await replica.call('get', 'a'), 1))
    }),
  ))

test.run()

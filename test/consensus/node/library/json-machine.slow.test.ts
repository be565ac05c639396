import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import {
  agreedTime,
  type JsonCommands,
  jsonMachine,
  KeyValueStore,
  Replica,
  serveClients,
} from '../../../../src/index.ts'
import { ask } from '../../../server/http/ask.ts'
import { runCli, withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'

const test = suite('functions on replicas')

const seats = jsonMachine({
  reserve: {
    keys: (seat: string) => [seat],
    run: ([holder]: [string?], seat: string, customer: string) => {
      if (seat === '13A') throw new Error('there is no such seat')
      return { values: [holder ?? customer], result: holder === undefined }
    },
  },
  holder: { keys: (seat: string) => [seat], read: ([holder]: [string?]) => holder },
  holders: { keys: (...seats: string[]) => seats, read: (holders: string[]) => holders.length },
  since: { keys: (seat: string) => [seat], run: () => ({ values: [agreedTime()], result: agreedTime() }) },
})

/** Fails to compile if the argument has not exactly this type. */
function has<Type>(): <Given>(
  given: [Given] extends [Type] ? ([Type] extends [Given] ? Given : never) : never,
) => Given {
  return (given) => given
}

async function alone(machine: typeof seats) {
  const [port] = await freePorts(1)
  return await Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], durability: 'memory', machine })
}

test('an application calls them by name, and TypeScript knows their arguments and results', async () => {
  const db = await alone(seats)
  assert.is(has<boolean>()(await db.call('reserve', '12A', 'Ada')), true)
  assert.is(has<boolean>()(await db.call('reserve', '12A', 'Bob')), false)
  assert.is(has<string | undefined>()(await db.call('holder', '12A')), 'Ada')
  assert.is(has<number>()(await db.call('holders', '12A', '12B')), 2)
  const before = Date.now()
  const time = has<number>()(await db.call('since', '12C'))
  assert.ok(Math.abs(time - before) < 60_000)
  const refusal = await db.call('reserve', '13A', 'Ada').catch((error) => error)
  assert.equal([refusal.code, refusal.outcome, refusal.message], ['command_failed', 'refused', 'there is no such seat'])
  // @ts-expect-error there is no such command
  await rejects(db.call('free', '12A'), ['bad_command', /unknown command free/])
  // @ts-expect-error the customer is missing
  await db.call('reserve', '12D')
  // @ts-expect-error a seat is a text
  await rejects(db.call('holder', 12), 'bad_command')
  assert.is(await db.get('12A'), '"Ada"')
  const any: Replica = db
  assert.is(await any.call('holder', '12A'), 'Ada')
  await db.close()
})

test('clients call them, too, and watch the values', async () => {
  const db = await alone(seats)
  const server = await serveClients(db, { host: '127.0.0.1', port: 0 })
  await db.ready()
  const client = await connect<typeof seats>(`ws://127.0.0.1:${server.port}`)
  const watch = client.watch('12', { present: true })
  assert.is(has<boolean>()(await client.call('reserve', '12A', 'Ada')), true)
  assert.is(has<string | undefined>()(await client.call('holder', '12A')), 'Ada')
  const { commands } = db.status().counts
  assert.is(await client.call('holder', '12A'), 'Ada')
  assert.is(db.status().counts.commands, commands, 'a command that only reads needs no log')
  await rejects(client.call('reserve', '13A', 'Ada'), ['command_failed', /^there is no such seat$/])
  // @ts-expect-error there is no such command
  await rejects(client.call('free', '12A'), ['bad_command', /unknown command free/])
  for await (const { key, value } of watch) {
    assert.equal([key, value], ['12A', '"Ada"'])
    break
  }
  const untyped = await connect(`ws://127.0.0.1:${server.port}`)
  assert.is(await untyped.call('holder', '12A'), 'Ada')
  await Promise.all([client.close(), untyped.close(), db.close()])
  await server.close()
})

test('any client calls them over HTTP', async () => {
  const db = await alone(seats)
  const server = await serveClients(db, { host: '127.0.0.1', port: 0 })
  await db.ready()
  const post = async (name: string, body: string, headers = {}) => {
    const { status, text } = await ask(`http://127.0.0.1:${server.port}`, 'POST', `/call/${name}`, body, headers)
    const response = JSON.parse(text)
    return [status, response?.error?.code ?? response]
  }
  assert.equal(await post('holder', '["12A"]'), [200, null])
  const once = { 'Epaxos-Session': 'one', 'Epaxos-Request': '1' }
  for (const _ of ['sent', 'sent again']) assert.equal(await post('reserve', '["12A", "Ada"]', once), [200, true])
  assert.equal(await post('reserve', '["12A", "Bob"]'), [200, false])
  assert.equal(await post('holder', '["12A"]'), [200, 'Ada'])
  assert.equal(await post('holders', ''), [200, 0])
  assert.equal(await post('reserve', '["13A", "Ada"]'), [409, 'command_failed'])
  assert.equal(await post('free', '["12A"]'), [400, 'bad_command'])
  for (const bad of ['{"seat": "12A"}', '"12A"', '12A']) assert.equal(await post('holder', bad), [400, 'malformed'])
  for (const rounded of ['9007199254740993', '{"id": -1234567890123456789}', '0.12345678901234567890123'])
    assert.equal(await post('reserve', `["12B", ${rounded}]`), [400, 'malformed'])
  assert.equal(await post('holder', '["12B"]'), [200, null])
  await db.close()
  await server.close()
})

test('and from the command line, where an argument that is not JSON is a string', async () => {
  const machine = jsonMachine({ echo: { keys: () => [], read: (_: unknown[], ...args: unknown[]) => args } })
  const [port] = await freePorts(1)
  const db = await Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], durability: 'memory', machine })
  const server = await serveClients(db, { host: '127.0.0.1', port: 0 })
  await db.ready()
  const call = (...args: string[]) => runCli(['call', ...args, '--url', `http://127.0.0.1:${server.port}`])
  const [echoed, unknown] = await Promise.all([call('echo', '12A', '7', '"7"', '{"a": [1]}', '1,2', ''), call('other')])
  assert.equal([echoed.code, echoed.stdout], [0, '["12A",7,"7",{"a":[1]},"1,2",""]\n'])
  assert.equal([unknown.code, unknown.stdout], [2, ''])
  assert.match(unknown.stderr, '(bad_command)')
  await db.close()
  await server.close()
})

test('a plain store has no functions, and reports that', async () => {
  const [port] = await freePorts(1)
  const machine = new KeyValueStore()
  const db = await Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], durability: 'memory', machine })
  const server = await serveClients(db, { host: '127.0.0.1', port: 0 })
  await db.ready()
  const client = await connect(`ws://127.0.0.1:${server.port}`)
  // @ts-expect-error there are no commands
  for (const call of [db.call('reserve'), client.call('reserve')]) {
    await rejects(call, ['bad_command', /this store has no commands/])
  }
  assert.is((await ask(`http://127.0.0.1:${server.port}`, 'POST', '/call/reserve')).status, 400)
  await Promise.all([client.close(), db.close()])
  await server.close()
})

test('one definition serves all replicas of a process, and again after a restart', () =>
  withFolder(async (data) => {
    const peers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
    const open = (id: number) => Replica.open({ id, peers, data: join(data, `${id}`), machine: seats })
    for (const [customer, isFirst] of [
      ['Ada', true],
      ['Bob', false],
    ] as const) {
      const replicas = await Promise.all([0, 1, 2].map(open))
      await Promise.all(replicas.map((replica) => replica.ready()))
      assert.is(await replicas[1]?.call('reserve', '12A', customer), isFirst)
      for (const replica of replicas) assert.is(await replica.call('holder', '12A'), 'Ada')
      const hashes = () => new Set(replicas.map((replica) => replica.status().stateHash)).size
      await until(() => hashes() === 1, 'equal states')
      await Promise.all(replicas.map((replica) => replica.close()))
    }
  }))

test('replicas with different functions refuse each other, and name the difference', () =>
  withFolder(async (data) => {
    const peers = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    const [keys, read] = [() => [], () => null]
    const open = (id: number, machine: JsonCommands) =>
      Replica.open({ id, peers, data: join(data, `${id}`), machine: jsonMachine(machine) })
    const replicas = await Promise.all([open(0, { a: { keys, read } }), open(1, { b: { keys, read } })])
    for (const [replica, lacks, has] of [
      [replicas[0], 'b', 'a'],
      [replicas[1], 'a', 'b'],
    ] as const) {
      const word = `new commands need \`since\`, and existing ones must not be removed (it lacks ${lacks}, and it`
      await until(() => (replica.notReady ?? '').includes(word), 'the word')
      assert.match(replica.notReady ?? '', `it additionally has ${has})`)
    }
    await Promise.all(replicas.map((replica) => replica.close()))
  }))

test.run()

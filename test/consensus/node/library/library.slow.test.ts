import { once } from 'node:events'
import { join } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import type { Status } from '../../../../src/consensus/node/base/requests.ts'
import { EpaxosError } from '../../../../src/core/base/errors.ts'
import { Replica } from '../../../../src/embedded/replica.ts'
import { getCommand, putCommand, readResult } from '../../../../src/index.ts'
import { serveClients } from '../../../../src/server/http/server.ts'
import { ResultOutcome } from '../../../../src/store/encoding/command-results.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { PrintingMachine } from '../../../../src/store/printing.ts'
import { withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { rejects, throws } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'

const test = suite('the library, as its users call it')

const encoder = new TextEncoder()

/** A state machine that throws arbitrary errors. */
class JsonStore extends KeyValueMachine {
  override footprint(...[bytes, start, end, keys]: Parameters<KeyValueMachine['footprint']>): void {
    JSON.parse(new TextDecoder().decode(bytes.subarray(start, end)))
    super.footprint(bytes, start, end, keys)
  }
}

async function alone(machine: StateMachine = new KeyValueMachine()): Promise<Replica> {
  const [port] = await freePorts(1)
  return await Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], durability: 'memory', machine })
}

test('a command that is proposed right after the start is applied', async () => {
  const peers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const open = (id: number) => Replica.open({ id, peers, durability: 'memory', machine: new KeyValueMachine() })
  const replicas = await Promise.all([0, 1, 2].map(open))
  const results = await Promise.all(replicas.map((replica) => replica.propose(putCommand('greeting', 'hello'))))
  for (const result of results) assert.is(readResult(result).outcome, ResultOutcome.done)
  await Promise.all(replicas.map((replica) => replica.close()))
})

test('the membership cannot change with durability "memory", because no member could follow', async () => {
  const peers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const open = (id: number) => Replica.open({ id, peers, durability: 'memory', machine: new KeyValueMachine() })
  const replicas = await Promise.all([0, 1, 2].map(open))
  await Promise.all(replicas.map((replica) => replica.ready()))
  const refusal = await replicas[0]?.change({ kind: 'remove', id: 1 }, true).catch((error) => error)
  assert.is(refusal.code, 'bad_change')
  await Promise.all(replicas.map((replica) => replica.close()))
})

test('changing a command after proposing it has no effect', async () => {
  const replica = await alone()
  const command = putCommand('a', '1')
  const proposed = replica.propose(command)
  command.set(putCommand('b', '2'))
  await proposed
  assert.is(readResult(replica.readStale(getCommand('a'))).outcome, ResultOutcome.done)
  await replica.close()
})

test('a key-value store is used without encoding anything', async () => {
  const replica = await alone()
  await replica.put('a', 'one')
  await replica.put('brief', 'x', { ttlMs: 50 })
  assert.is(await replica.get('a'), 'one')
  assert.is(await replica.increment('n', 5), 5)
  const { succeeded, results } = await replica.transaction({
    if: [{ key: 'a', equals: 'one' }],
    then: [{ put: 'b', value: 'two', ttlMs: 60_000 }, { increment: 'n' }],
  })
  assert.equal([succeeded, results], [true, [{ ok: true }, { number: 6 }]])
  assert.equal([await replica.delete('a'), await replica.delete('a'), await replica.get('a')], [true, false, null])
  for (let tries = 0; (await replica.get('brief')) !== null; tries++) assert.ok(tries < 1_000_000)
  assert.is((await replica.increment('b').catch((error) => error)).code, 'not_counter')
  for (const call of [replica.put('', 'b'), replica.get(''), replica.propose('b' as unknown as Uint8Array)]) {
    const { code, outcome } = await call.catch((error) => error)
    assert.equal([code, outcome], ['bad_command', 'refused'])
  }
  await replica.close()
})

test('another state machine never gets the commands of a key-value store', async () => {
  const machine = new PrintingMachine()
  const replica = await alone(machine)
  for (const call of [replica.put('a', 'b'), replica.get('a'), replica.delete('a'), replica.increment('a')]) {
    const { code, outcome, message } = await call.catch((error) => error)
    assert.equal([code, outcome], ['bad_command', 'refused'])
    assert.match(message, 'propose()')
  }
  assert.equal(machine.lines, [])
  await replica.close()
})

test('`await using` closes a replica, its server and a client at the end of the block', async () => {
  const replica = await alone()
  const server = await serveClients(replica, { host: '127.0.0.1', port: 0 })
  const db = await connect(`ws://127.0.0.1:${server.port}`)
  for (const used of [db, server, replica]) await used[Symbol.asyncDispose]()
  const codeOf = (call: Promise<unknown>) => call.catch(({ code }) => code)
  assert.equal(await Promise.all([db.get('a'), replica.ready()].map(codeOf)), ['closed', 'closed'])
  assert.is(await codeOf(connect(`ws://127.0.0.1:${server.port}`)), 'unreachable')
})

test('another state machine gets no key-value commands from clients, locks, or HTTP either', async () => {
  const applied: number[] = []
  const machine: StateMachine = {
    footprint: (_bytes, _start, _end, keys) => keys.everything(),
    apply: (bytes, start) => void applied.push(bytes[start] as number),
    snapshot: () => [],
    restore: () => {},
  }
  const replica = await alone(machine)
  const server = await serveClients(replica, { host: '127.0.0.1', port: 0 })
  await replica.ready()
  const url = `http://127.0.0.1:${server.port}`
  const db = await connect(url)
  const calls = [
    ...[db.put('a', 'b'), db.get('a'), db.getBytes('a'), db.read('a'), db.ttl('a'), db.expire('a', 5), db.delete('a')],
    ...[db.increment('a'), db.increment('a', 5n), db.compareAndSet('a', null, 'b'), db.transaction({}), db.keys()],
    ...[db.entries(), db.lock('a'), db.elect('a'), db.rateLimit('a', { limit: 1, windowMs: 1000 })],
  ]
  for (const call of calls) await rejects(call, ['bad_command', /requires the key-value store/])
  for (const path of ['/kv/a', '/transaction']) {
    const method = path === '/transaction' ? 'POST' : 'PUT'
    assert.is((await fetch(url + path, { method, body: '{"then":[]}' })).status, 404)
  }
  await db.execute(Uint8Array.of(7))
  assert.equal(applied, [7])
  await Promise.all([db.close(), replica.close()])
  await server.close()
})

test('a command that waits for a replica that never becomes ready is refused, with the reason', async () => {
  const peers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const machine = new KeyValueMachine()
  const replica = await Replica.open({ id: 0, peers, durability: 'memory', machine, requestTimeoutMs: 100 })
  const refusal = await replica.propose(putCommand('a', 'b')).catch((error) => error)
  assert.equal([refusal.code, refusal.outcome], ['not_ready', 'refused'])
  assert.match(refusal.message, 'bootstrap: waiting for replica 1')
  const ready = replica.ready().catch((error) => error)
  await replica.close()
  assert.is((await ready).code, 'closed')
})

test('ready() reports after a few seconds what the replica is waiting for, even without a logger', async () => {
  const peers = (await freePorts(4)).map((port) => `127.0.0.1:${port}`)
  const logged: string[] = []
  const logger = { ...SILENT, warn: (_: object, message: string) => logged.push(message) }
  const about = { id: 0, durability: 'memory', machine: new KeyValueMachine() } as const
  const silent = await Replica.open({ ...about, peers: peers.slice(0, 2) })
  const logging = await Replica.open({ ...about, machine: new KeyValueMachine(), peers: peers.slice(2), logger })
  const ends = [silent, logging].map((replica) => replica.ready().catch(({ code }) => code))
  const [warning] = (await once(process, 'warning')) as [Error]
  assert.match(warning.message, `not ready: bootstrap: waiting for replica 1 (${peers[1]})`)
  const toLogger = `waiting for replica 1 (${peers[3]})`
  await until(() => logged.some((line) => line.includes(toLogger)), 'the logger to be told')
  await Promise.all([silent.close(), logging.close()])
  assert.equal(await Promise.all(ends), ['closed', 'closed'])
})

test('whatever a machine throws for a command refuses the command, and stops no replica', async () => {
  const replica = await alone(new JsonStore())
  const nonsense = encoder.encode('not JSON')
  const refusal = await replica.propose(nonsense).catch((error) => error)
  assert.equal([refusal.code, refusal.outcome], ['bad_command', 'refused'])
  throws(() => replica.readStale(nonsense), 'bad_command')
  assert.is(replica.notReady, null)
  await replica.close()
})

test('without a logger and onFailure, an exception of the state machine is a process warning', async () => {
  class Bank extends KeyValueMachine {
    override apply(): void {
      throw new Error('not enough money')
    }
  }
  const replica = await alone(new Bank())
  const warned = once(process, 'warning')
  const lost = await replica.propose(putCommand('a', 'b')).catch((error) => error)
  assert.equal([lost.outcome, lost.message], ['unknown', 'the replica failed before it could respond'])
  const [{ message, detail }] = (await warned) as [Error & { detail: string }]
  assert.is(message, 'the replica has failed: not enough money')
  assert.match(detail, 'Bank.apply')
  const ended = await replica.ready().catch((error) => error)
  assert.equal([ended.code, ended.message], ['closed', message])
})

test('a non-deterministic `apply` is reported, even without a state hash', async () => {
  /** Takes the beginning of the array for that of its memory: this holds only where the command was proposed. */
  const machine = (sum = 0): StateMachine => ({
    footprint: (bytes, start, end, keys) => keys.write(bytes, start, end),
    apply(bytes, start) {
      sum += new DataView(bytes.buffer).getUint8(start)
    },
    snapshot: () => [Uint8Array.of(sum)],
    restore: () => {},
  })
  const peers = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const open = (id: number) => Replica.open({ id, peers, durability: 'memory', machine: machine() })
  const replicas = await Promise.all([0, 1].map(open))
  const warned = once(process, 'warning')
  await replicas[0]?.propose(Uint8Array.of(7))
  const [{ message }] = (await warned) as [Error]
  assert.match(message, 'apply() is not deterministic')
  assert.match(message, 'differ after executing the same instances')
  await Promise.all(replicas.map((replica) => replica.close()))
})

test('a failing snapshot is reported early, and stops no replica that does not need it', async () => {
  let isBroken = false
  const machine = (): StateMachine => ({
    footprint: (bytes, start, end, keys) => keys.write(bytes, start, end),
    apply: () => {
      isBroken = true
    },
    snapshot: () => [new TextEncoder().encode(JSON.stringify(isBroken ? 1n : 1))],
    restore: () => {},
  })
  const peers = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const open = (id: number) => Replica.open({ id, peers, durability: 'memory', machine: machine() })
  const [one, two] = (await Promise.all([0, 1].map(open))) as [Replica, Replica]
  const warned = once(process, 'warning')
  await one.propose(Uint8Array.of(7))
  const [{ message }] = (await warned) as [Error]
  assert.match(message, /^snapshot\(\) of the state machine failed; .* BigInt/)
  await two.propose(Uint8Array.of(7))
  assert.equal([one.notReady, two.notReady], [null, null])
  const server = await serveClients(one, { host: '127.0.0.1', port: 0 })
  const { ready, stateHash } = (await (await fetch(`http://127.0.0.1:${server.port}/status`)).json()) as Status
  assert.equal([ready, stateHash], [true, ''])
  await Promise.all([one.close(), two.close(), server.close()])
})

test('a restarted replica continues, and keeps its directory', () =>
  withFolder(async (data) => {
    const [port] = await freePorts(1)
    const open = () => Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], data, machine: new KeyValueMachine() })
    const replica = await open()
    await replica.ready()
    await replica.start()
    await replica.put('a', 'b')
    const second = await open().catch((error) => error)
    assert.is(second.code, 'locked')
    await replica.close()
  }))

test('the directory of a key-value store is refused to another state machine, and the other way round', () =>
  withFolder(async (data) => {
    const [port] = await freePorts(1)
    const open = (machine: StateMachine, name: string) =>
      Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], data: join(data, name), machine })
    const machines = { keys: () => new KeyValueMachine(), own: () => new PrintingMachine() }
    for (const [name, make] of Object.entries(machines)) await (await open(make(), name)).close()
    await rejects(open(machines.own(), 'keys'), ['foreign_directory', /belongs to a key-value store$/])
    await rejects(open(machines.keys(), 'own'), ['foreign_directory', /belongs to another state machine$/])
    for (const [name, make] of Object.entries(machines)) await (await open(make(), name)).close()
  }))

test('a closed replica is garbage collected, with its state', async () => {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  const machines: WeakRef<KeyValueMachine>[] = []
  const openAndClose = async (): Promise<void> => {
    const machine = new KeyValueMachine()
    machines.push(new WeakRef(machine))
    const replica = await alone(machine)
    const server = await serveClients(replica, { host: '127.0.0.1', port: 0 })
    await replica.put('a', 'b')
    await replica.close()
    await server.close()
  }
  for (let i = 0; i < 3; i++) await openAndClose()
  // Timers of what was open may end a little later.
  await until(() => {
    collect()
    return machines.every((machine) => machine.deref() === undefined)
  }, 'the state to be forgotten')
})

test('clients are not served beyond loopback without a secret', async () => {
  const replica = await alone()
  for (const secret of [null, '', 'short', new Uint8Array(0)]) {
    const error = await serveClients(replica, { host: '0.0.0.0', port: 0, secret }).catch((reason) => reason)
    assert.instance(error, EpaxosError)
    assert.is(error.code, 'configuration')
  }
  await replica.close()
})

test('a replica without a state machine is not opened', async () => {
  const options = { id: 0, peers: ['127.0.0.1:1'], durability: 'memory' } as unknown as Parameters<
    typeof Replica.open
  >[0]
  const error = await Replica.open(options).catch((reason) => reason)
  assert.is(error.code, 'configuration')
})

test.run()

import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { Agent, request } from 'node:http'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { clientConnections } from '../../../src/cli/replica/run.ts'
import { descriptorLimit, freeAddressSpace } from '../../../src/consensus/system/limits.ts'
import { Cli, killAllCli, PROGRAM, runCli, withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { cpuMs } from '../../support/running.ts'
import { serversFor } from '../../support/servers.ts'
import { throws } from '../../support/throws.ts'
import { assertWithin } from '../../support/time-limits.ts'
import { HANG_MS, until } from '../../support/until.ts'
import { some } from '../../support/volumes.ts'
import { allReadyAt } from '../../system/live/cluster.ts'

const test = suite('limits of the system')
const withPrlimit = requiring(test, 'prlimit', '/proc')
const withProc = requiring(test, '/proc')

test.after(killAllCli)

interface Endpoint {
  readonly url: string
  readonly clientPort: number
  readonly peerPort: number
  readonly args: readonly string[]
}

async function endpoints(replicas: number, folder: string): Promise<Endpoint[]> {
  const ports = await freePorts(2 * replicas)
  const peers = ports.slice(replicas).map((port) => `127.0.0.1:${port}`)
  return peers.map((_, id) => {
    const [clientPort, peerPort] = [ports[id] as number, ports[replicas + id] as number]
    const where = ['--peers', peers.join(','), '--client', `127.0.0.1:${clientPort}`, '--data', join(folder, `${id}`)]
    return { url: `http://127.0.0.1:${clientPort}`, clientPort, peerPort, args: ['replica', '--id', `${id}`, ...where] }
  })
}

/** With fewer descriptors Node.js itself may fail before it has loaded the first file. */
const MIN_DESCRIPTORS = 24

/** Behind `ulimit`s. */
function limited(limits: string, args: readonly string[]): Cli {
  return new Cli(['-c', `ulimit ${limits}; exec "$@"`, 'sh', process.execPath, PROGRAM, ...args], {}, ['sh'])
}

test('the limits of this process are read', () => {
  assert.ok(descriptorLimit() > 0)
  assert.ok(freeAddressSpace() > 0)
})

test('too few descriptors are refused with 2 and a plain message, even if the binary could still load', () =>
  withFolder(async (folder) => {
    const [endpoint] = (await endpoints(1, folder)) as [Endpoint]
    for (const limit of some('limits of descriptors', [MIN_DESCRIPTORS, 28, 32, 40, 48, 56], 2)) {
      const { code, stdout, stderr } = await limited(`-n ${limit}`, endpoint.args).exited()
      assert.equal([code, stdout], [2, ''], `ulimit -n ${limit}: ${stderr}`)
      assert.match(stderr, /ulimit -n/)
      assert.not.match(stderr, /\n {4}at /)
    }
    const { code, stderr } = await limited('-n 56', ['cluster', '--data', folder]).exited()
    assert.is(code, 2, stderr)
    assert.match(stderr, /^epaxos: .*ulimit -n/)
  }))

test('the number of clients follows from the limit, and the minimum limit is reported', () => {
  assert.is(clientConnections(20_000, 3) > 19_000, true)
  assert.is(clientConnections(Number.POSITIVE_INFINITY, 3), Number.POSITIVE_INFINITY)
  for (let limit = 30; limit < 200; limit++) {
    for (const replicas of [1, 3, 5, 9]) {
      try {
        assert.ok(clientConnections(limit, replicas) >= 8)
      } catch (error) {
        const { code, message } = error as { code: string; message: string }
        assert.is(code, 'resources')
        const min = Number(/at least (\d+)$/.exec(message)?.[1])
        assert.ok(min > limit && clientConnections(min, replicas) >= 8)
        throws(() => clientConnections(min - 1, replicas), 'resources')
      }
    }
  }
})

test('the reported minimum limit is enough to start a cluster', () =>
  withFolder(async (folder) => {
    const { message } = caught(() => clientConnections(0, 3))
    const [, min] = /a cluster of 3 needs at least (\d+)$/.exec(message) as RegExpExecArray
    const all = await endpoints(3, folder)
    const replicas = all.map(({ args }) => limited(`-n ${min}`, args))
    await allReadyAt(all.map(({ url }) => url))
    for (const replica of replicas) assert.is((await replica.kill('SIGTERM')).code, 0)
  }))

for (const [limit, warmsUp] of [
  [128, false],
  [420, true],
] as const) {
  test(`with ${limit} descriptors the warm-up takes none of those that clients may use`, () =>
    withFolder(async (folder) => {
      const [endpoint] = (await endpoints(1, folder)) as [Endpoint]
      const replica = limited(`-n ${limit}`, [...endpoint.args, '--warm-up-ms', '60000'])
      await until(() => /"ready"/.test(replica.stderr), 'the replica')
      const maxConnections = Number(replica.logs.find(({ msg }) => msg === 'started')?.maxConnections)
      const agents = Array.from({ length: maxConnections }, () => new Agent({ keepAlive: true, maxSockets: 1 }))
      for (const endMs = performance.now() + 2000; performance.now() < endMs; await pause(100)) {
        const statuses = await Promise.all(agents.map((agent) => putOver(agent, endpoint.url)))
        assert.equal([...new Set(statuses)], [204])
      }
      for (const agent of agents) agent.destroy()
      const warnings = replica.logs.map(({ msg }) => String(msg)).filter((msg) => /warm-up/.test(msg))
      assert.equal(warnings, warmsUp ? [] : ['warm-up skipped: too few file descriptors; raise ulimit -n'])
      assert.is((await replica.kill('SIGTERM')).code, 0)
    }))
}

withProc('too little address space for the engine is refused with 2 and a remedy', () =>
  withFolder(async (folder) => {
    const [endpoint] = (await endpoints(1, folder)) as [Endpoint]
    // Recent versions of Node.js run WebAssembly without reserving address space if it is scarce.
    const probe = ['-c', 'ulimit -v 4000000; exec "$0" -e "new WebAssembly.Memory({ initial: 1 })"', process.execPath]
    const needsReservation = (await new Cli(probe, {}, ['sh']).exited()).code !== 0
    if (needsReservation) {
      const { code, stderr } = await limited('-v 4000000', [...endpoint.args, '--durability', 'memory']).exited()
      assert.is(code, 2, stderr)
      const { code: name, msg } = JSON.parse(stderr.trimEnd().split('\n').at(-1) as string)
      assert.is(name, 'resources')
      assert.match(msg, /failed to allocate memory for the WebAssembly engine/)
    }
    const reference = limited('-v 80000000', [...endpoint.args, '--engine', 'reference', '--durability', 'memory'])
    await until(() => reference.ended || /"started"/.test(reference.stderr), 'the start')
    assert.not(reference.ended)
  }),
)

withProc('clients that hold connections take no descriptor from the peers, and cost nothing', () =>
  withFolder(async (folder) => {
    const all = await endpoints(3, folder)
    const [first, second, third] = all as [Endpoint, Endpoint, Endpoint]
    const replicas = all.map(({ args }) => limited('-n 128', args))
    await allReadyAt([first.url, second.url, third.url])
    const idle = Array.from({ length: 200 }, () => dial(first.clientPort))
    const unauthenticated = Array.from({ length: 100 }, () => dial(first.peerPort))
    await pause(500)
    const { pid } = replicas[0] as Cli
    const [openAt, cpuBefore] = [Date.now(), cpuMs(pid)]
    await (replicas[2] as Cli).kill('SIGKILL')
    const again = limited('-n 128', third.args)
    await allReadyAt([third.url])
    await pause(1000)
    assertWithin(cpuMs(pid) - cpuBefore, 0.3 * (Date.now() - openAt), 'CPU time beside idle connections')
    assert.not((replicas[0] as Cli).ended)
    // All three are linked again: with the second one down, the other two are a quorum.
    await (replicas[1] as Cli).kill('SIGKILL')
    const deadline = Date.now() + HANG_MS
    while ((await runCli(['put', 'k', 'v', '--url', third.url])).code !== 0) assert.ok(Date.now() < deadline)
    for (const socket of [...idle, ...unauthenticated]) socket.destroy()
    await allReadyAt([first.url])
    const logged = (replicas[0] as Cli).logs.filter(({ msg }) => /connections/.test(String(msg)))
    assert.ok(logged.length > 0 && logged.length < 20, `${logged.length} lines say so`)
    assert.not(again.ended)
  }),
)

withPrlimit(
  'when descriptors run out later, open connections keep working, new ones are refused, and the replica recovers',
  () =>
    withFolder(async (folder) => {
      for (const { kind: server } of serversFor('a replica at its limit of descriptors')) {
        const [endpoint] = (await endpoints(1, join(folder, server))) as [Endpoint]
        const replica = new Cli([...endpoint.args, '--server', server])
        await allReadyAt([endpoint.url])
        const agent = new Agent({ keepAlive: true, maxSockets: 1 })
        assert.is(await putOver(agent, endpoint.url), 204)
        const open = readdirSync(`/proc/${replica.pid}/fd`).length
        setDescriptors(replica.pid, open - 1)
        const sockets = Array.from({ length: 20 }, () => [dial(endpoint.clientPort), dial(endpoint.peerPort)]).flat()
        await pause(300)
        for (let i = 0; i < 20; i++) assert.is(await putOver(agent, endpoint.url), 204)
        const [idleFrom, cpuBefore] = [performance.now(), cpuMs(replica.pid)]
        await pause(1000)
        const usedMs = cpuMs(replica.pid) - cpuBefore
        assertWithin(usedMs, 0.5 * (performance.now() - idleFrom), `${server}: CPU time without descriptors`)
        for (const socket of sockets) socket.destroy()
        setDescriptors(replica.pid, open + 50)
        await allReadyAt([endpoint.url])
        assert.is((await runCli(['put', 'k', 'v', '--url', endpoint.url])).code, 0)
        agent.destroy()
        assert.is((await replica.kill('SIGTERM')).code, 0)
      }
    }),
)

function caught(act: () => void): Error {
  try {
    act()
  } catch (error) {
    return error as Error
  }
  throw new Error('nothing was thrown')
}

/** Changes the limit of a process that runs. */
function setDescriptors(pid: number, soft: number): void {
  execFileSync('prlimit', [`--nofile=${soft}:`, '--pid', String(pid)])
}

/** The status of a put over a connection that stays open. */
function putOver(agent: Agent, url: string): Promise<number> {
  return new Promise((resolve, reject) => {
    const put = request(`${url}/kv/k`, { method: 'PUT', agent }, (response) => {
      response.resume().once('end', () => resolve(response.statusCode ?? 0))
    })
    put.once('error', reject).end('v')
  })
}

/** A connection that asks for nothing. */
function dial(port: number): Socket {
  return connect(port, '127.0.0.1').on('error', () => {})
}

test.run()

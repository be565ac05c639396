import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { COMMAND_LIMITS } from '../../../../src/consensus/execution/allowance.ts'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { onlyResult } from '../../../../src/consensus/execution/results.ts'
import {
  ANY_REQUESTER,
  type ReadMode,
  type Requester,
  type Respond,
} from '../../../../src/consensus/node/base/requests.ts'
import { getCommand, putCommand } from '../../../../src/store/encoding/commands.ts'
import { setCommand } from '../../../../src/store/encoding/string-commands.ts'
import { SLOW_KEY, SlowStore } from '../../../support/store/slow-store.ts'
import type { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'
import { type PausableCluster, withPausableCluster } from '../pausable-cluster.ts'

const test = suite('a long command')

const WORK_MS = 1900
const RAISED_LIMIT = { runner: { commandLimits: { ...COMMAND_LIMITS, maxCommandWorkMs: 2000 } } }
const REQUEST_TIMEOUT_MS = 2000
const PAUSE = 'process pause detected'
const OUTAGE = 'process was paused or busy; disconnecting clients and peers'
const WAS_BUSY = '0: unknown: the replica was paused or busy during the request'

const APPLICATION: Requester = { ...ANY_REQUESTER, origin: 'application' }

/** Sends requests, and collects what goes wrong. */
class Clients {
  readonly failures: string[] = []
  open = 0
  readonly #cluster: PausableCluster

  constructor(cluster: PausableCluster) {
    this.#cluster = cluster
  }

  send(id: number, command: Uint8Array, mode: ReadMode = 'log', requester = ANY_REQUESTER): void {
    const { members, processes } = this.#cluster
    this.open++
    const respond: Respond = (response) => {
      this.open--
      if (response.outcome === 'done') onlyResult(response.results)
      else this.failures.push(`${id}: ${response.outcome}: ${response.message}`)
    }
    processes[id]?.run(() => members[id]?.requests.route(encodeGroup([command]), mode, respond, '', requester))
  }

  /** Keeps a replica busy with long commands, one after the other, until the returned function is called. */
  repeat(id: number, command: Uint8Array, mode: ReadMode): () => void {
    const { members, processes } = this.#cluster
    const process = processes[id] as SimulatedProcess
    let isStopped = false
    const send = () => {
      if (!isStopped) members[id]?.requests.route(encodeGroup([command]), mode, () => process.soon(send))
    }
    process.run(send)
    return () => {
      isStopped = true
    }
  }

  /** Writes with a TTL and reads at every replica, all on one key, and then waits for the last responses. */
  async work(forMs: number): Promise<void> {
    for (let ms = 0; ms < forMs; ms += 250) {
      for (const id of [0, 1, 2]) {
        this.send(id, setCommand('k', 'v', { ttl: { inMs: 60_000 } }))
        this.send(id, getCommand('k'), 'linearizable')
      }
      await this.#cluster.wait(250)
    }
    await this.#cluster.wait(1000)
  }
}

/**
 * @param takesMs how long a long command takes on each replica
 * @param cost the work that the command reports, and the CPU time that it uses
 */
function withCluster(
  takesMs: number[],
  body: (clients: Clients, cluster: PausableCluster) => Promise<void>,
  { workMs, cpuMs } = { workMs: WORK_MS, cpuMs: WORK_MS },
) {
  return withPausableCluster(
    (id, process) => new SlowStore(workMs, () => process.blocks(takesMs[id] as number, cpuMs)),
    REQUEST_TIMEOUT_MS,
    (cluster) => body(new Clients(cluster), cluster),
    RAISED_LIMIT,
  )
}

function assertAllServed({ failures, open }: Clients, { warnings }: PausableCluster): void {
  assert.equal({ failures, open, warnings }, { failures: [], open: 0, warnings: [] })
}

function pausesIn(warnings: readonly string[]): string[] {
  return warnings.filter((warning) => warning.endsWith(PAUSE) || warning.endsWith(OUTAGE))
}

for (const takesMs of [
  [2400, 2400, 2400],
  [200, 2400, 2400],
  [2400, 1500, 2000],
]) {
  test(`fails no request if the replicas take ${takesMs.join(', ')} ms for it, twice in a row`, () =>
    withCluster(takesMs, async (clients, cluster) => {
      clients.send(0, putCommand(SLOW_KEY, 'v'))
      clients.send(1, putCommand(SLOW_KEY, 'v'))
      await clients.work(2 * Math.max(...takesMs) + 500)
      assertAllServed(clients, cluster)
    }))
}

for (const mode of ['log', 'linearizable', 'stale'] as const) {
  test(`fails no request if it is a ${mode} read, whose replica has a write in flight each time`, () =>
    withCluster([2200, 0, 0], async (clients, cluster) => {
      for (let round = 0; round < 3; round++) {
        clients.send(0, getCommand(SLOW_KEY), mode)
        await cluster.wait(mode === 'stale' ? 0 : 6)
        clients.send(0, putCommand('k', 'v'))
        await clients.work(3000)
      }
      assertAllServed(clients, cluster)
    }))
}

for (const workMs of [0, 11]) {
  test(`fails no request if it reports ${workMs} ms of work, but uses the CPU for 600 ms on a busy machine`, () =>
    withCluster(
      [1800, 1200, 2400],
      async (clients, cluster) => {
        clients.send(0, putCommand(SLOW_KEY, 'v'))
        await clients.work(3500)
        assertAllServed(clients, cluster)
      },
      { workMs, cpuMs: 600 },
    ))
}

test('may be a server that uses the CPU for 1.5 s before it submits a request', () =>
  withCluster([0, 0, 0], async (clients, cluster) => {
    const [process] = cluster.processes
    process?.run(() => {
      process.blocks(1500)
      clients.send(0, putCommand('k', 'v'))
    })
    await cluster.wait(3000)
    assertAllServed(clients, cluster)
  }))

test('does not hide a pause of 30 s, however much CPU time it uses', () =>
  withCluster(
    [30_000, 2000, 2000],
    async (clients, { wait, warnings }) => {
      clients.send(0, putCommand(SLOW_KEY, 'v'))
      await wait(32_000)
      assert.equal(pausesIn(warnings), [`0: ${OUTAGE}`])
    },
    { workMs: WORK_MS, cpuMs: 10_000 },
  ))

test('starts on all replicas at the same time', () =>
  withCluster([2000, 2000, 2000], async (clients, { wait, processes }) => {
    clients.send(0, putCommand(SLOW_KEY, 'v'))
    await wait(100)
    for (const { blockedMs } of processes) assert.ok(blockedMs > 1900)
    await wait(2000)
  }))

test('does not hide a pause of more than ten times its work', () =>
  withCluster(
    [2100, 100, 100],
    async (clients, { wait, warnings }) => {
      clients.send(0, putCommand(SLOW_KEY, 'v'))
      await wait(3000)
      assert.equal([clients.failures, pausesIn(warnings)], [[], [`0: ${PAUSE}`]])
    },
    { workMs: 100, cpuMs: 100 },
  ))

for (const mode of ['log', 'linearizable', 'stale'] as const) {
  test(`is an outage above the threshold, but gets its response first, if it is a ${mode} read`, () =>
    withCluster([2600, 0, 0], async (clients, { wait, members, warnings }) => {
      const openAtOutages: number[] = []
      members[0]?.shared.listeners.outage.add(() => openAtOutages.push(clients.open))
      clients.send(0, getCommand(SLOW_KEY), mode)
      await wait(4000)
      assert.equal([openAtOutages, clients.failures, pausesIn(warnings)], [[0], [], [`0: ${OUTAGE}`]])
      assert.is(members[0]?.notReady, null)
    }))
}

for (const takesMs of [
  [4500, 4500, 4500],
  [4500, 2000, 3000],
]) {
  test(`fails only the other writes of remote clients if the replicas take ${takesMs.join(', ')} ms for it`, () =>
    withCluster(takesMs, async (clients, { wait, members }) => {
      const openAtOutages: number[] = []
      members[0]?.shared.listeners.outage.add(() => openAtOutages.push(clients.open))
      clients.send(0, putCommand(SLOW_KEY, 'v'))
      // The command exceeds its first allowance, so it starts after a second round trip.
      await wait(16)
      clients.send(0, putCommand('remote', 'v'))
      clients.send(0, putCommand('embedded', 'v'), 'log', APPLICATION)
      clients.send(0, getCommand('embedded'), 'linearizable', APPLICATION)
      await wait(7000)
      assert.equal([openAtOutages, clients.failures, clients.open], [[3], [WAS_BUSY], 0])
      for (const { notReady } of members) assert.is(notReady, null)
    }))
}

test('does not hide a pause that follows it, or precedes it', () =>
  withCluster([2000, 2000, 2000], async (clients, { wait, warnings, processes }) => {
    clients.send(0, putCommand(SLOW_KEY, 'v'))
    await wait(3000)
    processes[1]?.pause()
    await wait(1500)
    processes[1]?.resume()
    await wait(1000)
    processes[2]?.pause()
    clients.send(2, getCommand(SLOW_KEY), 'stale')
    await wait(1500)
    processes[2]?.resume()
    await wait(2500)
    assert.equal(pausesIn(warnings), [`1: ${PAUSE}`, `2: ${OUTAGE}`])
  }))

const CUT_OFF = '0: unknown: the replica was cut off from its peers or its disk during the request'

test('delays the detection of failed peers only for some seconds', () =>
  withCluster([2000, 60_000, 60_000], async (clients, { wait, members, processes }) => {
    clients.send(0, putCommand(SLOW_KEY, 'v'))
    await wait(2200)
    clients.send(0, putCommand('k', 'v'))
    await wait(7500)
    assert.is(members[0]?.notReady?.text, 'no quorum of replicas is connected')
    assert.equal(clients.failures, [CUT_OFF])
    for (const process of processes) process.resume()
  }))

const TIMED_OUT = '0: unknown: request timed out'

for (const [what, readMs, workMs] of [
  ['metered reads of 900 ms', 900, 900],
  ['metered reads of 20 ms', 20, 20],
  ['reads of 900 ms that report almost no work', 900, 0.1],
] as const) {
  const withReads = (body: (clients: Clients, cluster: PausableCluster) => Promise<void>) =>
    withCluster([readMs, 0, 0], body, { workMs, cpuMs: readMs })

  test(`a replica that is cut off notices it in time, during ${what}`, () =>
    withReads(async (clients, { wait, members, processes }) => {
      for (const id of [1, 2]) processes[id]?.pause()
      clients.send(0, putCommand('k', 'v'))
      clients.send(0, getCommand('other'), 'linearizable')
      const stop = clients.repeat(0, getCommand(SLOW_KEY), 'stale')
      await wait(REQUEST_TIMEOUT_MS + 2 * readMs + 500)
      const seen = [members[0]?.notReady?.text, ...clients.failures]
      stop()
      for (const id of [1, 2]) processes[id]?.resume()
      assert.equal(seen, ['no quorum of replicas is connected', CUT_OFF, TIMED_OUT])
    }))

  test(`a replica whose disk hangs notices it, during ${what}`, () =>
    withReads(async (clients, { wait, members, hungDisks }) => {
      hungDisks.add(0)
      clients.send(0, putCommand('k', 'v'))
      const stop = clients.repeat(0, getCommand(SLOW_KEY), 'stale')
      // A tenth of the time counts until the disk is 450 ms late.
      await wait(REQUEST_TIMEOUT_MS + 5000 + 2 * readMs)
      stop()
      // The write has timed out, unless the peers have recovered it.
      assert.equal([members[0]?.notReady?.text, clients.open], ['the disk is unresponsive', 0])
    }))

  test(`a healthy replica fails no request during ${what}`, () =>
    withReads(async (clients, cluster) => {
      const stop = clients.repeat(0, getCommand(SLOW_KEY), 'stale')
      for (let round = 0; round < 6; round++) {
        clients.send(0, putCommand('k', 'v'))
        clients.send(0, getCommand('k'), 'linearizable')
        await cluster.wait(1000)
      }
      await cluster.wait(4 * readMs)
      stop()
      await cluster.wait(2000)
      assertAllServed(clients, cluster)
    }))
}

test('a request that cannot complete times out, although the long writes of other replicas never end', () =>
  withCluster([1000, 1000, 1000], async (clients, { wait, hungDisks }) => {
    hungDisks.add(0)
    clients.send(0, putCommand('k', 'v'))
    const stops = [1, 1, 2].map((id) => clients.repeat(id, putCommand(SLOW_KEY, 'v'), 'log'))
    await wait(10 * REQUEST_TIMEOUT_MS + 2000)
    for (const stop of stops) stop()
    assert.equal(clients.failures, [TIMED_OUT])
    await wait(3000)
  }))

test('may be one of 22 reads of 100 ms that an application makes without yielding', () =>
  withCluster(
    [100, 0, 0],
    async (clients, cluster) => {
      const [member] = cluster.members
      clients.send(0, putCommand('k', 'v'))
      cluster.processes[0]?.run(() => {
        for (let i = 0; i < 22; i++) member?.member.staleReads.read(getCommand(SLOW_KEY))
      })
      await cluster.wait(3500)
      assertAllServed(clients, cluster)
      assert.is(member?.member.core.counts.falseSuspicions, 0)
    },
    { workMs: 100, cpuMs: 100 },
  ))

test('fails no request behind 150 writes of 40 ms', () =>
  withCluster(
    [40, 40, 40],
    async (clients, cluster) => {
      for (let i = 0; i < 150; i++) clients.send(i % 3, putCommand(SLOW_KEY, 'v'))
      await cluster.wait(8000)
      assertAllServed(clients, cluster)
    },
    { workMs: 40, cpuMs: 40 },
  ))

test('fails no request at a replica that serves long reads while its peers still execute a long write', () => {
  let calls = 0
  return withPausableCluster(
    (id, process) => new SlowStore(WORK_MS, () => process.blocks(id > 0 ? 4500 : calls++ === 0 ? 500 : 300)),
    REQUEST_TIMEOUT_MS,
    async (cluster) => {
      const clients = new Clients(cluster)
      clients.send(0, putCommand(SLOW_KEY, 'v'))
      await cluster.wait(600)
      clients.send(0, putCommand('k', 'v'))
      const stop = clients.repeat(0, getCommand(SLOW_KEY), 'stale')
      await cluster.wait(6000)
      stop()
      await cluster.wait(1000)
      assert.equal([clients.failures, clients.open], [[], 0])
      assert.equal(pausesIn(cluster.warnings).sort(), [`1: ${OUTAGE}`, `2: ${OUTAGE}`])
    },
    RAISED_LIMIT,
  )
})

test.run()

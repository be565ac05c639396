import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { onlyResult } from '../../../../src/consensus/execution/results.ts'
import type { ReadMode } from '../../../../src/consensus/node/base/requests.ts'
import { getCommand, putCommand } from '../../../../src/store/encoding/commands.ts'
import { setCommand } from '../../../../src/store/encoding/string-commands.ts'
import { SLOW_KEY, SlowStore } from '../../../support/store/slow-store.ts'
import { type PausableCluster, withPausableCluster } from '../pausable-cluster.ts'

const test = suite('a long command')

const WORK_MS = 1900
const REQUEST_TIMEOUT_MS = 2000
const PAUSED = 'process pause detected; reconnecting to peers'

/** Sends requests, and collects what goes wrong. */
class Clients {
  readonly failures: string[] = []
  open = 0
  readonly #cluster: PausableCluster

  constructor(cluster: PausableCluster) {
    this.#cluster = cluster
  }

  send(id: number, command: Uint8Array, mode: ReadMode = 'log'): void {
    const { members, processes } = this.#cluster
    this.open++
    processes[id]?.run(() =>
      members[id]?.requests.read(encodeGroup([command]), mode, (response) => {
        this.open--
        if (response.outcome === 'done') onlyResult(response.results)
        else this.failures.push(`${id}: ${response.outcome}: ${response.message}`)
      }),
    )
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
  )
}

function assertAllServed({ failures, open }: Clients, { warnings }: PausableCluster): void {
  assert.equal({ failures, open, warnings }, { failures: [], open: 0, warnings: [] })
}

function pausesIn(warnings: readonly string[]): string[] {
  return warnings.filter((warning) => warning.endsWith(PAUSED))
}

for (const takesMs of [
  [2500, 2500, 2500],
  [2000, 4500, 4500],
  [4500, 2000, 3000],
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
    withCluster([2800, 0, 0], async (clients, cluster) => {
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
      [1800, 1200, 3000],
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
      assert.equal(pausesIn(warnings), [`0: ${PAUSED}`])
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
  withCluster([10 * WORK_MS + 1100, 2000, 2000], async (clients, { wait, warnings }) => {
    clients.send(0, putCommand(SLOW_KEY, 'v'))
    await wait(10 * WORK_MS + 2000)
    assert.equal(clients.failures, ['0: unknown: the process of the replica was paused during the request'])
    assert.equal(pausesIn(warnings), [`0: ${PAUSED}`])
  }))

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
    assert.equal(pausesIn(warnings), [`1: ${PAUSED}`, `2: ${PAUSED}`])
  }))

test('delays the detection of failed peers only for some seconds', () =>
  withCluster([2000, 60_000, 60_000], async (clients, { wait, members, processes }) => {
    clients.send(0, putCommand(SLOW_KEY, 'v'))
    await wait(2200)
    clients.send(0, putCommand('k', 'v'))
    await wait(7500)
    assert.is(members[0]?.notReady, 'no quorum of replicas is connected')
    assert.equal(clients.failures, ['0: unknown: request timed out'])
    for (const process of processes) process.resume()
  }))

test.run()

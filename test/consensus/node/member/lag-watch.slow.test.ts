import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { LAGGING, type NotReady } from '../../../../src/consensus/node/base/not-ready.ts'
import type { EpochRunner } from '../../../../src/consensus/node/epochs/epoch-runner.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { Random } from '../../../support/random.ts'
import { SLOW_KEY, SlowStore } from '../../../support/store/slow-store.ts'
import { type PausableCluster, type PausableOptions, withPausableCluster } from '../pausable-cluster.ts'

const test = suite('a member that lags')

/** The time that a healthy member takes for a write of the load. Each such write ends a turn. */
const COMMAND_MS = 50

const CLIENTS = 4
const SAMPLE_MS = 50
const WRITE = encodeGroup([putCommand(SLOW_KEY, 'v')])

/** Three members that execute at different speeds, with a load at member 0 and a record of their readiness. */
class Members {
  /** The time that each member takes for a write, in ms. */
  readonly takesMs: number[]
  readonly hangUps = [0, 0, 0]
  /** How often each member has become ready or unready. */
  readonly changes = [0, 0, 0]
  readonly hasLagged = [false, false, false]
  maxLagging = 0
  readonly failures: string[] = []
  #done = 0
  #hasEnded = false
  readonly #cluster: PausableCluster

  constructor(cluster: PausableCluster, takesMs: number[]) {
    this.#cluster = cluster
    this.takesMs = takesMs
    for (const [id, member] of cluster.members.entries())
      member.shared.listeners.outage.add(() => (this.hangUps[id] as number)++)
    this.#sample([true, true, true])
  }

  #sample(wasReady: readonly boolean[]): void {
    const { members, time } = this.#cluster
    const lagging = members.map(({ member }) => member.lag.isLagging)
    this.maxLagging = Math.max(this.maxLagging, lagging.filter(Boolean).length)
    const isReady = members.map(({ notReady }) => notReady === null)
    for (const id of members.keys()) {
      if (isReady[id] !== wasReady[id]) (this.changes[id] as number)++
      this.hasLagged[id] ||= lagging[id] as boolean
    }
    time.after(SAMPLE_MS, () => this.#sample(isReady))
  }

  notReady(id: number): NotReady | null {
    return (this.#cluster.members[id] as EpochRunner).notReady
  }

  write(id: number, group = WRITE, then = () => {}): void {
    const { members, processes } = this.#cluster
    processes[id]?.run(() =>
      members[id]?.requests.submit(group, (response) => {
        if (response.outcome === 'done') this.#done++
        else this.failures.push(`${id}: ${response.message}`)
        then()
      }),
    )
  }

  /** Writes at a fixed rate, without waiting for responses. */
  stream(gapMs: number, id = 0): void {
    if (this.#hasEnded) return
    this.write(id)
    this.#cluster.time.after(gapMs, () => this.stream(gapMs, id))
  }

  /** Starts clients that send their next write as soon as they have a response. */
  saturate(): void {
    const next = (): void => {
      if (!this.#hasEnded) this.write(0, WRITE, () => this.#cluster.time.after(1, next))
    }
    for (let i = 0; i < CLIENTS; i++) next()
  }

  endLoad(): void {
    this.#hasEnded = true
  }

  /** Waits, and returns the share of the time that a healthy member needs for the writes that were done meanwhile. */
  async utilization(ms: number): Promise<number> {
    const before = this.#done
    await this.#cluster.wait(ms)
    return ((this.#done - before) * COMMAND_MS) / ms
  }

  async until(condition: () => boolean, maxMs: number): Promise<void> {
    for (let ms = 0; !condition(); ms += SAMPLE_MS) {
      assert.ok(ms < maxMs, `${condition} does not hold after ${maxMs} ms`)
      await this.#cluster.wait(SAMPLE_MS)
    }
  }

  isolate(id: number): void {
    const { network } = this.#cluster
    for (const peer of [0, 1, 2]) {
      network.cut(id, peer, 'closed')
      network.cut(peer, id, 'closed')
    }
  }

  async isolateFor(id: number, ms: number): Promise<void> {
    this.isolate(id)
    await this.#cluster.wait(ms)
    this.#cluster.network.healAll()
  }
}

function withMembers(
  body: (members: Members, cluster: PausableCluster) => Promise<void>,
  options: PausableOptions = {},
): Promise<void> {
  const takesMs = [COMMAND_MS, COMMAND_MS, COMMAND_MS]
  return withPausableCluster(
    (id, process) => new SlowStore(9, () => process.blocks(takesMs[id] as number)),
    20_000,
    async (cluster) => {
      const members = new Members(cluster, takesMs)
      await body(members, cluster)
      members.endLoad()
      takesMs.fill(0)
      await cluster.wait(500)
    },
    options,
  )
}

function assertNoLag({ hasLagged, hangUps, failures }: Members): void {
  assert.equal({ hasLagged, hangUps, failures }, { hasLagged: [false, false, false], hangUps: [0, 0, 0], failures: [] })
}

test('a pause below the threshold is not lag, also if the member was a little behind before it', () =>
  withMembers(async (members, { processes, wait }) => {
    members.stream(1.4 * COMMAND_MS)
    for (const [runMs, pauseMs] of [
      [500, 400],
      [150, 2000],
    ] as const) {
      await wait(runMs)
      processes[2]?.hold()
      await wait(pauseMs)
      processes[2]?.release()
    }
    await wait(8000)
    assertNoLag(members)
  }))

const FAR = [
  [0, 20, 900],
  [20, 0, 900],
  [900, 900, 0],
]

test('is not one that is far away', () =>
  withMembers(
    async (members, { wait }) => {
      for (const id of [0, 2]) members.stream(3 * COMMAND_MS, id)
      await wait(10_000)
      assertNoLag(members)
    },
    { roundTripMs: FAR },
  ))

test('is not one behind a lossy link', () => {
  const random = new Random(1)
  let loss = 0
  // A lost packet delays its connection until it is retransmitted.
  const fate = (from: number, to: number) => [(from === 2 || to === 2) && random.chance(loss) ? 600 : 5]
  return withMembers(
    async (members, { wait }) => {
      loss = 0.1
      members.stream(2 * COMMAND_MS)
      await wait(10_000)
      assertNoLag(members)
    },
    { links: { fate } },
  )
})

test('is not one that waits for a large value', () =>
  withMembers(
    async (members, { wait, members: [first, , last] }) => {
      // The writes behind the value must not take long themselves.
      members.takesMs.fill(5)
      members.write(0, encodeGroup([putCommand('large', new Uint8Array(1_000_000))]))
      members.stream(2 * COMMAND_MS)
      await wait(4000)
      const [ahead, behind] = [first, last].map((runner) => runner?.member.core.executed.vector[0]) as [number, number]
      assert.ok(ahead > behind + 30, 'the value is still in transit')
      await wait(6000)
      assertNoLag(members)
    },
    { links: { bytesPerMs: (_, to) => (to === 2 ? 200 : Number.POSITIVE_INFINITY) } },
  ))

test('is at most one of three, although two are slow', () =>
  withMembers(async (members, { wait }) => {
    members.stream(2 * COMMAND_MS)
    for (const slowdowns of [
      [1, 4, 8],
      [1, 8, 1],
      [1, 6, 6],
    ]) {
      for (const [id, slowdown] of slowdowns.entries()) members.takesMs[id] = slowdown * COMMAND_MS
      await wait(10_000)
    }
    assert.is(members.maxLagging, 1)
  }))

test('catches up under a load that leaves it almost no headroom, because its peers yield until it has', () =>
  withMembers(async (members) => {
    members.saturate()
    const full = await members.utilization(2000)
    assert.ok(full > 0.85, `${full}`)
    await members.isolateFor(2, 5000)
    const yielding = await members.utilization(4000)
    assert.ok(yielding > 0.3 * full && yielding < 0.7 * full, `${yielding} of ${full}`)
    await members.until(() => members.notReady(2) === null, 10_000)
    await members.utilization(1000)
    assert.ok((await members.utilization(3000)) > 0.95 * full)
    assert.equal([members.failures, members.changes], [[], [0, 0, 2]])
  }))

test('makes its peers yield for a bounded time', () =>
  withMembers(async (members) => {
    members.saturate()
    const full = await members.utilization(2000)
    await members.isolateFor(2, 40_000)
    members.takesMs[2] = 1.2 * COMMAND_MS
    assert.ok((await members.utilization(20_000)) < 0.7 * full)
    await members.utilization(55_000)
    assert.is(members.notReady(2), LAGGING)
    assert.ok((await members.utilization(10_000)) > 0.95 * full)
  }))

for (const slowdown of [1.2, 2, 4]) {
  test(`does not flap, and does not slow its peers, if it always takes ${slowdown} times as long`, () =>
    withMembers(async (members) => {
      members.saturate()
      const full = await members.utilization(2000)
      members.takesMs[2] = slowdown * COMMAND_MS
      for (let round = 0; round < 10; round++) {
        const share = (await members.utilization(4000)) / full
        assert.ok(share > 0.95, `${share} in round ${round}`)
      }
      assert.equal([members.notReady(2), members.hangUps, members.changes], [LAGGING, [0, 0, 1], [0, 0, 1]])
    }))
}

for (const speed of [0.5, 0.55, 0.6, 0.65]) {
  test(`gives up its clients soon after it is 2 s behind, if it keeps ${speed} of the pace`, () =>
    withMembers(async (members, { members: runners }) => {
      const gapMs = 10
      members.takesMs.splice(0, 3, 1, 1, gapMs / speed)
      members.stream(gapMs)
      await members.until(() => members.hangUps[2] === 1, 20_000)
      const [ahead, , behind] = runners.map(({ member }) => member.core.executed.vector[0]) as [number, number, number]
      const lagMs = (ahead - behind) * gapMs
      // The member learns the progress of its peers from their heartbeats, which it handles late.
      assert.ok(lagMs >= 2000 && lagMs < 2300, `${lagMs} ms`)
    }))
}

/** Returns when member 2 has lagged, and has just caught up. */
async function lagOnce(members: Members, { wait }: PausableCluster): Promise<void> {
  members.stream(2 * COMMAND_MS)
  members.takesMs[2] = 10 * COMMAND_MS
  await members.until(() => members.notReady(2) === LAGGING, 6000)
  members.takesMs[2] = 0
  await wait(1000)
}

test('is ready again only after a probation', () =>
  withMembers(async (members, cluster) => {
    await lagOnce(members, cluster)
    await cluster.wait(3000)
    assert.is(members.notReady(2), LAGGING)
    await members.until(() => members.notReady(2) === null, 2500)
  }))

test('ends its probation at once when another member fails', () =>
  withMembers(async (members, cluster) => {
    await lagOnce(members, cluster)
    assert.is(members.notReady(2), LAGGING)
    members.isolate(1)
    await members.until(() => members.notReady(2) === null, 1000)
  }))

test.run()

import * as assert from 'uvu/assert'
import { encodeGroup, type GroupOptions } from '../../../src/consensus/execution/groups.ts'
import { onlyResult } from '../../../src/consensus/execution/results.ts'
import { readResult } from '../../../src/store/encoding/command-results.ts'
import { getCommand, incrementCommand } from '../../../src/store/encoding/commands.ts'
import type { PausableCluster } from '../../consensus/node/pausable-cluster.ts'
import { Random } from '../random.ts'

interface Request {
  readonly site: number
  readonly key: string
  readonly sentMs: number
  endedMs: number
  /** The value of the counter after this write, or why it failed. */
  result: number | string
}

/** Increments counters, and records each write. */
export class Load {
  readonly writes: Request[] = []
  /** The `result` of a successful read is 0. */
  readonly reads: Request[] = []
  readonly cluster: PausableCluster
  readonly #random = new Random(1)

  constructor(cluster: PausableCluster) {
    this.cluster = cluster
  }

  get nowMs(): number {
    return this.cluster.time.now
  }

  increment(site: number, key: string, then = () => {}, session?: GroupOptions): void {
    const write: Request = { site, key, sentMs: this.nowMs, endedMs: Number.POSITIVE_INFINITY, result: 'open' }
    this.writes.push(write)
    this.cluster.processes[site]?.run(() =>
      this.cluster.members[site]?.requests.submit(encodeGroup([incrementCommand(key, 1)], session), (response) => {
        write.endedMs = this.nowMs
        const isDone = response.outcome === 'done'
        write.result = isDone ? Number(Buffer.from(readResult(onlyResult(response.results)).value)) : response.message
        then()
      }),
    )
  }

  read(site: number, key: string): void {
    const read: Request = { site, key, sentMs: this.nowMs, endedMs: Number.POSITIVE_INFINITY, result: 'open' }
    this.reads.push(read)
    this.cluster.processes[site]?.run(() =>
      this.cluster.members[site]?.requests.route(encodeGroup([getCommand(key)]), 'linearizable', (response) => {
        read.endedMs = this.nowMs
        read.result = response.outcome === 'done' ? 0 : response.message
      }),
    )
  }

  /** Starts a client that rests for `restMs` on average between a response and its next write. */
  client(site: number, key: string | (() => string), restMs: number, forMs: number): void {
    const endMs = this.nowMs + forMs
    const rest = () => this.cluster.time.after(2 * restMs * this.#random.next(), next)
    const next = () => this.nowMs < endMs && this.increment(site, typeof key === 'string' ? key : key(), rest)
    rest()
  }

  /** Calls `send` every `gapMs` on average, without waiting for responses. */
  stream(gapMs: number, forMs: number, send: (count: number) => void): void {
    for (let [ms, count] = [0, 0]; ms < forMs; ms += gapMs * (0.5 + this.#random.next())) {
      const own = count++
      this.cluster.time.after(ms, () => send(own))
    }
  }

  /** Returns the latencies of some writes in ascending order, and asserts that none of them has failed. */
  latencies(which: (write: Request) => boolean): number[] {
    const writes = this.writes.filter(which)
    assert.equal(writes.filter(({ result }) => typeof result === 'string').slice(0, 3), [])
    return writes.map(({ sentMs, endedMs }) => endedMs - sentMs).sort((a, b) => a - b)
  }

  forwarded(site: number): number {
    return this.cluster.members[site]?.member.proposals.load.forwardedCommands as number
  }
}

/** Asserts that no increment of the key was lost or applied twice, unless its outcome is unknown. */
export function assertCounted({ writes }: Load, key: string): void {
  const all = writes.filter((write) => write.key === key).map(({ result }) => result)
  const values = all.filter((result) => typeof result === 'number')
  assert.is(new Set(values).size, values.length)
  assert.ok(Math.max(...values) <= all.length, `${Math.max(...values)} after ${all.length} increments`)
}

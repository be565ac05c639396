import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { ResultReader, Status } from '../../../../src/consensus/execution/results.ts'
import { ANONYMOUS, ANY_REQUESTER, type Requests } from '../../../../src/consensus/node/base/requests.ts'
import { CommandError } from '../../../../src/core/base/errors.ts'
import * as calls from '../../../../src/store/encoding/calls.ts'
import { Violation } from '../checks/violation.ts'
import type { SimulatedProcess } from '../cluster/process.ts'
import type { World } from '../cluster/world.ts'
import { MAX_SLEW } from '../faults/slew.ts'
import type { EmbeddedClient } from './embedded-client.ts'
import { type Host, MAX_DRIFT } from './host.ts'
import type { LibraryClient } from './library-client.ts'
import { Failure, type RedisClient } from './redis-client.ts'
import { APP, type Scenario } from './scenario.ts'

const KEY = `${APP}bounded`
const GET = calls.get(KEY)
const BOUNDS_MS = [100, 600, 2000, 2000]

/** Bounds hold on a clock with at least this rate. */
const SLOWEST_RATE = 1 - MAX_SLEW - MAX_DRIFT

/** A member or a follower. */
export interface Reader {
  readonly name: string
  readonly kind: 'member' | 'follower'
  readonly process: SimulatedProcess
  readonly read: Requests['read']
}

/**
 * Clients increment a counter, and read it with `maxAgeMs` at every member and follower, whatever state that is in. A
 * read sees each increment that was acknowledged that long before it was sent, and each one that has settled.
 */
export class BoundedReads implements Scenario {
  readonly #world: World
  readonly #followers: () => readonly Reader[]
  /** The highest acknowledged value over virtual time. */
  readonly #history = [{ atMs: Number.NEGATIVE_INFINITY, value: 0 }]

  constructor(world: World, followers: () => readonly Reader[]) {
    this.#world = world
    this.#followers = followers
  }

  async redis(client: RedisClient): Promise<void> {
    const reply = await client.call('INCR', KEY)
    if (!(reply instanceof Failure)) this.#acknowledged(reply as number)
    this.#readEverywhere(client.host.random.pick(BOUNDS_MS), 0)
  }

  /** These clients wait for no response, so they read throughout a fault. */
  async embedded({ host: { random } }: EmbeddedClient): Promise<void> {
    this.#readEverywhere(random.pick(BOUNDS_MS), 0)
  }

  async library({ db, host }: LibraryClient): Promise<void> {
    const maxAgeMs = host.random.pick(BOUNDS_MS)
    const oldest = this.#oldest(maxAgeMs)
    const value = await host.attempt('bounded read', db.get(KEY, { maxAgeMs }))
    if (!(value instanceof CommandError)) judge(host, Number(value), oldest, maxAgeMs)
    if (!host.random.chance(0.2)) return
    const written = await host.attempt('increment', db.increment(KEY))
    if (written instanceof CommandError) return
    this.#acknowledged(written)
    await db.settle(maxAgeMs)
    await host.sleep(excessMs(this.#world, maxAgeMs))
    this.#world.counters.add('writes that have settled')
    this.#readEverywhere(maxAgeMs, written)
  }

  #acknowledged(value: number): void {
    this.#history.push({ atMs: this.#world.time.now, value: Math.max(value, this.#history.at(-1)?.value ?? 0) })
  }

  /** The least value that a read may return which begins now. */
  #oldest(maxAgeMs: number): number {
    const freshMs = this.#world.time.now - maxAgeMs - excessMs(this.#world, maxAgeMs)
    return this.#history.findLast(({ atMs }) => atMs < freshMs)?.value ?? 0
  }

  /** Reads without waiting, so that a replica that is cut off or paused gets as many reads as the others. */
  #readEverywhere(maxAgeMs: number, settled: number): void {
    const world = this.#world
    const oldest = Math.max(this.#oldest(maxAgeMs), settled)
    const members = world.replicas.flatMap(({ run }): Reader[] => {
      if (run === null) return []
      const { boot, process, runner } = run
      return [{ name: `replica ${boot.id}`, kind: 'member', process, read: (...all) => runner.requests.route(...all) }]
    })
    for (const reader of [...members, ...this.#followers()]) {
      let isAtOnce = true
      const respond: Parameters<Reader['read']>[2] = (response) => {
        if (response.outcome !== 'done') return
        const results = new ResultReader(response.results)
        if (!results.next() || results.status !== Status.applied) return
        world.counters.add(`reads with a bound at a ${reader.kind}: ${isAtOnce ? 'local' : 'later'}`)
        judge({ name: reader.name, world }, Number(GET.parse(results.result)), oldest, maxAgeMs)
      }
      reader.process.run(() => {
        reader.read(encodeGroup([GET.command]), maxAgeMs, respond, '', { ...ANY_REQUESTER, login: ANONYMOUS })
        isAtOnce = false
      })
    }
  }
}

/**
 * The check permits this much more than the bound in two kinds of run, for which nothing is promised: a clock is more
 * than 10 % slow, or a wall clock is set back, which can hide a suspension. In all others, it is 0.
 */
export function excessMs(world: World, maxAgeMs: number): number {
  const { clockRates, faults } = world.options
  const slew = Math.max(0, ...faults.map((fault) => (fault.kind === 'slew' ? Math.abs(fault.rate) : 0)))
  const hides = faults.some(({ kind }) => kind === 'wrongClock')
  const hiddenMs = faults.reduce((sum, fault) => sum + (hides && fault.kind === 'sleep' ? fault.forMs : 0), 0)
  return maxAgeMs * Math.max(SLOWEST_RATE / (Math.min(...clockRates) - slew) - 1, 0) + hiddenMs
}

function judge({ name, world }: Pick<Host, 'name' | 'world'>, value: number, oldest: number, maxAgeMs: number): void {
  if (value >= oldest) return
  world.fail(new Violation('Bounded reads', `${name} reads ${value} with a bound of ${maxAgeMs} ms, and not ${oldest}`))
}

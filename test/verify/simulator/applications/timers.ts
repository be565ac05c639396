import { CommandError } from '../../../../src/core/base/errors.ts'
import { Violation } from '../checks/violation.ts'
import type { World } from '../cluster/world.ts'
import { TIMER_COUNTS } from '../workloads/timer-commands.ts'
import { Counter } from './counter.ts'
import type { LibraryClient } from './library-client.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'

const MAX_DELAY_MS = 1500

/** Once the faults are over and the last timer is due, all have fired within this time. */
const LATE_MS = 20_000
const POLL_MS = 500

/** Clients set and cancel timers in transactions. Each of the others fires once, and not before its time. */
export class Timers implements Scenario {
  readonly #world: World
  /** For each tag, the number of timers that were set. */
  readonly #counters = ['a', 'b', 'c', 'd'].map((name) => new Counter(`{${APP}timers-${name}}`))

  constructor(world: World) {
    this.#world = world
  }

  async json({ db, host }: LibraryClient): Promise<void> {
    const { random, world } = host
    const counter = random.pick(this.#counters)
    const [{ key: tag, seen }, id, isDoomed] = [counter, host.unique(), random.chance(0.1)]
    const set = await host.attempt('setTimer', db.call('setTimer', tag, id, random.below(MAX_DELAY_MS), isDoomed))
    if (set === null) return
    if (set instanceof CommandError) return counter.failed(set.outcome === 'unknown')
    counter.incremented(set, seen)
    if (!isDoomed && random.chance(0.2)) await host.attempt('cancelTimer', db.call('cancelTimer', tag, id))
    const lost = await host.attempt('lostTimers', db.call('lostTimers', tag))
    if (typeof lost !== 'number') return
    if (lost !== 0) throw new Violation('Atomicity', `the counts of the timers of ${tag} are off by ${lost}`)
    world.counters.add('views of timers')
  }

  async checkJson(inspector: Inspector): Promise<void> {
    const { counters, options } = this.#world
    await inspector.sleep(MAX_DELAY_MS)
    for (const counter of this.#counters) {
      const tag = counter.key
      for (let waitedMs = 0; ; waitedMs += POLL_MS, await inspector.sleep(POLL_MS)) {
        const counts = await inspector.numbers(...TIMER_COUNTS.map((name) => `${tag}${name}`))
        const [set = 0, fired = 0, cancelled = 0, doomed = 0, early = 0, repeated = 0] = counts
        const open = set - fired - cancelled - doomed
        const text = `the timers of ${tag} have these counts of ${TIMER_COUNTS.join(', ')}: ${counts.join(', ')}`
        if (open < 0 || early + repeated > 0) throw new Violation('Exactly once', text)
        // With small limits, a timer may fail, or wait for room.
        if (open === 0 || options.limits !== undefined) {
          counter.check(set)
          counters.addAll(
            Object.entries({ 'timers fired': fired, 'timers cancelled': cancelled, 'timers failed': doomed }),
          )
          break
        }
        if (waitedMs >= LATE_MS) throw new Violation('Liveness', text)
      }
    }
  }
}

import { Status } from '../../../../src/consensus/execution/results.ts'
import { NO_EFFECT, OmittedResult, type Session } from '../../../../src/consensus/execution/session.ts'
import type { SessionRegistry } from '../../../../src/consensus/execution/sessions.ts'
import type { SweepResult } from '../../../../src/consensus/execution/sweep.ts'
import type { Counters } from '../counters.ts'
import type { AgeWatch } from './age-watch.ts'
import { Violation } from './violation.ts'

/** The counter for each effect of a sweep. */
const SWEPT = {
  resultsDropped: 'sessions whose results a sweep dropped',
  cut: 'sessions cut by a sweep',
  expired: 'sessions expired by a sweep',
} as const

/**
 * Checks the session registries of all runs: a sweep has the same effect everywhere, and no request of a session is
 * applied twice in one run.
 */
export class SweepWatch {
  readonly #counters: Counters
  readonly #ages: AgeWatch
  /** What the sweep of each generation did where it was first executed. */
  readonly #swept: SweepResult[] = []
  /** Sessions that ever lost something, by what they lost. */
  readonly #lost = { resultsDropped: new Set<string>(), cut: new Set<string>(), expired: new Set<string>() }

  constructor(counters: Counters, ages: AgeWatch) {
    this.#ages = ages
    this.#counters = counters
  }

  /** Whether a sweep did this to the session. */
  has(kind: keyof SweepResult, session: string): boolean {
    return this.#lost[kind].has(session)
  }

  /**
   * Watches the registry of a new run. `isTrusted` is false while a copy runs beside it: then its decisions do not
   * count.
   */
  watch(registry: SessionRegistry, isTrusted: () => boolean): void {
    const sweep = registry.sweep.bind(registry)
    registry.sweep = (generation, shareBytes) => {
      const swept = sweep(generation, shareBytes)
      if (swept !== null) this.#onSwept(generation, swept)
      return swept
    }
    const tick = registry.tick.bind(registry)
    registry.tick = (number, ...claim) => {
      const aged = tick(number, ...claim)
      if (aged === null) return aged
      this.#ages.ended(number, aged)
      for (const session of aged.sessions) this.#lost.expired.add(session)
      return aged
    }
    this.#watchRequests(registry, isTrusted)
  }

  #onSwept(generation: number, swept: SweepResult): void {
    const first = this.#swept[generation]
    if (first === undefined) {
      this.#swept[generation] = swept
      for (const kind of ['resultsDropped', 'cut', 'expired'] as const) {
        this.#counters.add(SWEPT[kind], swept[kind].length)
        for (const session of swept[kind]) this.#lost[kind].add(session)
      }
    } else if (JSON.stringify(first) !== JSON.stringify(swept)) {
      const what = `${JSON.stringify(first)} at one replica, ${JSON.stringify(swept)} at another`
      throw new Violation('Sweeps', `sweep ${generation} did ${what}`)
    }
  }

  #watchRequests(registry: SessionRegistry, isTrusted: () => boolean): void {
    const open = registry.open.bind(registry)
    const applied = new Set<string>()
    const watched = new WeakSet<Session>()
    registry.open = (id) => {
      const session = open(id)
      if (session === null || watched.has(session)) return session
      watched.add(session)
      const judge = session.classify.bind(session)
      session.classify = (number, acknowledged) => {
        const status = judge(number, acknowledged)
        if (status === Status.applied && isTrusted()) this.#ages.used(`${id}#${number}`)
        // A replica that had no memory for the result may respond with `gone` without a sweep.
        if (status === Status.gone && session.kept instanceof OmittedResult) this.#lost.resultsDropped.add(id)
        return status
      }
      const enter = session.enter.bind(session)
      session.enter = (number, result) => {
        if (result !== NO_EFFECT && isTrusted()) this.#onApplied(`${id}#${number}`, applied)
        enter(number, result)
      }
      return session
    }
  }

  #onApplied(request: string, applied: Set<string>): void {
    if (applied.has(request)) throw new Violation('Exactly once', `${request} is applied twice`)
    applied.add(request)
  }
}

import type { EngineMaker } from '../../support/clusters/engine-makers.ts'
import { Violation } from './checks/violation.ts'
import { Counters } from './counters.ts'
import { drawOptions, type Options } from './options.ts'
import { Simulation, type SimulationOutcome } from './simulation.ts'

/** Runs the options with each engine, which must give the same trace. */
export async function runWith(options: Options, engines: readonly EngineMaker[]): Promise<SimulationOutcome> {
  let first: SimulationOutcome | null = null
  for (const engine of engines) {
    const outcome = await new Simulation(options, engine).run()
    if (first !== null && outcome.traceHash !== first.traceHash) {
      const what = `trace ${first.traceHash} with one engine, ${outcome.traceHash} with the other`
      return { ...outcome, failure: outcome.failure ?? new Violation('Engines', what) }
    }
    first = outcome
    if (first.failure !== null) break
  }
  return first as SimulationOutcome
}

/** Sums up many simulations. */
export class Series {
  readonly counters = new Counters()
  readonly failures: SimulationOutcome[] = []
  runs = 0
  events = 0
  virtualMs = 0
  readonly #engines: readonly EngineMaker[]
  readonly #durationMs: number | undefined
  readonly #altered: (options: Options) => Options

  /**
   * @param durationMs the length of each safety phase; drawn from the seed if absent
   * @param altered transforms the options that the seed draws
   */
  constructor(engines: readonly EngineMaker[], durationMs?: number, altered = (options: Options): Options => options) {
    this.#engines = engines
    this.#durationMs = durationMs
    this.#altered = altered
  }

  async run(seed: number): Promise<SimulationOutcome> {
    const outcome = await runWith(this.#altered(drawOptions(seed, this.#durationMs)), this.#engines)
    this.runs++
    this.events += outcome.events
    this.virtualMs += outcome.virtualMs
    this.counters.addAll(outcome.counters.entries())
    if (outcome.failure !== null) this.failures.push(outcome)
    return outcome
  }
}

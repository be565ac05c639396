/** Gives the obligations of a model to a solver. */
import type { Obligation } from './obligations.ts'
import type { Solver } from './solver.ts'

export interface Result {
  obligation: Obligation
  /** Null if the solver said `unsat` with every seed. Otherwise, what it said instead, and with which seed. */
  failure: string | null
  /** The longest time that one seed took. */
  slowestMs: number
}

/** Yields a result for each obligation. A proof that needs a lucky seed fails, as it would break at the next change. */
export async function* prove(obligations: Obligation[], solver: Solver, seeds: number): AsyncGenerator<Result> {
  if (!(seeds >= 1)) throw new RangeError(`a proof needs at least one seed, got ${seeds}`)
  for (const obligation of obligations) {
    const { text } = obligation.problem()
    const result: Result = { obligation, failure: null, slowestMs: 0 }
    for (let seed = 0; seed < seeds && result.failure === null; seed++) {
      const startedAt = performance.now()
      const { verdict } = await solver.check(text, seed)
      result.slowestMs = Math.max(result.slowestMs, performance.now() - startedAt)
      if (verdict !== 'unsat') result.failure = `${verdict}, with seed ${seed}`
    }
    yield result
  }
}

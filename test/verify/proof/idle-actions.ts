import { countingProblem } from '../../../proof/counting.ts'
import type { Fact, Model } from '../../../proof/language.ts'
import { obligationsOf } from '../../../proof/obligations.ts'
import type { Sizes } from '../../../proof/smt.ts'
import type { Solver } from '../../../proof/solver.ts'

/**
 * Returns the actions for which the solver finds no state in which they can fire, given the axioms, the bounds and the
 * facts about quorums. Assumptions that contradict each other prove everything, and show in this way. That each action
 * also fires in a reachable state is shown by the conformance tests.
 */
export async function idleActions(model: Model, solver: Solver, sizes: Sizes): Promise<string[]> {
  const assumed = [...model.facts].filter(([, { kind }]) => ['axiom', 'bound', 'quorums'].includes(kind))
  const by = assumed.filter(([, { kind }]) => kind === 'quorums').map(([name]) => ({ name, isNext: false }))
  const never: Fact = { kind: 'step', name: 'never', body: { kind: 'literal', value: false }, by }
  const bounds = `${countingProblem(model, never.body).text} (assert (= n ${sizes.node}))`
  if ((await solver.check(bounds)).verdict !== 'sat') return [...model.actions.keys()]
  const obligations = obligationsOf({ ...model, facts: new Map([...assumed, [never.name, never]]) })
  const idle: string[] = []
  for (const action of model.actions.keys()) {
    const { problem } = obligations.find(({ name }) => name === `never after ${action}`)!
    if ((await solver.check(problem(sizes).text)).verdict !== 'sat') idle.push(action)
  }
  return idle
}

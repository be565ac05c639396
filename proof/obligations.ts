/**
 * Lists what must be proved. If no problem has a solution, then by induction over the steps of a run each invariant,
 * lemma and theorem holds in each reachable state, and each `step` fact holds for each step from such a state.
 */
import { countingProblem } from './counting.ts'
import { type Action, type Fact, type Model, ModelError, type Use } from './language.ts'
import { ANY_STATE, type Problem, ProblemBuilder, type Sizes, type State, symbolsRead } from './smt.ts'

export interface Obligation {
  /** `FACT`, `FACT initially` or `FACT after ACTION`. */
  name: string
  /** The obligation holds if its problem without `sizes` is unsatisfiable. */
  problem(sizes?: Sizes): Problem
}

/** @throws {ModelError} if the facts use each other in a way that the induction does not justify */
export function obligationsOf(model: Model): Obligation[] {
  const facts = [...model.facts.values()]
  for (const fact of facts) checkUses(model, fact)
  checkNoCycle(model)
  return facts.flatMap((fact) => obligationsFor(model, fact))
}

function obligationsFor(model: Model, fact: Fact): Obligation[] {
  const { kind, name, body, by } = fact
  const unfolded = by.map((use) => use.name)
  const obligation = (title: string, finish: (builder: ProblemBuilder) => Problem): Obligation => ({
    name: title,
    problem: (sizes) => finish(new ProblemBuilder(model, unfolded, sizes)),
  })
  function assumeUses(builder: ProblemBuilder, next?: State): ProblemBuilder {
    for (const use of by) {
      const used = model.facts.get(use.name)
      if (used !== undefined) builder.assume(used.body, use.isNext ? next! : ANY_STATE, next)
    }
    return builder
  }
  const after = (action: Action) =>
    obligation(`${name} after ${action.name}`, (builder) => {
      const next = builder.take(action)
      if (kind === 'step') return assumeUses(builder, next).refute(body, ANY_STATE, next)
      builder.assume(body, ANY_STATE)
      return assumeUses(builder, next).refute(body, next)
    })
  const actions = [...model.actions.values()]
  switch (kind) {
    case 'axiom':
    case 'bound':
      return []
    case 'quorums':
      return [{ name, problem: () => countingProblem(model, body) }]
    case 'lemma':
    case 'theorem':
      return [obligation(name, (builder) => assumeUses(builder).refute(body, ANY_STATE))]
    case 'step':
      return actions.map(after)
    case 'invariant': {
      // The initial state gets no help from other facts. An action keeps an invariant of which it assigns nothing.
      const initially = obligation(`${name} initially`, (builder) => builder.refute(body, builder.start()))
      const read = symbolsRead(model, body)
      const mayBreak = (action: Action) => assignedBy(model, action.body).some((symbol) => read.includes(symbol))
      return [initially, ...actions.filter(mayBreak).map(after)]
    }
  }
}

function assignedBy(model: Model, body: Action['body']): string[] {
  return body.flatMap((statement) => {
    if (statement.kind === 'require') return []
    if (statement.kind === 'assign') return [statement.target.name]
    return assignedBy(model, statement.kind === 'when' ? statement.body : model.macros.get(statement.macro)!.body)
  })
}

function show({ name, isNext }: Use): string {
  return isNext ? `${name}'` : name
}

function checkUses(model: Model, fact: Fact): void {
  const hasNextState = fact.kind === 'invariant' || fact.kind === 'step'
  for (const use of fact.by) {
    const kind = (model.facts.get(use.name) ?? model.definitions.get(use.name))?.kind ?? 'unknown'
    const isAboutOneState = ['axiom', 'quorums', 'invariant', 'lemma', 'theorem'].includes(kind)
    const isAllowed = use.isNext
      ? isAboutOneState && hasNextState
      : isAboutOneState || kind === 'opaque' || (kind === 'step' && hasNextState)
    if (!isAllowed) throw new ModelError(`${fact.name} cannot use ${show(use)}`)
  }
}

/** Any invariant may be assumed before a step. All else that a fact uses must be proved without that fact. */
function checkNoCycle(model: Model): void {
  const proved = new Set<string>()
  function visit(use: Use, path: string[]): void {
    const fact = model.facts.get(use.name)
    const claim = show(use)
    if (path.includes(claim)) throw new ModelError(`circular proof: ${[...path, claim].join(' -> ')}`)
    if (fact === undefined || proved.has(claim) || (fact.kind === 'invariant' && !use.isNext)) return
    // A lemma holds in the next state if all that it uses holds there.
    const isShifted = use.isNext && fact.kind !== 'invariant'
    for (const used of fact.by) visit(isShifted ? { ...used, isNext: true } : used, [...path, claim])
    proved.add(claim)
  }
  for (const { kind, name } of model.facts.values()) visit({ name, isNext: kind === 'invariant' }, [])
}

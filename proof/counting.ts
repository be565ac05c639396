/**
 * Translates a `quorums` fact into arithmetic. The fact's sets divide the replicas into the regions of a Venn diagram,
 * whose sizes are unknown integers. A replica that the fact names is a set of one. Without equality, no formula can
 * tell two replicas of one region apart, so a quantifier over replicas ranges over the regions that are not empty.
 */
import { COUNTING_NAMES, type Expression, type Model, ModelError, type Variable } from './language.ts'
import { call, operation, type Problem, type SmtFunction, smtSort } from './smt.ts'

/** A formula or number in SMT-LIB; one of the fact's sets or replicas; or any replica of a region. */
type Meaning = string | { circle: number } | { region: number }
type Scope = ReadonlyMap<string, Meaning>

/** The problem that has no solution if the formula holds for all `n`, `f`, `e` and `e2` within the model's bounds. */
export function countingProblem(model: Model, formula: Expression): Problem {
  const [variables, body] = formula.kind === 'forall' ? [formula.variables, formula.body] : [[], formula]
  const circles = variables.filter(({ sort }) => sort === 'node' || sort === 'set')
  const flags = variables.filter(({ sort }) => sort === 'bool')
  if (circles.length + flags.length < variables.length) throw cannotCount('anything but replicas, sets and flags')
  const diagram = new Diagram(model, circles.length)
  const scope = new Map<string, Meaning>([
    ...circles.map(({ name }, circle) => [name, { circle }] as const),
    ...flags.map(({ name }) => [name, `${name}.flag`] as const),
  ])
  const constant = (symbol: string, label: string, sort: string): SmtFunction => ({ symbol, label, params: [], sort })
  const numbers = [
    ...COUNTING_NAMES.filter((name) => name !== 'size').map((name) => constant(name, name, 'int')),
    ...diagram.regions.map((region) => constant(sizeOf(region), labelOf(region, circles), 'int')),
  ]
  const functions = [...numbers, ...flags.map(({ name }) => constant(`${name}.flag`, name, 'bool'))]
  const bounds = [...model.facts.values()].filter(({ kind }) => kind === 'bound')
  const assertions = [
    ...numbers.map(({ symbol }) => `(>= ${symbol} 0)`),
    `(= n ${sum(diagram.regions)})`,
    ...circles.flatMap(({ sort }, circle) => (sort === 'node' ? [`(= 1 ${sum(diagram.within(circle))})`] : [])),
    ...bounds.map((bound) => diagram.term(bound.body, new Map())),
    `(not ${diagram.term(body, scope)})`,
  ]
  const declarations = functions.map(({ symbol, sort }) => `(declare-const ${symbol} ${smtSort(sort)})`)
  return { text: [...declarations, ...assertions.map((term) => `(assert ${term})`)].join('\n'), functions }
}

/** A region is a bit mask of the circles that contain it. */
function isInside(region: number, circle: number): boolean {
  return ((region >> circle) & 1) === 1
}

function sizeOf(region: number): string {
  return `region.${region}`
}

function sum(regions: number[]): string {
  return call('+', ['0', ...regions.map(sizeOf)])
}

function labelOf(region: number, circles: Variable[]): string {
  return `size(${circles.map(({ name }, circle) => (isInside(region, circle) ? name : `!${name}`)).join(' & ')})`
}

function cannotCount(what: string): ModelError {
  return new ModelError(`a fact about quorums cannot use ${what}`)
}

class Diagram {
  readonly regions: number[]
  readonly #model: Model

  constructor(model: Model, circles: number) {
    this.#model = model
    this.regions = Array.from({ length: 2 ** circles }, (_, region) => region)
  }

  within(circle: number): number[] {
    return this.regions.filter((region) => isInside(region, circle))
  }

  term(expression: Expression, scope: Scope): string {
    const meaning = this.#meaning(expression, scope)
    if (typeof meaning !== 'string') throw cannotCount('a replica or a set, except with `in` and `size`')
    return meaning
  }

  #meaning(expression: Expression, scope: Scope): Meaning {
    if (expression.kind === 'literal') return String(expression.value)
    if ('variables' in expression)
      return this.#quantified(expression.kind, expression.variables, expression.body, scope)
    if (expression.kind === 'operation' && expression.operator !== 'in') {
      const operands = expression.args.map((arg) => this.term(arg, scope))
      return operation(expression.operator, operands)
    }
    const args = expression.args.map((arg) => this.#meaning(arg, scope))
    if (expression.kind === 'operation') return this.#membership(args[0]!, circleOf(args[1]!))
    return scope.get(expression.name) ?? this.#application(expression.name, args)
  }

  #application(name: string, args: Meaning[]): Meaning {
    if (name === 'size') return sum(this.within(circleOf(args[0]!)))
    if (COUNTING_NAMES.includes(name)) return name
    const definition = this.#model.definitions.get(name)
    if (definition === undefined) throw cannotCount(name)
    return this.#meaning(definition.body, new Map(definition.params.map((param, at) => [param.name, args[at]!])))
  }

  #membership(replica: Meaning, set: number): string {
    if (typeof replica === 'object' && 'region' in replica) return String(isInside(replica.region, set))
    return `(> ${sum(this.within(circleOf(replica)).filter((region) => isInside(region, set)))} 0)`
  }

  #quantified(kind: 'forall' | 'exists', [first, ...rest]: Variable[], body: Expression, scope: Scope): string {
    if (first === undefined) return this.term(body, scope)
    if (first.sort !== 'node') throw cannotCount('an inner quantifier over anything but replicas')
    const cases = this.regions.map((region) => {
      const holds = this.#quantified(kind, rest, body, new Map(scope).set(first.name, { region }))
      return call(kind === 'forall' ? '=>' : 'and', [`(> ${sizeOf(region)} 0)`, holds])
    })
    return kind === 'forall' ? call('and', ['true', ...cases]) : call('or', ['false', ...cases])
  }
}

function circleOf(meaning: Meaning): number {
  if (typeof meaning === 'object' && 'circle' in meaning) return meaning.circle
  throw cannotCount('a computed replica or set')
}

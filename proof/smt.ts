/** Translates the formulas and actions of a checked model into one SMT-LIB problem. */
import {
  type Action,
  type Assignment,
  type Definition,
  type Expression,
  type Model,
  type Name,
  type Operator,
  partsOf,
  type Statement,
  sortsOf,
  type Variable,
} from './language.ts'

/** A function of a problem. `label` is what a counterexample calls it; the sorts are those of the model. */
export interface SmtFunction {
  symbol: string
  label: string
  params: string[]
  sort: string
}

/** Declarations and assertions, without `check-sat`. */
export interface Problem {
  text: string
  functions: SmtFunction[]
}

/** The number of members of each sort other than `bool` and `int`. */
export type Sizes = Record<string, number>

/** Maps each variable of the model that has been assigned to the function with its latest value. */
export type State = ReadonlyMap<string, string>

/** The state in which a problem begins. Nothing is known about it but what is assumed. */
export const ANY_STATE: State = new Map()

interface Scope {
  /** The term that each variable stands for. */
  terms: ReadonlyMap<string, string>
  now: State
  /** What primed names read. */
  next: State | undefined
  /** The number of enclosing quantifiers. It is a part of a bound variable's name, so no definition captures one. */
  depth: number
}

const OPERATORS: Partial<Record<Operator, string>> = {
  '<->': '=',
  '->': '=>',
  '|': 'or',
  '&': 'and',
  '!': 'not',
  '!=': 'distinct',
  if: 'ite',
  in: 'member',
}

export function call(symbol: string, args: string[]): string {
  return args.length === 0 ? symbol : `(${symbol} ${args.join(' ')})`
}

export function operation(operator: Operator, args: string[]): string {
  return call(OPERATORS[operator] ?? operator, args)
}

export function smtSort(sort: string): string {
  return sort === 'int' ? 'Int' : sort === 'bool' ? 'Bool' : `${sort}_`
}

export function membersOf(sort: string, sizes: Sizes): string[] {
  return Array.from({ length: sizes[sort]! }, (_, at) => `${sort}.${at}`)
}

/** The symbols that an expression reads, through all definitions. */
export function symbolsRead(model: Model, expression: Expression): string[] {
  const names = partsOf(expression).flatMap((part) => (part.kind === 'name' ? [part.name] : []))
  const symbols = [...new Set(names)].flatMap((name) => {
    const definition = model.definitions.get(name)
    return definition === undefined ? [name] : symbolsRead(model, definition.body)
  })
  return [...new Set(symbols)].filter((name) => model.symbols.has(name))
}

function binders(variables: Variable[], names: string[]): string {
  return `(${variables.map(({ sort }, at) => `(${names[at]} ${smtSort(sort)})`).join(' ')})`
}

function bind(scope: Scope, variables: Variable[], terms: string[]): Scope {
  return { ...scope, terms: new Map([...scope.terms, ...variables.map(({ name }, at) => [name, terms[at]!] as const)]) }
}

function scopeOf(now: State, next?: State): Scope {
  return { terms: new Map(), now, next, depth: 0 }
}

/** The names of the parameters of a function that the problem defines. */
function placesOf(params: Variable[]): string[] {
  return params.map((_, at) => `place$${at}`)
}

/**
 * Builds a problem that assumes the axioms. A name of the model has only letters and digits, and each kind of generated
 * name adds other punctuation, so none collide.
 */
export class ProblemBuilder {
  readonly #model: Model
  readonly #unfolded: string[]
  readonly #lines: string[] = []
  readonly #functions = new Map<string, SmtFunction>()

  /**
   * @param unfolded the opaque definitions whose meaning the solver gets
   * @param sizes makes the sorts finite. That is for finding examples: it proves nothing.
   */
  constructor(model: Model, unfolded: string[], sizes?: Sizes) {
    this.#model = model
    this.#unfolded = unfolded
    for (const sort of model.sorts) {
      const members = sizes && membersOf(sort, sizes).map((member) => `(${member})`)
      const name = smtSort(sort)
      this.#lines.push(
        members ? `(declare-datatypes ((${name} 0)) ((${members.join(' ')})))` : `(declare-sort ${name} 0)`,
      )
    }
    for (const { kind, body } of model.facts.values()) if (kind === 'axiom') this.assume(body, ANY_STATE)
  }

  assume(formula: Expression, now: State, next?: State): void {
    this.#assert(this.#term(formula, scopeOf(now, next)))
  }

  /** Ends the problem with the negation of a formula. Its outermost variables become constants, for an example. */
  refute(formula: Expression, now: State, next?: State): Problem {
    const [variables, body] = formula.kind === 'forall' ? [formula.variables, formula.body] : [[], formula]
    const witnesses = variables.map(({ name, sort }) => this.#declare(`${name}.witness`, name, [], sort))
    this.#assert(`(not ${this.#term(body, bind(scopeOf(now, next), variables, witnesses))})`)
    return { text: this.#lines.join('\n'), functions: [...this.#functions.values()] }
  }

  /** The initial state: each relation is empty and each number is 0. The other variables are arbitrary. */
  start(): State {
    const state = new Map<string, string>()
    for (const { kind, name, params, sort } of this.#model.symbols.values()) {
      if (kind === 'const' || (sort !== 'bool' && sort !== 'int')) continue
      state.set(name, this.#define(name, placesOf(params), sort === 'int' ? '0' : 'false'))
    }
    return state
  }

  /** Assumes that an action is taken in {@link ANY_STATE}, with any arguments. Returns the state after it. */
  take({ params, body }: Action): State {
    const args = params.map(({ name, sort }) => this.#declare(`${name}.argument`, name, [], sort))
    const next = this.#run(body, bind(scopeOf(ANY_STATE), params, args), 'true')
    for (const [name, symbol] of next) {
      const { params, sort } = this.#model.symbols.get(name)!
      this.#functions.set(symbol, { symbol, label: `${name}'`, params: sortsOf(params), sort })
    }
    return next
  }

  /** Runs statements that have an effect only if `guard` holds. Each sees what the earlier ones have assigned. */
  #run(body: Statement[], first: Scope, guard: string): State {
    let now = first.now
    for (const statement of body) {
      const scope = { ...first, now }
      if (statement.kind === 'require') {
        this.#assert(`(=> ${guard} ${this.#term(statement.condition, scope)})`)
      } else if (statement.kind === 'when') {
        now = this.#run(statement.body, scope, `(and ${guard} ${this.#term(statement.condition, scope)})`)
      } else if (statement.kind === 'do') {
        const macro = this.#model.macros.get(statement.macro)!
        now = this.#run(macro.body, bind(scopeOf(now), macro.params, this.#terms(statement.args, scope)), guard)
      } else {
        now = new Map(now).set(statement.target.name, this.#assign(statement, scope, guard))
      }
    }
    return now
  }

  /** Defines a function that has the new value where the target matches, and the old value elsewhere. */
  #assign({ target, variables, value }: Assignment, outer: Scope, guard: string): string {
    const places = placesOf(this.#model.symbols.get(target.name)!.params)
    const placeOf = ({ name }: Variable) => places[target.args.findIndex((arg) => 'name' in arg && arg.name === name)]!
    const scope = bind(outer, variables, variables.map(placeOf))
    const matches = this.#terms(target.args, scope).map((arg, at) => `(= ${places[at]} ${arg})`)
    const old = call(this.#symbolIn(scope.now, target.name), places)
    const updated = `(ite ${call('and', ['true', guard, ...matches])} ${this.#term(value, scope)} ${old})`
    return this.#define(target.name, places, updated)
  }

  #terms(expressions: Expression[], scope: Scope): string[] {
    return expressions.map((expression) => this.#term(expression, scope))
  }

  #term(expression: Expression, scope: Scope): string {
    switch (expression.kind) {
      case 'literal':
        return String(expression.value)
      case 'name':
        return scope.terms.get(expression.name) ?? this.#application(expression, scope)
      case 'operation':
        if (expression.operator === 'in') this.#declare('member', 'in', ['node', 'set'], 'bool')
        return operation(expression.operator, this.#terms(expression.args, scope))
      default: {
        const { kind, variables, body } = expression
        const names = variables.map(({ name }) => `${name}!${scope.depth}`)
        const inner = { ...bind(scope, variables, names), depth: scope.depth + 1 }
        return `(${kind} ${binders(variables, names)} ${this.#term(body, inner)})`
      }
    }
  }

  /** A prime applies to the name, and not to its arguments. */
  #application({ name, isNext, args }: Name, scope: Scope): string {
    const state = isNext ? scope.next! : scope.now
    const terms = this.#terms(args, scope)
    const definition = this.#model.definitions.get(name)
    if (definition === undefined) return call(this.#symbolIn(state, name), terms)
    if (definition.kind !== 'def') return call(this.#predicateIn(state, definition), terms)
    return this.#term(definition.body, bind({ ...scopeOf(state), depth: scope.depth }, definition.params, terms))
  }

  #symbolIn(state: State, name: string): string {
    const { params, sort } = this.#model.symbols.get(name)!
    return state.get(name) ?? this.#declare(`${name}_`, name, sortsOf(params), sort)
  }

  /**
   * A `count` is known only through the facts about quorums. An opaque definition is one predicate for each version of
   * the variables that it reads.
   */
  #predicateIn(state: State, { kind, name, params, body }: Definition): string {
    const versions = symbolsRead(this.#model, body).flatMap((read) => state.get(read) ?? [])
    const symbol = [`${name}_`, ...versions].join('/')
    if (this.#functions.has(symbol)) return symbol
    this.#declare(symbol, versions.length === 0 ? name : `${name}'`, sortsOf(params), 'bool')
    if (kind !== 'opaque' || !this.#unfolded.includes(name)) return symbol
    const places = placesOf(params)
    const head = call(symbol, places)
    const meaning = `(= ${head} ${this.#term(body, bind(scopeOf(state), params, places))})`
    this.#assert(
      params.length === 0 ? meaning : `(forall ${binders(params, places)} (! ${meaning} :pattern (${head})))`,
    )
    return symbol
  }

  #declare(symbol: string, label: string, params: string[], sort: string): string {
    if (this.#functions.has(symbol)) return symbol
    this.#functions.set(symbol, { symbol, label, params, sort })
    this.#lines.push(`(declare-fun ${symbol} (${params.map(smtSort).join(' ')}) ${smtSort(sort)})`)
    return symbol
  }

  /** Defines a new version of a variable, and returns its name. */
  #define(name: string, places: string[], value: string): string {
    const { params, sort } = this.#model.symbols.get(name)!
    const symbol = `${name}_${this.#lines.length}`
    this.#lines.push(`(define-fun ${symbol} ${binders(params, places)} ${smtSort(sort)} ${value})`)
    return symbol
  }

  #assert(term: string): void {
    this.#lines.push(`(assert ${term})`)
  }
}

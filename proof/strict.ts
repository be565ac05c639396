/**
 * Refuses the texts that have no meaning, or that the translation into SMT-LIB would get wrong. Solvers are no help
 * here: Z3 silently converts a formula to a number. test/verify/proof/false-models.ts has an example for each rule.
 */
import {
  type Action,
  type Assignment,
  COUNTING_NAMES,
  type Declaration,
  type Definition,
  type Expression,
  type Fact,
  isCapital,
  type Model,
  ModelError,
  modelOf,
  type Name,
  type Operator,
  type Statement,
  sortsOf,
  type Variable,
} from './language.ts'

/** All that a proof may declare: abbreviations, and facts that are checked. */
const IN_A_PROOF: Declaration['kind'][] = ['def', 'opaque', 'quorums', 'invariant', 'lemma', 'step']

/** The sorts of the operands, and then of the result. `=`, `!=` and `if` take any sort. */
const SIGNATURES = {
  '!': ['bool', 'bool'],
  '<-> -> | &': ['bool', 'bool', 'bool'],
  '< <= > >=': ['int', 'int', 'bool'],
  '+ - *': ['int', 'int', 'int'],
  in: ['node', 'set', 'bool'],
}

/** What an expression may name. */
interface Scope {
  variables: Variable[]
  /** The definitions and macros that are being expanded, outermost first. */
  path: string[]
  /** The states that it may read: none, the current one, or also the next one. */
  states: 0 | 1 | 2
  /** Whether it may name `n`, `f`, `e`, `e2` and `size`. */
  isCounting: boolean
}

/**
 * Joins the declarations of a model and of its proof.
 * @throws {ModelError} with the declaration that breaks a rule
 */
export function checkedModel(trusted: Declaration[], proof: Declaration[]): Model {
  for (const { kind, name } of proof) demand(IN_A_PROOF.includes(kind), `a proof cannot declare the ${kind} ${name}`)
  // The model is checked alone, so that no definition of the proof gives a meaning to a rule or a theorem.
  checkAll(trusted, modelOf(trusted))
  const model = modelOf([...trusted, ...proof])
  checkAll(proof, model)
  return model
}

function demand(isMet: boolean, problem: string): asserts isMet {
  if (!isMet) throw new ModelError(problem)
}

function checkAll(declarations: Declaration[], model: Model): void {
  const checker = new Checker(model)
  for (const declaration of declarations) {
    try {
      checker.check(declaration)
    } catch (error) {
      throw error instanceof ModelError ? new ModelError(`${declaration.name}: ${error.message}`) : error
    }
  }
}

/** Checks names, sorts and primes. It expands each use of a definition or macro, in the scope of that use. */
class Checker {
  readonly #model: Model

  constructor(model: Model) {
    this.#model = model
  }

  check(declaration: Declaration): void {
    const top: Scope = { variables: [], path: [], states: 1, isCounting: false }
    demand(!COUNTING_NAMES.includes(declaration.name), 'the name is reserved for counting')
    switch (declaration.kind) {
      case 'sort':
        return
      case 'const':
      case 'var':
      case 'ghost':
        return this.#checkSorts([...declaration.params, declaration])
      case 'def':
      case 'opaque':
      case 'count':
        return void this.#sortOfDefinition(declaration, top)
      case 'action':
      case 'macro':
        return this.#checkAction(declaration, top)
      default:
        return this.#checkFact(declaration, top)
    }
  }

  #checkFact({ kind, body, by }: Fact, top: Scope): void {
    const isTimeless = kind === 'axiom' || kind === 'bound' || kind === 'quorums'
    demand(!isTimeless || by.length === 0, 'it cannot use other facts')
    const states = isTimeless ? 0 : kind === 'step' ? 2 : 1
    this.#expect([body], ['bool'], { ...top, states, isCounting: kind === 'bound' })
  }

  #checkAction({ name, params, body }: Action, outer: Scope): void {
    // In a `require`, such a parameter would be taken for "all".
    for (const param of params) demand(!isCapital(param.name), `the parameter ${param.name} is a capital`)
    this.#checkStatements(body, this.#enter(name, params, outer))
  }

  #checkStatements(body: Statement[], scope: Scope): void {
    for (const statement of body) {
      if ('condition' in statement) this.#expect([statement.condition], ['bool'], scope)
      if (statement.kind === 'when') this.#checkStatements(statement.body, scope)
      if (statement.kind === 'assign') this.#checkAssignment(statement, scope)
      if (statement.kind !== 'do') continue
      const macro = this.#model.macros.get(statement.macro)
      demand(macro !== undefined, `unknown macro ${statement.macro}`)
      this.#expect(statement.args, sortsOf(macro.params), scope)
      this.#checkAction(macro, scope)
    }
  }

  #checkAssignment({ target, variables, value }: Assignment, outer: Scope): void {
    const kind = this.#model.symbols.get(target.name)?.kind
    demand(kind === 'var' || kind === 'ghost', `${target.name} cannot be assigned`)
    for (const { name } of variables) {
      const isArgument = target.args.some((arg) => arg.kind === 'name' && arg.name === name)
      demand(isArgument, `${name} must be an argument of ${target.name}`)
    }
    const scope = this.#bind(variables, outer)
    this.#expect([value], [this.#sortOf(target, scope)], scope)
  }

  #sortOf(expression: Expression, scope: Scope): string {
    switch (expression.kind) {
      case 'literal':
        return typeof expression.value === 'boolean' ? 'bool' : 'int'
      case 'name':
        return this.#sortOfName(expression, scope)
      case 'operation': {
        const sorts = this.#signatureOf(expression.operator, expression.args, scope)
        this.#expect(expression.args, sorts.slice(0, -1), scope)
        return sorts.at(-1)!
      }
      default:
        this.#expect([expression.body], ['bool'], this.#bind(expression.variables, scope))
        return 'bool'
    }
  }

  #signatureOf(operator: Operator, args: Expression[], scope: Scope): string[] {
    const fixed = Object.entries(SIGNATURES).find(([operators]) => operators.split(' ').includes(operator))
    if (fixed !== undefined) return fixed[1]
    const sort = this.#sortOf(args[1]!, scope)
    return operator === 'if' ? ['bool', sort, sort, sort] : [sort, sort, 'bool']
  }

  #sortOfName({ name, isNext, args }: Name, scope: Scope): string {
    const variable = scope.variables.findLast((bound) => bound.name === name)
    const symbol = this.#model.symbols.get(name)
    const definition = this.#model.definitions.get(name)
    const params = (symbol ?? definition)?.params
    demand(!isNext || (scope.states === 2 && variable === undefined), `${name} cannot be primed here`)
    if (variable !== undefined) {
      this.#expect(args, [], scope)
      return variable.sort
    }
    if (scope.isCounting && COUNTING_NAMES.includes(name)) {
      this.#expect(args, name === 'size' ? ['set'] : [], scope)
      return 'int'
    }
    demand(params !== undefined, `unknown name ${name}`)
    this.#expect(args, sortsOf(params), scope)
    if (symbol === undefined) return this.#sortOfDefinition(definition!, scope)
    demand(scope.states > 0 || symbol.kind === 'const', `it reads the variable ${name}`)
    return symbol.sort
  }

  #sortOfDefinition({ kind, name, params, body }: Definition, outer: Scope): string {
    const isCounting = kind === 'count'
    const states = isCounting || outer.states === 0 ? 0 : 1
    const sort = this.#sortOf(body, this.#enter(name, params, { ...outer, states, isCounting }))
    demand(kind === 'def' || sort === 'bool', `${name} must be a formula`)
    return sort
  }

  /** The scope of a body, which sees only its parameters. A recursive definition could be a contradiction. */
  #enter(name: string, params: Variable[], outer: Scope): Scope {
    demand(!outer.path.includes(name), `${name} is recursive`)
    return this.#bind(params, { ...outer, variables: [], path: [...outer.path, name] })
  }

  #bind(variables: Variable[], outer: Scope): Scope {
    this.#checkSorts(variables)
    const { symbols, definitions } = this.#model
    for (const [at, { name }] of variables.entries()) {
      const isRepeated = variables.findIndex((other) => other.name === name) !== at
      demand(!isRepeated && !symbols.has(name) && !definitions.has(name), `the variable ${name} hides another name`)
    }
    return { ...outer, variables: [...outer.variables, ...variables] }
  }

  #checkSorts(variables: Variable[]): void {
    for (const { sort } of variables)
      demand(['bool', 'int', ...this.#model.sorts].includes(sort), `unknown sort ${sort}`)
  }

  #expect(args: Expression[], sorts: string[], scope: Scope): void {
    const actual = args.map((arg) => this.#sortOf(arg, scope)).join(', ')
    demand(actual === sorts.join(', '), `expected (${sorts.join(', ')}), got (${actual})`)
  }
}

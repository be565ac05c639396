/**
 * Runs the actions of a model on concrete values, so that stories and recorded runs are judged by the text that is
 * proved. The model is compiled to JavaScript, because runs with hundreds of instances need the speed. The proof does
 * not depend on this file.
 */
import {
  type Assignment,
  COUNTING_NAMES,
  type Expression,
  type Model,
  type Operator,
  partsOf,
  type Quantified,
  type Statement,
  type Variable,
} from './language.ts'

/** Values are compared with `===`. A replica is a number, and a set of replicas is a bit mask. */
export type Value = boolean | number | string

/** The meaning of what a model leaves open. */
export interface World {
  /**
   * A function for each `const`, and for those of `n`, `f`, `e`, `e2` and `size` that the model uses. A function with
   * the name of a definition replaces that definition.
   */
  constants: Record<string, (...args: never[]) => Value>
  /** The values over which quantifiers and capitals range, for each sort that needs them. They may change. */
  domains: Record<string, readonly Value[]>
  /** The first value of the variables of a sort other than `bool` and `int`. Default: 0. */
  initial?: Record<string, Value>
}

/** A step that the model does not permit. */
export interface Refusal {
  action: string
  args: readonly Value[]
  /** The text of the `require` that failed. */
  rule: string
}

export function describeRefusal({ action, args, rule }: Refusal): string {
  return `the model refuses ${action}(${args.join('; ')}): ${rule}`
}

/** Maps the first argument of a variable to the table for the other arguments, and the last one to the value. */
type Table = Map<Value, Table | Value | undefined>
type Write = [keys: Value[], value: Value]
type Functions<Result> = Record<string, (...args: Value[]) => Result>

interface Program {
  /** The constants, variables and definitions. */
  names: Functions<Value>
  /** Each returns the text of the `require` that failed, or undefined. */
  actions: Functions<string | undefined>
  formulas: Functions<boolean>
}

type Linker = (
  world: World,
  domain: (sort: string) => readonly Value[],
  assign: (table: Table, writes: Write[]) => void,
) => Program

const linkers = new WeakMap<Model, Linker>()

/** One run of a model, from its initial state. */
export class Machine {
  readonly #model: Model
  readonly #program: Program
  /** What the current step has overwritten. */
  #overwritten: [table: Table, key: Value, value: Table | Value | undefined][] = []

  constructor(model: Model, world: World) {
    if (!linkers.has(model)) linkers.set(model, new Function('world', 'domain', 'assign', compile(model)) as Linker)
    const domain = (sort: string) =>
      world.domains[sort] ?? (sort === 'bool' ? [false, true] : missing(`domain ${sort}`))
    this.#model = model
    this.#program = linkers.get(model)!(world, domain, (table, writes) => this.#assign(table, writes))
  }

  /** The current value of a constant, a variable or a definition. */
  get<Result extends Value = boolean>(name: string, ...args: Value[]): Result {
    return this.reader<Result>(name)(...args)
  }

  /** The same as a function, which is faster in a loop. */
  reader<Result extends Value = boolean>(name: string): (...args: Value[]) => Result {
    return (this.#program.names[name] ?? missing(`name ${name}`)) as (...args: Value[]) => Result
  }

  /** Whether a fact other than a `step` holds now; or a definition without parameters, even one that was replaced. */
  holds(name: string): boolean {
    return (this.#program.formulas[name] ?? missing(`fact ${name}`))()
  }

  /**
   * Takes a step if the model permits it, and if `isWanted` holds after it. Otherwise the state stays as it was.
   * @returns null if the step was taken
   */
  attempt(action: string, args: readonly Value[], isWanted?: () => boolean): Refusal | null {
    const { params } = this.#model.actions.get(action) ?? missing(`action ${action}`)
    if (params.length !== args.length) throw new Error(`${action} takes ${params.length} arguments`)
    this.#overwritten = []
    let rule = this.#program.actions[action]!(...args)
    if (rule === undefined && isWanted?.() === false) rule = 'the step has another effect'
    if (rule === undefined) return null
    for (const [table, key, value] of this.#overwritten.reverse()) table.set(key, value)
    return { action, args, rule }
  }

  /**
   * Takes a step.
   * @throws {Error} with the action, its arguments and the `require` that failed, if the model refuses it
   */
  take(action: string, ...args: Value[]): void {
    const refusal = this.attempt(action, args)
    if (refusal !== null) throw new Error(describeRefusal(refusal))
  }

  #assign(root: Table, writes: Write[]): void {
    for (const [keys, value] of writes) {
      const last = keys.pop()!
      let table = root
      for (const key of keys) {
        if (!table.has(key)) table.set(key, new Map())
        table = table.get(key) as Table
      }
      this.#overwritten.push([table, last, table.get(last)])
      table.set(last, value)
    }
  }
}

function missing(what: string): never {
  throw new Error(`there is no ${what}`)
}

/** The body of a {@link Linker}. A name of the model gets the prefix `$`, and a variable the prefix `_`. */
function compile(model: Model): string {
  const symbols = [...model.symbols.values()]
  const definitions = [...model.definitions.values()]
  const facts = [...model.facts.values()].filter(({ kind }) => kind !== 'step')
  const constants = [...symbols.filter(({ kind }) => kind === 'const').map(({ name }) => name), ...COUNTING_NAMES]
  const formulas = [...facts, ...definitions.filter(({ params }) => params.length === 0)]
  const names = [...new Set([...constants, ...model.symbols.keys(), ...model.definitions.keys()])]
  const lines = constants.map((name) => `const $${name} = world.constants.${name}`)
  for (const { kind, name, params, sort } of symbols) {
    if (kind === 'const') continue
    const initial = sort === 'bool' ? false : sort === 'int' ? 0 : `world.initial?.${sort} ?? 0`
    const lookup = keysOf(params.map(local)).map((key) => `?.get(${key})`)
    lines.push(`const table_${name} = new Map(), initial_${name} = ${initial}`)
    lines.push(`const $${name} = (${params.map(local)}) => table_${name}${lookup.join('')} ?? initial_${name}`)
  }
  for (const { name, params, body } of definitions) {
    lines.push(`const $${name} = world.constants.${name} ?? ((${params.map(local)}) => ${expression(body, params)})`)
  }
  for (const { name, params, body } of [...model.macros.values(), ...model.actions.values()]) {
    lines.push(`const run_${name} = (${params.map(local)}) => { ${statements(body, params)} }`)
  }
  lines.push(`return {
    names: { ${names.map((name) => `${name}: $${name}`)} },
    actions: { ${[...model.actions.keys()].map((name) => `${name}: run_${name}`)} },
    formulas: { ${formulas.map(({ name, body }) => `${name}: () => ${expression(body, [])}`)} },
  }`)
  return lines.join(';\n')
}

function local({ name }: { name: string }): string {
  return `_${name}`
}

/** A variable without arguments is stored under one fixed key. */
function keysOf(args: string[]): string[] {
  return args.length === 0 ? ['0'] : args
}

function statements(body: Statement[], scope: Variable[]): string {
  const compiled = body.map((statement) => {
    switch (statement.kind) {
      case 'require':
        return `if (!${expression(statement.condition, scope)}) return ${JSON.stringify(statement.text)}`
      case 'when':
        return `if (${expression(statement.condition, scope)}) { ${statements(statement.body, scope)} }`
      case 'do': {
        const args = statement.args.map((arg) => expression(arg, scope))
        return `{ const rule = run_${statement.macro}(${args}); if (rule !== undefined) return rule }`
      }
      default:
        return assignment(statement, scope)
    }
  })
  return compiled.join(';\n')
}

/** Computes all new values before it stores one. */
function assignment({ target, variables, value }: Assignment, outer: Variable[]): string {
  const scope = [...outer, ...variables]
  const keys = keysOf(target.args.map((arg) => expression(arg, scope)))
  const collect = `const value = ${expression(value, scope)};
    if (value !== ${expression(target, scope)}) writes.push([[${keys}], value])`
  return `{ const writes = []; ${loops(variables, [], scope, collect)}; assign(table_${target.name}, writes) }`
}

function expression(part: Expression, scope: Variable[]): string {
  if (part.kind === 'literal') return String(part.value)
  if ('variables' in part) return quantified(part, [...scope, ...part.variables])
  const args = part.args.map((arg) => expression(arg, scope))
  if (part.kind === 'operation') return `(${operation(part.operator, args)})`
  return scope.some(({ name }) => name === part.name) ? local(part) : `$${part.name}(${args})`
}

const JAVASCRIPT: Partial<Record<Operator, string>> = { '<->': '===', '=': '===', '!=': '!==', '&': '&&', '|': '||' }

function operation(operator: Operator, [first, second, third]: string[]): string {
  if (operator === '!') return `!${first}`
  if (operator === '->') return `!${first} || ${second}`
  if (operator === 'if') return `${first} ? ${second} : ${third}`
  if (operator === 'in') return `(${second} >> ${first} & 1) === 1`
  return `${first} ${JAVASCRIPT[operator] ?? operator} ${second}`
}

function quantified({ kind, variables, body }: Quantified, scope: Variable[]): string {
  if (kind === 'exists') return `(() => { ${loops(variables, conjuncts(body), scope, 'return true')}; return false })()`
  const isImplication = body.kind === 'operation' && body.operator === '->'
  const [premises, claim] = isImplication ? [conjuncts(body.args[0]!), body.args[1]!] : [[], body]
  const search = loops(variables, premises, scope, `if (!${expression(claim, scope)}) return false`)
  return `(() => { ${search}; return true })()`
}

function conjuncts(part: Expression): Expression[] {
  return part.kind === 'operation' && part.operator === '&' ? part.args.flatMap(conjuncts) : [part]
}

/** Runs `inner` for all values that satisfy the premises. Each premise is tested as soon as its variables are bound. */
function loops(variables: Variable[], premises: Expression[], scope: Variable[], inner: string): string {
  const isUnbound = (part: Expression) => part.kind === 'name' && variables.some(({ name }) => name === part.name)
  const later = premises.filter((premise) => partsOf(premise).some(isUnbound))
  const tests = premises.filter((premise) => !later.includes(premise)).map((premise) => expression(premise, scope))
  const [first, ...rest] = variables
  const body = first
    ? `for (const ${local(first)} of domain('${first.sort}')) ${loops(rest, later, scope, inner)}`
    : inner
  return `if (${tests.join(' && ') || true}) { ${body} }`
}

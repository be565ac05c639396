/**
 * The syntax tree and the parser of the language of the models.
 *
 * - `sort node: p, m` gives a sort the initials of its variables. No sort is empty. Unbound capitals mean "for all".
 * - `const`, `var` and `ghost` (history) declare relations, or functions with `: sort`. Relations start empty, numbers
 *   at 0, and other variables arbitrary. The checker treats `ghost` as `var`.
 * - `def` abbreviates. `opaque` unfolds only where `by` names it. `count` is arithmetic on the sizes of sets and the
 *   natural numbers `n`, `f`, `e` and `e2`, used through `quorums` facts.
 * - An `action` is one atomic step: `require`, `:=`, `when` and `do MACRO`, in order.
 * - `axiom` and `bound` are assumed. `quorums`, `invariant`, `lemma`, `step` and `theorem` are proved from their `by`
 *   lists, without cycles. `name'` is the next state.
 *
 * Do not extend the language. Each construct is another way to prove something false.
 */

export interface Variable {
  name: string
  sort: string
}

/** How tightly each infix operator binds. Only `->` groups to the right, and comparisons and `<->` not at all. */
const LEVELS = {
  '<->': 1,
  '->': 2,
  '|': 3,
  '&': 4,
  '=': 5,
  '!=': 5,
  '<': 5,
  '<=': 5,
  '>': 5,
  '>=': 5,
  in: 5,
  '+': 6,
  '-': 6,
  '*': 7,
}
const COMPARISON = LEVELS['=']

type Infix = keyof typeof LEVELS
export type Operator = Infix | '!' | 'if'

/** A variable, or the use of a symbol or definition. `isNext` says that it is primed: it reads the next state. */
export interface Name {
  kind: 'name'
  name: string
  isNext: boolean
  args: Expression[]
}

export interface Quantified {
  kind: 'forall' | 'exists'
  variables: Variable[]
  body: Expression
}

export type Expression =
  | { kind: 'literal'; value: boolean | number }
  | { kind: 'operation'; operator: Operator; args: Expression[] }
  | Name
  | Quantified

/** Assigns at once for all values of `variables`, which are the capitals of the target. */
export interface Assignment {
  kind: 'assign'
  target: Name
  variables: Variable[]
  value: Expression
}

export type Statement =
  | { kind: 'require'; condition: Expression; text: string }
  | { kind: 'when'; condition: Expression; body: Statement[] }
  | { kind: 'do'; macro: string; args: Expression[] }
  | Assignment

/** A constant or a part of the state: a function from `params` to `sort`. */
export interface ModelSymbol {
  kind: 'const' | 'var' | 'ghost'
  name: string
  params: Variable[]
  sort: string
}

export interface Definition {
  kind: 'def' | 'opaque' | 'count'
  name: string
  params: Variable[]
  body: Expression
}

export interface Action {
  kind: 'action' | 'macro'
  name: string
  params: Variable[]
  body: Statement[]
}

/** An entry of a `by` list: a fact, or an opaque definition to unfold. */
export interface Use {
  name: string
  isNext: boolean
}

export interface Fact {
  kind: 'axiom' | 'bound' | 'quorums' | 'invariant' | 'lemma' | 'step' | 'theorem'
  name: string
  body: Expression
  by: Use[]
}

export interface Sort {
  kind: 'sort'
  name: string
  /** The initials of the variables that have this sort. */
  letters: string[]
}

export type Declaration = Sort | ModelSymbol | Definition | Action | Fact

/** Declarations by their names, in the order of the text. */
export interface Model {
  /** Without `bool` and `int`. */
  sorts: string[]
  symbols: Map<string, ModelSymbol>
  definitions: Map<string, Definition>
  actions: Map<string, Action>
  macros: Map<string, Action>
  facts: Map<string, Fact>
}

/** A text that is not in the language, or that breaks a rule of strictness. */
export class ModelError extends Error {}

/** What a `count` or a `bound` may name without a declaration: four natural numbers, and the size of a set. */
export const COUNTING_NAMES = ['n', 'f', 'e', 'e2', 'size']

/** Whether an unbound variable of this name means "for all". */
export function isCapital(name: string): boolean {
  return /^[A-Z]\d?$/.test(name)
}

export function sortsOf(variables: Variable[]): string[] {
  return variables.map(({ sort }) => sort)
}

function childrenOf(expression: Expression): Expression[] {
  if (expression.kind === 'literal') return []
  return 'body' in expression ? [expression.body] : expression.args
}

/** The expression and all that it contains. Definitions are not expanded. */
export function partsOf(expression: Expression): Expression[] {
  return [expression, ...childrenOf(expression).flatMap(partsOf)]
}

/**
 * Parses one file. `earlier` are the declarations of the file that it continues, whose sorts it may use.
 * @throws {ModelError} with the line of the mistake
 */
export function parse(text: string, earlier: Declaration[] = []): Declaration[] {
  return new Parser(text, earlier).declarations()
}

interface Token {
  text: string
  start: number
}

/** A line break that an editor may not show is a token, which nothing accepts, because it would end a comment. */
function tokensOf(text: string): Token[] {
  const matches = text.matchAll(/#.*|<->|->|:=|!=|<=|>=|\w+|\S|\r(?!\n)|[\u2028\u2029]/g)
  return Array.from(matches, (match) => ({ text: match[0], start: match.index })).filter(({ text }) => text[0] !== '#')
}

class Parser {
  readonly #text: string
  readonly #tokens: Token[]
  readonly #sorts: Sort[]
  #at = 0

  constructor(text: string, earlier: Declaration[]) {
    this.#text = text
    this.#tokens = tokensOf(text)
    this.#sorts = earlier.filter((declaration) => declaration.kind === 'sort')
  }

  declarations(): Declaration[] {
    const all: Declaration[] = []
    while (this.#at < this.#tokens.length) all.push(this.#declaration())
    return all
  }

  #declaration(): Declaration {
    const kind = this.#word()
    const name = this.#word()
    switch (kind) {
      case 'sort': {
        this.#expect(':')
        const sort: Sort = { kind, name, letters: this.#list(() => this.#word()) }
        this.#sorts.push(sort)
        return sort
      }
      case 'const':
      case 'var':
      case 'ghost':
        return { kind, name, params: this.#params(), sort: this.#accept(':') ? this.#word() : 'bool' }
      case 'def':
      case 'opaque':
      case 'count': {
        const params = this.#params()
        this.#expect('=')
        return { kind, name, params, body: this.#expression() }
      }
      case 'action':
      case 'macro':
        return { kind, name, params: this.#params(), body: this.#block() }
      case 'axiom':
      case 'bound':
      case 'quorums':
      case 'invariant':
      case 'lemma':
      case 'step':
      case 'theorem':
        this.#expect(':')
        return { kind, name, body: this.#closed(), by: this.#accept('by') ? this.#list(() => this.#use()) : [] }
      default:
        return this.#fail(`unknown declaration ${kind}`)
    }
  }

  #use(): Use {
    return { name: this.#word(), isNext: this.#accept("'") }
  }

  #block(): Statement[] {
    const body: Statement[] = []
    this.#expect('{')
    while (!this.#accept('}')) body.push(this.#statement())
    return body
  }

  #statement(): Statement {
    const first = this.#at
    if (this.#accept('require')) return { kind: 'require', condition: this.#closed(), text: this.#textSince(first) }
    if (this.#accept('when')) return { kind: 'when', condition: this.#expression(), body: this.#block() }
    if (this.#accept('do')) return { kind: 'do', macro: this.#word(), args: this.#tuple(() => this.#expression()) }
    const target = this.#name()
    this.#expect(':=')
    return { kind: 'assign', target, variables: this.#freeCapitals(target), value: this.#expression() }
  }

  /** An expression in which the capitals that nothing binds are quantified over everything. */
  #closed(): Expression {
    const body = this.#expression()
    const variables = this.#freeCapitals(body)
    return variables.length === 0 ? body : { kind: 'forall', variables, body }
  }

  #freeCapitals(expression: Expression): Variable[] {
    function free(part: Expression): string[] {
      const inner = childrenOf(part).flatMap(free)
      if (part.kind === 'name' && isCapital(part.name)) return [part.name, ...inner]
      return 'variables' in part ? inner.filter((name) => !part.variables.some((bound) => bound.name === name)) : inner
    }
    return [...new Set(free(expression))].map((name) => ({ name, sort: this.#sortOf(name) }))
  }

  /** Reads as far as the operators bind at least at level `least`. */
  #expression(least = 1): Expression {
    let left = this.#operand()
    for (let level = this.#level(); level >= least; level = this.#level()) {
      const operator = this.#tokens[this.#at++]!.text as Infix
      left = { kind: 'operation', operator, args: [left, this.#expression(operator === '->' ? level : level + 1)] }
      if ((level === COMPARISON || operator === '<->') && this.#level() === level) this.#fail('a chain of comparisons')
    }
    return left
  }

  /** The level of the next token, or 0 if that is no infix operator. */
  #level(): number {
    return Object.hasOwn(LEVELS, this.#next) ? LEVELS[this.#next as Infix] : 0
  }

  #operand(): Expression {
    if (this.#accept('(')) return this.#expressionUntil(')')
    if (this.#accept('!')) return { kind: 'operation', operator: '!', args: [this.#expression(COMPARISON)] }
    if (this.#accept('if')) {
      const args = [this.#expressionUntil('then'), this.#expressionUntil('else'), this.#expression()]
      return { kind: 'operation', operator: 'if', args }
    }
    for (const kind of ['forall', 'exists'] as const) {
      if (!this.#accept(kind)) continue
      const variables = this.#list(() => this.#variable())
      this.#expect('.')
      return { kind, variables, body: this.#expression() }
    }
    if (this.#accept('true')) return { kind: 'literal', value: true }
    if (this.#accept('false')) return { kind: 'literal', value: false }
    if (/^\d{1,9}$/.test(this.#next)) return { kind: 'literal', value: Number(this.#tokens[this.#at++]!.text) }
    return this.#name()
  }

  #expressionUntil(token: string): Expression {
    const expression = this.#expression()
    this.#expect(token)
    return expression
  }

  #name(): Name {
    return { kind: 'name', name: this.#word(), isNext: this.#accept("'"), args: this.#tuple(() => this.#expression()) }
  }

  #params(): Variable[] {
    return this.#tuple(() => this.#variable())
  }

  /** The first letter of a variable gives its sort, unless that is written out. */
  #variable(): Variable {
    const name = this.#word()
    return { name, sort: this.#accept(':') ? this.#word() : this.#sortOf(name) }
  }

  #sortOf(variable: string): string {
    const sorts = this.#sorts.filter(({ letters }) => letters.includes(variable[0]!.toLowerCase()))
    return sorts.length === 1 ? sorts[0]!.name : this.#fail(`${variable} has ${sorts.length} sorts`)
  }

  /** A list in parentheses, or nothing. */
  #tuple<Item>(item: () => Item): Item[] {
    if (!this.#accept('(')) return []
    const items = this.#list(item)
    this.#expect(')')
    return items
  }

  #list<Item>(item: () => Item): Item[] {
    const items = [item()]
    while (this.#accept(',')) items.push(item())
    return items
  }

  #word(): string {
    const word = this.#next
    if (!/^[A-Za-z][A-Za-z\d]*$/.test(word) || word === 'true' || word === 'false') this.#fail('expected a name')
    this.#at++
    return word
  }

  get #next(): string {
    return this.#tokens[this.#at]?.text ?? ''
  }

  #accept(token: string): boolean {
    if (this.#next !== token) return false
    this.#at++
    return true
  }

  #expect(token: string): void {
    if (!this.#accept(token)) this.#fail(`expected ${token}`)
  }

  /** The source from the token at `first` to the last one that was read, on one line. */
  #textSince(first: number): string {
    const last = this.#tokens[this.#at - 1]!
    return this.#text.slice(this.#tokens[first]!.start, last.start + last.text.length).replaceAll(/(\s|#.*)+/g, ' ')
  }

  #fail(problem: string): never {
    const line = this.#text.slice(0, this.#tokens[this.#at]?.start).split('\n').length
    throw new ModelError(`line ${line}, before "${this.#next}": ${problem}`)
  }
}

/**
 * Sorts declarations by their kinds.
 * @throws {ModelError} if two have the same name
 */
export function modelOf(declarations: Declaration[]): Model {
  const names = declarations.map(({ name }) => name)
  const repeated = names.find((name, at) => names.indexOf(name) !== at)
  if (repeated !== undefined) throw new ModelError(`${repeated} is declared twice`)
  function all<Kind extends Declaration>(...kinds: Kind['kind'][]): Map<string, Kind> {
    const matching = declarations.filter((declaration): declaration is Kind => kinds.includes(declaration.kind))
    return new Map(matching.map((declaration) => [declaration.name, declaration]))
  }
  return {
    sorts: [...all<Sort>('sort').keys()].filter((name) => name !== 'bool' && name !== 'int'),
    symbols: all<ModelSymbol>('const', 'var', 'ghost'),
    definitions: all<Definition>('def', 'opaque', 'count'),
    actions: all<Action>('action'),
    macros: all<Action>('macro'),
    facts: all<Fact>('axiom', 'bound', 'quorums', 'invariant', 'lemma', 'step', 'theorem'),
  }
}

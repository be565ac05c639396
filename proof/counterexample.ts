/** Explains a failed obligation by a small example. The proof does not depend on this file. */
import type { Model } from './language.ts'
import type { Obligation } from './obligations.ts'
import { call, membersOf, type Problem, type Sizes, type SmtFunction, smtSort } from './smt.ts'
import type { Solver } from './solver.ts'

/** The search gives each sort one member, then two, and so on. */
const MAX_SIZE = 4

/** A constant that equals one entry of a function, so that the solver reports its value. */
interface Probe {
  constant: string
  of: SmtFunction
  args: string[]
}

/**
 * Returns lines that give the arguments of the action and the variables of the fact, the state, and what the step
 * changes. The state satisfies the fact's `by` list, but need not be reachable. `z3` must report values.
 */
export async function counterexample(model: Model, obligation: Obligation, z3: Solver): Promise<string[]> {
  for (let size = 1; size <= MAX_SIZE; size++) {
    const sizes = Object.fromEntries(model.sorts.map((sort) => [sort, size]))
    const problem = obligation.problem(sizes)
    const probes = probesOf(problem, sizes)
    const equations = probes.map(
      ({ constant, of, args }) =>
        `(declare-const ${constant} ${smtSort(of.sort)}) (assert (= ${constant} ${call(of.symbol, args)}))`,
    )
    const { values } = await z3.check([problem.text, ...equations].join('\n'))
    if (values !== undefined) return describe(probes, values)
  }
  return [`No counterexample was found with up to ${MAX_SIZE} members of each sort.`]
}

/** Of the integers, only those that the action or the fact names, and 0, are shown as arguments. */
function probesOf({ functions }: Problem, sizes: Sizes): Probe[] {
  const integers = functions.filter(({ params, sort }) => params.length === 0 && sort === 'int')
  function tuples([first, ...rest]: string[]): string[][] {
    if (first === undefined) return [[]]
    const named = { bool: ['false', 'true'], int: ['0', ...integers.map(({ symbol }) => symbol)] }[first]
    return (named ?? membersOf(first, sizes)).flatMap((member) => tuples(rest).map((tuple) => [member, ...tuple]))
  }
  const entries = functions.flatMap((of) => tuples(of.params).map((args) => ({ of, args })))
  return entries.map((entry, at) => ({ ...entry, constant: `probe%${at}` }))
}

function describe(probes: Probe[], values: Map<string, string>): string[] {
  const show = (term: string) => (values.get(term) ?? term).replace(/^\(- (\d+)\)$/, '-$1').replace('.', '')
  const entries = new Map<string, string>()
  for (const { constant, of, args } of probes) {
    const [first, second] = args.map(show)
    const place = args.length === 0 ? of.label : `${of.label}(${args.map(show).join(', ')})`
    entries.set(of.symbol === 'member' ? `${first} in ${second}` : place, show(constant))
  }
  const names = new Set(probes.filter(({ args }) => args.length === 0).map(({ of }) => of.label))
  const sections = { Values: [] as string[], 'State (all else is false)': [] as string[], Changes: [] as string[] }
  for (const [place, value] of entries) {
    if (place.includes("'")) {
      if (entries.get(place.replace("'", '')) !== value) sections.Changes.push(`${place} = ${value}`)
    } else if (names.has(place)) sections.Values.push(`${place} = ${value}`)
    else if (value !== 'false')
      sections['State (all else is false)'].push(value === 'true' ? place : `${place} = ${value}`)
  }
  return Object.entries(sections).flatMap(([title, items]) => (items.length === 0 ? [] : [`${title}:`, ...wrap(items)]))
}

/** Indented lines. Each function begins a new one. */
function wrap(items: string[]): string[] {
  const lines: string[] = []
  const functionOf = (item = '') => /(\w+'?)\(/.exec(item)?.[1]
  for (const item of items) {
    const last = lines.at(-1)
    const fits = last !== undefined && functionOf(last) === functionOf(item) && last.length + item.length < 110
    if (fits) lines[lines.length - 1] += `, ${item}`
    else lines.push(`  ${item}`)
  }
  return lines
}

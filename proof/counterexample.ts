/** Explains a failed obligation by a small example. The proof does not depend on this file. */
import type { Model } from './language.ts'
import type { Obligation } from './obligations.ts'
import { call, membersOf, type Problem, type Sizes, type SmtFunction, smtSort } from './smt.ts'
import type { Solver } from './solver.ts'

/** The search gives each sort one member, then two, and so on. */
const MAX_SIZE = 4

const LINE_LENGTH = 110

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

/** One entry of a function, as a counterexample prints it. */
interface Entry {
  label: string
  place: string
  value: string
}

function describe(probes: Probe[], values: Map<string, string>): string[] {
  const show = (term: string) => (values.get(term) ?? term).replaceAll(/[.() ]/g, '')
  const byPlace = new Map<string, Entry>()
  for (const { constant, of, args } of probes) {
    const shown = args.map(show)
    const applied = args.length === 0 ? of.label : `${of.label}(${shown.join(', ')})`
    const place = of.symbol === 'member' ? shown.join(' in ') : applied
    byPlace.set(place, { label: of.label, place, value: show(constant) })
  }
  const entries = [...byPlace.values()]
  const before = entries.filter(({ label }) => !label.endsWith("'"))
  const after = entries.filter(({ label }) => label.endsWith("'"))
  const constants = before.filter(({ label, place }) => place === label)
  const functions = new Set(before.filter((entry) => !constants.includes(entry)).map(({ label }) => label))
  const state = [...functions].flatMap((name) => wrap(summary(before.filter(({ label }) => label === name))))
  const changes = after.filter(({ place, value }) => byPlace.get(place.replace("'", ''))?.value !== value)
  return [
    ...section('Values', wrap(constants.map(equation))),
    ...section('State (all else is false)', state),
    ...section('Changes', changes.map(equation)),
  ]
}

function equation({ place, value }: Entry): string {
  return `${place} = ${value}`
}

/** Where a relation holds; or the values of a function, and only one if all are equal. */
function summary(entries: Entry[]): string[] {
  const { label, value } = entries[0]!
  if (value === 'true' || value === 'false') {
    return entries.filter((entry) => entry.value === 'true').map(({ place }) => place)
  }
  const isUniform = entries.length > 1 && entries.every((entry) => entry.value === value)
  return isUniform ? [`${label}(...) = ${value}`] : entries.map(equation)
}

function section(title: string, lines: string[]): string[] {
  return lines.length === 0 ? [] : [`${title}:`, ...lines.map((line) => `  ${line}`)]
}

function wrap(items: string[]): string[] {
  const lines: string[] = []
  for (const item of items) {
    const fits = lines.length > 0 && lines.at(-1)!.length + item.length < LINE_LENGTH
    lines.push(fits ? `${lines.pop()}, ${item}` : item)
  }
  return lines
}

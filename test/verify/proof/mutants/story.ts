/**
 * Runs a story on a model. A story is a list of steps, separated by `;`: an action and its arguments. The first values
 * that the model permits fill the missing arguments. An instance is a letter; dependencies and sets of instances are
 * several letters, or `-` if there are none; a set of replicas is written `{0,1}`.
 */
import type { Model } from '../../../../proof/language.ts'
import { describeRefusal, Machine, type Refusal, type Value, type World } from '../../../../proof/machine.ts'

export interface Story {
  world: World
  steps: string
}

/** A deliberate defect of a model. */
export interface ModelMutant {
  name: string
  /** Text that occurs once in the model, and what replaces it. `$&` stands for the replaced text. */
  patch: [from: string, to: string]
  /** The obligation that has a counterexample. */
  fails: string
  /** A run from the initial state that violates the theorem, which shows that the defect is real. */
  story?: Story & { violates: string }
}

/** The constants that mean the same in all stories. */
export const COMMON_CONSTANTS = {
  size: (set: number) => set.toString(2).replaceAll('0', '').length,
  noop: () => 'noop',
  init: () => '-',
  has: (value: string, x: string) => value.includes(x),
  lists: (set: string, x: string) => set.includes(x),
}

export function upTo(length: number): number[] {
  return Array.from({ length }, (_, at) => at)
}

/** Returns the theorems and axioms that do not hold after the story, or else why the model refuses a step. */
export function tell(model: Model, { world, steps }: Story): { violated: string[]; refusal?: string } {
  const machine = new Machine(model, world)
  function attempt(action: string, args: Value[], sorts: string[]): Refusal | null {
    if (args.length === sorts.length) return machine.attempt(action, args)
    let refusal: Refusal | null = null
    for (const value of world.domains[sorts[args.length]!]!) {
      refusal = attempt(action, [...args, value], sorts)
      if (refusal === null) break
    }
    return refusal
  }
  for (const step of steps.split(';')) {
    const [action = '', ...words] = step.trim().split(' ')
    const sorts = model.actions.get(action)?.params.map(({ sort }) => sort)
    if (sorts === undefined) return { violated: [], refusal: `there is no action ${action}` }
    const args = words.map((word, at) => read(word, sorts[at]!))
    const refusal = attempt(action, args, sorts)
    if (refusal !== null) return { violated: [], refusal: describeRefusal(refusal) }
  }
  const claims = [...model.facts.values()].filter(({ kind }) => kind === 'theorem' || kind === 'axiom')
  return { violated: claims.map(({ name }) => name).filter((name) => !machine.holds(name)) }
}

function read(word: string, sort: string): Value {
  if (sort === 'set') return (word.match(/\d/g) ?? []).reduce((set, replica) => set | (1 << Number(replica)), 0)
  if (sort === 'bool' || /^\d+$/.test(word)) return JSON.parse(word)
  return word === 'noop' ? word : [...word].sort().join('')
}

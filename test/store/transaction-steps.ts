import type { Tx, View } from '../../src/store/json/types.ts'

/** A call of a method of a transaction. */
export type Step = readonly [method: keyof Tx, ...args: unknown[]]

function perform(tx: View, steps: readonly Step[]): unknown[] {
  return steps.map(([method, ...args]) => Reflect.apply(Reflect.get(tx, method), tx, args) ?? null)
}

const keys = (declared: readonly string[]) => declared

/** Commands that take their keys and then their steps as arguments, and return the results of the steps. */
export const STEP_COMMANDS = {
  do: { keys, update: (tx: Tx, _: readonly string[], ...steps: Step[]) => perform(tx, steps) },
  see: { keys, view: (tx: View, _: readonly string[], ...steps: Step[]) => perform(tx, steps) },
}

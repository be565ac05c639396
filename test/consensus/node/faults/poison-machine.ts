import { jsonMachine } from '../../../../src/index.ts'

/** Returns a machine whose command `poison` calls `effect` with its key, and then stores `true`. */
export function poisonMachine(effect: (key: string) => void = () => {}) {
  const keys = (key: string) => [key]
  return jsonMachine({
    set: { keys, run: (_, _key: string, value: number) => ({ values: [value] }) },
    get: { keys, read: ([value]: [unknown?], _key: string) => value ?? null },
    poison: {
      keys,
      run: (_, key: string) => {
        effect(key)
        return { values: [true] }
      },
    },
  })
}

/** Overflows the stack, which a `jsonMachine` treats as fatal. */
export function overflow(): number {
  return overflow() + 1
}

/** Internal traits that the state machines of this package have beyond `StateMachine`. They are not public API. */
import type { StateMachine } from './machine.ts'

/** A method of a machine that is a definition, which many replicas may share: it returns an empty instance. */
export const NEW_INSTANCE = Symbol('new instance')

/** A property that is true for the key-value store. A data directory records it, and refuses the other kind. */
export const IS_KEY_VALUE_STORE = Symbol('is key-value store')

/** A method that returns the name of the valid command `bytes[start, end)`, for logs. */
export const COMMAND_NAME = Symbol('command name')

/** A method that returns the keys that a valid command names, for logs; undefined if its footprint has just those. */
export const COMMAND_KEYS = Symbol('command keys')

interface Traits {
  [COMMAND_KEYS]?(bytes: Uint8Array, start: number, end: number): readonly Uint8Array[] | undefined
  [COMMAND_NAME]?(bytes: Uint8Array, start: number, end: number): string | undefined
  [NEW_INSTANCE]?(): StateMachine
  readonly [IS_KEY_VALUE_STORE]?: boolean
}

/** Returns the machine that holds the state of one replica. An invalid option is returned as it is. */
export function instantiate(machine: StateMachine): StateMachine {
  return (machine as Traits | undefined)?.[NEW_INSTANCE]?.() ?? machine
}

/** Returns the name of the command `bytes[start, end)`; undefined if the machine does not name its commands. */
export function commandName(machine: StateMachine, bytes: Uint8Array, start: number, end: number): string | undefined {
  return (machine as Traits)[COMMAND_NAME]?.(bytes, start, end)
}

/** Returns the keys that the command `bytes[start, end)` names; undefined if they are those of its footprint. */
export function commandKeys(
  machine: StateMachine,
  bytes: Uint8Array,
  start: number,
  end: number,
): readonly Uint8Array[] | undefined {
  return (machine as Traits)[COMMAND_KEYS]?.(bytes, start, end)
}

export function isKeyValueStore(machine: StateMachine): boolean {
  return (machine as Traits)[IS_KEY_VALUE_STORE] === true
}

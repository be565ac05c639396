import { type Allowance, COMMAND_LIMITS, type Excess, NO_LIMITS } from '../../../src/consensus/execution/allowance.ts'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'

/** The largest allowance of a replica with default settings. */
export const DEFAULT_ALLOWANCE: Allowance = {
  work: COMMAND_LIMITS.maxCommandWorkMs * 1e6,
  memory: COMMAND_LIMITS.maxCommandMemoryBytes,
  reply: COMMAND_LIMITS.maxReplyBytes,
  growth: Number.POSITIVE_INFINITY,
}

export interface Metered {
  readonly result: Uint8Array
  readonly work: number
  readonly excess: Excess | null
}

/** Applies a command with these limits, and no others. Its result is dropped if it exceeds `budget`. */
export function applyMetered(
  machine: StateMachine,
  command: Uint8Array,
  limits: Partial<Allowance> = {},
  budget = Number.POSITIVE_INFINITY,
): Metered {
  const result = new ResultBuffer()
  result.begin(budget)
  result.allowance = { ...NO_LIMITS, ...limits }
  machine.apply(command, 0, command.length, result)
  return { result: result.copy(), work: result.work, excess: result.excess }
}

/** A store that gives every command one allowance, and throws `exceeded RESOURCE` for a command that needs more. */
export class MeteredStore extends KeyValueStore {
  allowance: Allowance = NO_LIMITS
  /** Receives each command before it is applied. */
  onCommand: ((command: Uint8Array) => void) | null = null

  override apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    this.onCommand?.(bytes.slice(start, end))
    Object.assign(result, { allowance: this.allowance, excess: null })
    super.apply(bytes, start, end, result)
    if (result.excess !== null) throw new Error(`exceeded ${result.excess.resource}`)
  }
}

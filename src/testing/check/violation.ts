import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'

const RULES = {
  apply: 'apply must not throw for a command that writes; return the failure as a result',
  determinism: 'results and state may depend only on the commands: no clock, no randomness, nothing shared by machines',
  range: 'a command is bytes[start, end) of a larger array, whose byteOffset need not be 0',
  buffer: 'the array of a command is valid only during the call; copy what you keep or modify',
  budget: 'the effects of a command must not depend on whether its result is wanted',
  batches: 'the end of a batch, a snapshot and background work must not change the state',
  footprint: 'a footprint may depend only on the command, and computing it must not change the state',
  reads: 'a command that declares no written key must not change the state',
  snapshot: 'a snapshot must hold the entire state, and restore must accept it',
  replace: 'restore must replace the entire state, not add to it',
  incremental: 'an incremental snapshot or restore must be isolated from the state that is in use',
  releasing: 'restore must accept a snapshot after the state was released',
  commute:
    'commands whose footprints do not conflict must commute; declare each key that they read or write, and sort ' +
    'what the snapshot lists',
  sums: 'a command must change stateSum and liveBytes by the same amounts in either order',
} as const

/** The name of a rule that every state machine must obey. The message of the error states the rule. */
export type MachineRule = keyof typeof RULES

/** A state machine has broken a rule. The code is `broken_rule`. */
export class MachineCheckError extends EpaxosError {
  override readonly name = 'MachineCheckError'
  readonly rule: MachineRule
  /** The indexes of the commands that show it: two that do not commute, otherwise one or none. */
  readonly commands: readonly number[]

  constructor(rule: MachineRule, commands: readonly number[], what: string, options?: { cause?: unknown }) {
    super(ErrorCode.brokenRule, `${what}\nBroken rule (${rule}): ${RULES[rule]}.`, options)
    this.rule = rule
    this.commands = commands
  }
}

/** Runs a call into the machine, and reports what it throws as a broken rule. */
export function blaming<Result>(
  rule: MachineRule,
  commands: readonly number[],
  what: string,
  call: () => Result,
): Result {
  try {
    return call()
  } catch (cause) {
    if (cause instanceof MachineCheckError) throw cause
    throw new MachineCheckError(rule, commands, `${what} threw ${String(cause)}`, { cause })
  }
}

/** The number of bytes that a message shows. */
const SHOWN_BYTES = 48

/** Returns `bytes` from `from` on, as text if that is printable and otherwise in hexadecimal. */
export function shown(bytes: Uint8Array, from = 0): string {
  const part = Buffer.from(bytes.subarray(from, from + SHOWN_BYTES))
  const isText = part.every((byte) => byte >= 0x20 && byte < 0x7f)
  const text = isText ? `'${part.toString('latin1')}'` : `<${part.toString('hex').replace(/..(?!$)/g, '$& ')}>`
  return `${from > 0 ? '…' : ''}${text}${from + SHOWN_BYTES < bytes.length ? '…' : ''}`
}

/** Shows two arrays around their first difference. */
export function contrasted(a: Uint8Array, b: Uint8Array): string {
  let at = 0
  while (at < a.length && a[at] === b[at]) at++
  const from = Math.max(0, at - SHOWN_BYTES / 2)
  return `${shown(a, from)} and ${shown(b, from)}`
}

import { type Allowance, NO_LIMITS } from '../../../../src/consensus/execution/allowance.ts'
import { AllowanceExceeded, meter } from '../../../../src/store/base/meter.ts'
import type { ScriptInput } from '../../../../src/store/scripting/lua/host.ts'
import type { Interpreter } from '../../../../src/store/scripting/lua/interpreter.ts'

/** A small allowance, so that scripts that never end are stopped soon. */
export const ALLOWANCE: Allowance = { ...NO_LIMITS, work: 10_000_000, memory: 8 << 20 }

export interface Input {
  readonly keys?: readonly string[]
  readonly args?: readonly (string | Uint8Array)[]
  readonly seed?: number
  readonly version?: 2 | 3
  /** Overrides parts of {@link ALLOWANCE}. */
  readonly allowance?: Partial<Allowance>
  /** Returns the reply of a command. */
  readonly call?: (...given: Parameters<ScriptInput['call']>) => Uint8Array
}

/** Replies to `GET` with null, and to everything else with the number of its arguments. */
const someReply: NonNullable<Input['call']> = (args) =>
  Buffer.from(Buffer.from(args[0] as Uint8Array).toString() === 'GET' ? '$-1\r\n' : `:${args.length}\r\n`)

function runOf(
  text: string,
  { keys = [], args = [], seed = 1, version = 2, call = someReply }: Input = {},
): ScriptInput {
  return {
    text: Buffer.from(text),
    name: Buffer.from(text),
    keys: keys.map((key) => Buffer.from(key)),
    args: args.map((arg) => Buffer.from(arg)),
    seed,
    version,
    call,
  }
}

/** How a script ends, in values that can be compared. */
export interface Ending {
  /** The reply, one character per byte; or `exceeded work` or `exceeded memory`. */
  readonly reply: string
  /** The work that was charged, in ns. */
  readonly work: number
  readonly isCutOff: boolean
}

export function run(lua: Interpreter, text: string, input?: Input): Ending {
  meter.begin({ ...ALLOWANCE, ...input?.allowance })
  try {
    const { reply, isAborted } = lua.run(runOf(text, input))
    return { reply: Buffer.from(reply).toString('latin1'), work: meter.work, isCutOff: isAborted }
  } catch (error) {
    if (!(error instanceof AllowanceExceeded)) throw error
    return { reply: `exceeded ${error.resource}`, work: meter.work, isCutOff: true }
  } finally {
    meter.end()
  }
}

/** The CPU time of a call, in ns. */
export function cpuTime(call: () => void): number {
  const start = process.cpuUsage()
  call()
  const { user, system } = process.cpuUsage(start)
  return 1000 * (user + system)
}

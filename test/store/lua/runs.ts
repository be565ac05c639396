import type { ScriptInput } from '../../../src/store/lua/host.ts'
import type { Interpreter } from '../../../src/store/lua/interpreter.ts'

export interface Input {
  readonly keys?: readonly string[]
  readonly args?: readonly (string | Uint8Array)[]
  readonly seed?: number
  readonly version?: 2 | 3
  /** Returns the reply of a command. */
  readonly call?: (...given: Parameters<ScriptInput['call']>) => Uint8Array
}

/** Replies to `GET` with null, and to everything else with the number of its arguments. */
const someReply: NonNullable<Input['call']> = (args) =>
  Buffer.from(Buffer.from(args[0] as Uint8Array).toString() === 'GET' ? '$-1\r\n' : `:${args.length}\r\n`)

export function runOf(
  text: string,
  { keys = [], args = [], seed = 1, version = 2, call = someReply }: Input = {},
): ScriptInput {
  return {
    text: Buffer.from(text),
    name: Buffer.from(text),
    isPaid: false,
    keys: keys.map((key) => Buffer.from(key)),
    args: args.map((arg) => Buffer.from(arg)),
    seed,
    version,
    call: (...given) => ({ reply: call(...given), bytes: 0 }),
  }
}

/** How a script ends, in values that can be compared. */
export function run(
  lua: Interpreter,
  text: string,
  input?: Input,
): { reply: string; steps: number; isCutOff: boolean } {
  const { reply, steps, isAborted: isCutOff } = lua.run(runOf(text, input))
  return { reply: Buffer.from(reply).toString('latin1'), steps, isCutOff }
}

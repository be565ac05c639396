import { Interpreter } from '../../../store/scripting/lua/interpreter.ts'
import { compileLua } from '../../../store/scripting/lua/memory.ts'

let interpreter: Interpreter | null = null

/** The interpreter that runs and checks scripts, created on first use. It is stateless, so a process needs only one. */
export function lua(): Interpreter {
  interpreter ??= new Interpreter()
  return interpreter
}

/** Initializes Lua ahead of the first script: that takes about 20 ms, too long for a turn of a replica. */
export async function prepareLua(): Promise<void> {
  await compileLua()
  lua()
}

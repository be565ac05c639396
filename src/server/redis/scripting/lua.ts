import { Interpreter } from '../../../store/scripting/lua/interpreter.ts'
import { compileLua } from '../../../store/scripting/lua/memory.ts'

/** It is stateless, so all replicas of a process share it. */
let interpreter: Interpreter | undefined

/** The interpreter that runs and checks scripts, created on first use. */
export function lua(): Interpreter {
  interpreter ??= new Interpreter()
  return interpreter
}

/** Initializes Lua ahead of the first script: that takes about 20 ms, too long for a turn of a replica. */
export async function prepareLua(): Promise<void> {
  await compileLua()
  lua()
}

import { Interpreter } from '../../store/lua/interpreter.ts'
import { compileLua } from '../../store/lua/memory.ts'

let interpreter: Interpreter | null = null

/** Runs scripts, and checks them; made for the first one. All replicas of a process share it: it keeps no state. */
export function lua(): Interpreter {
  interpreter ??= new Interpreter()
  return interpreter
}

/** Makes Lua ready before there are scripts: that takes about 20 ms, which no turn of a replica has. */
export async function prepareLua(): Promise<void> {
  await compileLua()
  lua()
}

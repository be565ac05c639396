import { type Run, ScriptHost, VALUE_BYTES_PER_STEP } from './host.ts'
import { CutOff, type MemoryImage } from './memory.ts'
import { PRELUDE } from './prelude.ts'

/**
 * Steps of one script: function calls and rounds of loops inside Lua, its library and its garbage collector. They take
 * 1 to 7 ns each, so Lua alone holds a turn for less than 40 ms even on a machine that is three times slower.
 * BullMQ moves 1,000 jobs in one script, and its queue would stand still if that could not end.
 */
export const SCRIPT_STEPS = 1_500_000
/** A command that reads and writes more than this ends its script. */
export const MAX_VALUES_BYTES: number = VALUE_BYTES_PER_STEP * SCRIPT_STEPS
/** Making Lua ready takes less. */
const READY_STEPS = 100_000_000

/** Images of compiled scripts that are kept, in bytes: some hundred. */
const KEPT_BYTES = 32 << 20

/** How a script ended. */
export interface Ending {
  /** The reply, written for the client; valid until the next run. */
  readonly reply: Uint8Array
  readonly steps: number
  /** It was ended for its length or its depth, or by a command: what it did must be undone. */
  readonly isCutOff: boolean
}

/**
 * A script that can run: the memory of Lua in which it is compiled; or why it cannot. And the steps that compiling
 * took: each run counts them, because some replicas have the script compiled already, and others have not.
 */
type Compiled = { readonly steps: number } & ({ readonly image: MemoryImage } | { readonly problem: Uint8Array })

/**
 * Runs scripts. The same script with the same input gives the same reply in the same number of steps everywhere,
 * whatever ran before: each run begins with the same memory.
 */
export class Interpreter {
  readonly #host = new ScriptHost()
  readonly #memory = this.#host.memory
  readonly #L: number
  /** `run` and `compile` of prelude.ts are on the stack of Lua. */
  readonly #ready: MemoryImage
  /** By the SHA-1 of the text; the last used ones are at the end. */
  readonly #compiled = new Map<string, Compiled>()
  #keptBytes = 0

  constructor() {
    const { lua } = this.#memory
    lua.steps.value = READY_STEPS
    lua.construct()
    this.#L = lua.luaL_newstate()
    lua.luaL_openlibs(this.#L)
    const isLoaded = this.#memory.load(this.#L, Buffer.from(PRELUDE)) && lua.lua_pcall(this.#L, 0, 2, 0) === 0
    if (!isLoaded) throw new Error(`the prelude of scripts failed: ${this.#top()}`)
    this.#ready = this.#memory.capture()
  }

  /** The memory that the script is compiled in; made if it is not there. */
  #find({ text, name }: Pick<Run, 'text' | 'name'>): Compiled {
    const key = textOf(name)
    let compiled = this.#compiled.get(key)
    if (compiled === undefined) {
      compiled = this.#compile(text)
      this.#keptBytes += sizeOf(compiled)
    }
    this.#compiled.delete(key)
    this.#compiled.set(key, compiled)
    for (const [oldest, kept] of this.#compiled) {
      if (this.#keptBytes <= KEPT_BYTES || oldest === key) break
      this.#compiled.delete(oldest)
      this.#keptBytes -= sizeOf(kept)
    }
    return compiled
  }

  #compile(text: Uint8Array): Compiled {
    const memory = this.#memory
    memory.restore(this.#ready)
    const { isCutOff, reply, steps } = this.#call({ ...NO_RUN, text }, 0)
    if (isCutOff) return { problem: reply, steps }
    if (reply.length > 0) return { problem: errorOf(`Error compiling script (new function): ${textOf(reply)}`), steps }
    memory.lua.lua_settop(this.#L, 1)
    return { image: memory.capture(), steps }
  }

  /** What is wrong with the text of a script, as a reply; null if it can run. */
  check(text: Uint8Array, name: Uint8Array): Uint8Array | null {
    const compiled = this.#find({ text, name })
    return 'problem' in compiled ? compiled.problem : null
  }

  /** Throws what `call` throws; the script has ended then, too. */
  run(run: Run): Ending {
    const compiled = this.#find(run)
    const steps = run.isPaid ? 0 : compiled.steps
    if ('problem' in compiled) return { reply: compiled.problem, steps, isCutOff: false }
    this.#memory.restore(compiled.image)
    return this.#call(run, steps)
  }

  /**
   * Calls the function on top of the stack of Lua.
   * @param spent steps that the script has taken before
   */
  #call(run: Run, spent: number): Ending {
    const { lua } = this.#memory
    this.#host.begin(run)
    lua.steps.value = SCRIPT_STEPS - spent
    try {
      const isDone = lua.lua_pcall(this.#L, 0, 1, 0) === 0
      const reply = isDone ? this.#top() : errorOf(textOf(this.#top()))
      return { reply, steps: SCRIPT_STEPS - lua.steps.value, isCutOff: false }
    } catch (error) {
      const steps = SCRIPT_STEPS - lua.steps.value
      if (error instanceof CutOff) return { reply: error.reply, steps, isCutOff: true }
      // A trap, which is the same everywhere. Not so the end of the machine's own stack, a RangeError.
      if (!(error instanceof WebAssembly.RuntimeError)) throw error
      const why = steps > SCRIPT_STEPS ? `took more than ${SCRIPT_STEPS} steps` : 'called functions too deeply'
      return { reply: errorOf(`script ended and undone: it ${why}`), steps, isCutOff: true }
    }
  }

  /** The string on top of the stack of Lua; empty if there is none. */
  #top(): Buffer {
    return this.#memory.text(this.#L, -1) ?? Buffer.alloc(0)
  }
}

/** A text is compiled before its first run. */
const NO_RUN: Omit<Run, 'text'> = {
  ...{ name: new Uint8Array(0), isPaid: false, keys: [], args: [], seed: 0, version: 2 },
  call: () => {
    throw new Error('a script called a command before it ran')
  },
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
}

/** A reply has one line, whatever of the script is in the message. */
function errorOf(message: string): Buffer {
  return Buffer.from(`-ERR ${message.trim().replaceAll(/[\r\n]+/g, ' ')}\r\n`, 'latin1')
}

function sizeOf(compiled: Compiled): number {
  return 'problem' in compiled ? compiled.problem.length : compiled.image.data.length + compiled.image.heap.length
}

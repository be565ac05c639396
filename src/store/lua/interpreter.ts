import { ScriptHost, type ScriptInput, VALUE_BYTES_PER_STEP } from './host.ts'
import { type MemorySnapshot, ScriptAbort } from './memory.ts'
import { PRELUDE } from './prelude.ts'

/**
 * The step limit of a script. A step is a function call or a loop iteration inside Lua, its library or its garbage
 * collector. Steps take 1 to 7 ns each, so pure Lua blocks a turn for less than 40 ms even on a machine that is three
 * times slower. BullMQ moves 1,000 jobs in one script, and its queue would stall if that exceeded the limit.
 */
export const SCRIPT_STEPS = 1_500_000
/** A command that reads and writes more bytes than this aborts its script. */
export const MAX_VALUES_BYTES: number = VALUE_BYTES_PER_STEP * SCRIPT_STEPS
/** An upper bound on the steps that initializing Lua takes. */
const READY_STEPS = 100_000_000

/** The size of the cache of compiled scripts in bytes, enough for several hundred memory snapshots. */
const KEPT_BYTES = 32 << 20

/** The result of running a script. */
export interface LuaResult {
  /** The RESP reply for the client; valid until the next run. */
  readonly reply: Uint8Array
  readonly steps: number
  /** The script hit the step or depth limit, or a command aborted it. Its changes must be rolled back. */
  readonly isAborted: boolean
}

/**
 * A compiled script: a snapshot of the Lua memory that contains it, or the compile error. Each run is charged the
 * compilation steps, because some replicas have the script cached and others do not.
 */
type Compiled = { readonly steps: number } & ({ readonly snapshot: MemorySnapshot } | { readonly problem: Uint8Array })

/**
 * Runs scripts deterministically. Each run starts from the same memory, so the same script and input give the same
 * reply in the same number of steps on every replica, whatever ran before.
 */
export class Interpreter {
  readonly #host = new ScriptHost()
  readonly #memory = this.#host.memory
  readonly #L: number
  /** The initialized memory, with `run` and `compile` of prelude.ts on the Lua stack. */
  readonly #ready: MemorySnapshot
  /** An LRU cache by the SHA-1 of the source. The most recently used scripts are at the end. */
  readonly #compiled = new Map<string, Compiled>()
  #keptBytes = 0

  constructor() {
    const { lua } = this.#memory
    lua.steps.value = READY_STEPS
    lua.construct()
    this.#L = lua.luaL_newstate()
    lua.luaL_openlibs(this.#L)
    const isLoaded = this.#memory.load(this.#L, Buffer.from(PRELUDE)) && lua.lua_pcall(this.#L, 0, 2, 0) === 0
    if (!isLoaded) throw new Error(`failed to load the Lua prelude: ${this.#top()}`)
    this.#ready = this.#memory.capture()
  }

  /** Returns the compiled script from the cache, and compiles it if necessary. */
  #find({ text, name }: Pick<ScriptInput, 'text' | 'name'>): Compiled {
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
    const { isAborted, reply, steps } = this.#call({ ...NO_INPUT, text }, 0)
    if (isAborted) return { problem: reply, steps }
    if (reply.length > 0) return { problem: errorOf(`Error compiling script (new function): ${textOf(reply)}`), steps }
    memory.lua.lua_settop(this.#L, 1)
    return { snapshot: memory.capture(), steps }
  }

  /** Returns the compile error of a script as a reply; null if it compiles. */
  check(text: Uint8Array, name: Uint8Array): Uint8Array | null {
    const compiled = this.#find({ text, name })
    return 'problem' in compiled ? compiled.problem : null
  }

  /** Runs a script. Errors that `call` throws abort the script, and are propagated. */
  run(run: ScriptInput): LuaResult {
    const compiled = this.#find(run)
    const steps = run.isPaid ? 0 : compiled.steps
    if ('problem' in compiled) return { reply: compiled.problem, steps, isAborted: false }
    this.#memory.restore(compiled.snapshot)
    return this.#call(run, steps)
  }

  /**
   * Calls the function on top of the Lua stack.
   *
   * @param spent the steps already charged to the script
   */
  #call(run: ScriptInput, spent: number): LuaResult {
    const { lua } = this.#memory
    this.#host.begin(run)
    lua.steps.value = SCRIPT_STEPS - spent
    try {
      const isDone = lua.lua_pcall(this.#L, 0, 1, 0) === 0
      const reply = isDone ? this.#top() : errorOf(textOf(this.#top()))
      return { reply, steps: SCRIPT_STEPS - lua.steps.value, isAborted: false }
    } catch (error) {
      const steps = SCRIPT_STEPS - lua.steps.value
      if (error instanceof ScriptAbort) return { reply: error.reply, steps, isAborted: true }
      // A trap is deterministic. An overflow of the native stack (a RangeError) is not, so it is propagated.
      if (!(error instanceof WebAssembly.RuntimeError)) throw error
      const why = steps > SCRIPT_STEPS ? `took more than ${SCRIPT_STEPS} steps` : 'called functions too deeply'
      return { reply: errorOf(`script ended and undone: it ${why}`), steps, isAborted: true }
    }
  }

  /** The string on top of the Lua stack; empty if there is none. */
  #top(): Buffer {
    return this.#memory.text(this.#L, -1) ?? Buffer.alloc(0)
  }
}

/** The placeholder input while a script is being compiled. */
const NO_INPUT: Omit<ScriptInput, 'text'> = {
  name: new Uint8Array(0),
  isPaid: false,
  keys: [],
  args: [],
  seed: 0,
  version: 2,
  call: () => {
    throw new Error('a script called a command before it ran')
  },
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
}

/** Builds an error reply. It must be a single line, even if the message quotes the script. */
function errorOf(message: string): Buffer {
  return Buffer.from(`-ERR ${message.trim().replaceAll(/[\r\n]+/g, ' ')}\r\n`, 'latin1')
}

function sizeOf(compiled: Compiled): number {
  return 'problem' in compiled ? compiled.problem.length : compiled.snapshot.data.length + compiled.snapshot.heap.length
}

import { createHash } from 'node:crypto'
import { fromLatin1 } from '../../../core/base/bytes.ts'
import { BIT } from './bits.ts'
import { CMSGPACK } from './cmsgpack.ts'
import { decodeJson } from './json-decoder.ts'
import { encodeJson } from './json-encoder.ts'
import { JSON_DEFAULTS, settingFunctions } from './json-settings.ts'
import { LuaMemory } from './memory.ts'
import { ReplyReader } from './replies.ts'
import { type HostFunction, LuaStack, Type } from './stack.ts'
import { STRUCT } from './struct.ts'

/** The cost of passing a command and each of its arguments to the store, in ns. The store charges for the rest. */
const COMMAND_WORK = 200
const ARGUMENT_WORK = 100
/** The extra cost of an error reply, in ns: it usually involves a thrown exception. */
const ERROR_WORK = 8000
/** The cost of a SHA-1, and of each of its bytes, in ns. */
const SHA1_WORK = 2000
const SHA1_BYTE_WORK = 2

/** The input of a script. */
export interface ScriptInput {
  readonly text: Uint8Array
  /** The SHA-1 of the text. */
  readonly name: Uint8Array
  readonly keys: readonly Uint8Array[]
  readonly args: readonly Uint8Array[]
  /** The seed of `math.random`. */
  readonly seed: number
  /** The RESP version of the script's reply: 2 or 3. */
  readonly version: number
  /**
   * Runs a Redis command, which charges the meter itself. The arguments are valid only during the call. Throws to abort
   * the script: see `ScriptAbort`.
   *
   * @param version the RESP version of the reply
   * @param isUsed false if the script discards the reply
   * @returns the RESP reply, which must stay valid until the next call
   */
  call(args: Uint8Array[], version: number, isUsed: boolean): Uint8Array
}

const NO_COMMAND = Buffer.from('-ERR Please specify at least one argument for this redis lib call\r\n')
const WRONG_ARGUMENT = Buffer.from('-ERR Lua redis lib command arguments must be strings or integers\r\n')

/**
 * The functions that scripts call outside of Lua: commands, and the libraries that Redis implements in C.
 *
 * Written in Lua, those would cost dozens of steps per byte. Each function charges for every value and byte, keeps
 * nested data on the Lua stack instead of recursing, and never catches an exception.
 */
export class ScriptHost {
  readonly memory: LuaMemory = new LuaMemory((L, number) => {
    this.stack.L = L
    return (this.#functions[number] as HostFunction)(this.stack)
  })
  readonly stack: LuaStack = new LuaStack(this.memory)
  /** The RESP version in which the script receives replies. */
  version = 2
  readonly #functions: HostFunction[] = []
  readonly #replies = new ReplyReader(this.stack)
  readonly #json = { ...JSON_DEFAULTS }
  #input: ScriptInput | null = null

  begin(input: ScriptInput): void {
    this.#input = input
  }

  /** Ends a run, however it went. What a script has configured ends with it. */
  end(): void {
    this.#input = null
    this.version = 2
    Object.assign(this.#json, JSON_DEFAULTS)
    this.stack.output.reset()
  }

  /** Pushes a table of all libraries by name. Only prelude.ts sees the library `host`. */
  pushLibraries(): void {
    const { stack } = this
    const json = this.#json
    const libraries: Record<string, Readonly<Record<string, HostFunction>>> = {
      bit: BIT,
      cmsgpack: CMSGPACK,
      struct: STRUCT,
      cjson: {
        ...settingFunctions(json),
        encode: () => encodeJson(stack, json),
        decode: () => decodeJson(stack, json),
      },
      host: {
        call: () => (this.#call() ? stack.raise() : 1),
        pcall: () => {
          this.#call()
          return 1
        },
        sha1: () => this.#sha1(stack.coerce(1) ? stack.bytes(1) : ''),
        name: () => this.#sha1((this.#input as ScriptInput).text),
        null: () => {
          stack.pushNull()
          return 1
        },
        setresp: () => {
          this.version = stack.number(1)
          return 0
        },
      },
    }
    stack.pushTable()
    for (const [library, functions] of Object.entries(libraries)) {
      stack.pushText(library)
      stack.pushTable()
      for (const [name, run] of Object.entries(functions)) {
        stack.pushText(name)
        stack.pushNumber(this.#functions.push(run) - 1)
        this.memory.lua.pushHostFunction(stack.L)
        stack.setField()
      }
      stack.setField()
    }
  }

  /** Runs the command on the stack, and pushes its reply. Returns whether the reply is an error. */
  #call(): boolean {
    const reply = this.#reply()
    // The arguments may fill the stack, and a nested reply needs room on it.
    this.stack.pop(this.stack.size)
    const isError = this.#replies.push(reply)
    if (isError) this.memory.spend(ERROR_WORK)
    return isError
  }

  #reply(): Uint8Array {
    const { stack, memory } = this
    const count = stack.size
    memory.spend(COMMAND_WORK + ARGUMENT_WORK * count)
    const args = new Array<Uint8Array>(count)
    for (let index = 1; index <= count; index++) {
      const type = stack.type(index)
      if (type !== Type.string && type !== Type.number) return WRONG_ARGUMENT
      // A number keeps all its digits, which `tostring` would not. Adding 0 turns -0 into 0, as Redis does.
      const arg =
        type === Type.string ? stack.bytes(index) : fromLatin1(memory.shortestText(stack.number(index) + 0, '-nan'))
      memory.spend(arg.length)
      args[index - 1] = arg
    }
    return count === 0 ? NO_COMMAND : (this.#input as ScriptInput).call(args, this.version, stack.usesResults)
  }

  #sha1(text: Uint8Array | string): number {
    this.memory.spend(SHA1_WORK + SHA1_BYTE_WORK * text.length)
    this.stack.pushText(createHash('sha1').update(text).digest('hex'))
    return 1
  }
}

import { createHash } from 'node:crypto'
import { bits, neededNumbers } from './bits.ts'
import { LuaMemory } from './memory.ts'
import { ReplyReader } from './replies.ts'

/** The host functions that scripts call. */
const Callee = { ask: 0, call: 1, pcall: 2 } as const
/** The requests that the first argument selects, numbered as in prelude.ts. */
const HostRequest = { input: 1, text: 2, name: 3, sha1: 4, speak: 5, bit: 16 } as const

/** The Lua type codes of arguments. */
const Type = { none: -1, number: 3, string: 4 } as const

/** The steps charged per command and per argument. Argument and reply bytes are charged by `BYTES_PER_STEP`. */
const COMMAND_STEPS = 50
const ARGUMENT_STEPS = 10
/** The extra steps for an error reply, which usually involves a thrown exception. */
const ERROR_STEPS = 2000
/** Extra steps for a numeric argument that is not a safe integer: formatting its 17 digits takes 1 to 2 µs. */
const FLOAT_ARGUMENT_STEPS = 300
const BYTES_PER_STEP = 8
/** The value bytes read or written per step: some commands inspect each byte, others copy and hash it. */
export const VALUE_BYTES_PER_STEP = 8

/** The input of a script. */
export interface ScriptInput {
  readonly text: Uint8Array
  /** The SHA-1 of the text. */
  readonly name: Uint8Array
  /** True if the compilation steps have already been charged. */
  readonly isPaid: boolean
  readonly keys: readonly Uint8Array[]
  readonly args: readonly Uint8Array[]
  /** The seed of `math.random`. */
  readonly seed: number
  /** The RESP version of the script's reply: 2 or 3. */
  readonly version: number
  /**
   * Runs a Redis command. The arguments are valid only during the call. Throws to abort the script: see `ScriptAbort`.
   *
   * @param version the RESP version of the reply
   */
  call(args: Buffer[], version: number): CallResult
}

/** The reply and the cost of a command that a script called. */
export interface CallResult {
  readonly reply: Uint8Array
  /** The value bytes read or written, which are charged as steps. */
  readonly bytes: number
}

const NO_COMMAND = refused('Please specify at least one argument for this redis lib call')
const WRONG_ARGUMENT = refused('Lua redis lib command arguments must be strings or integers')

function refused(why: string): CallResult {
  return { reply: Buffer.from(`-ERR ${why}\r\n`), bytes: 0 }
}

/** Implements the host functions that scripts call. Arguments and results are passed on the Lua stack. */
export class ScriptHost {
  readonly memory = new LuaMemory((L, called) => this.#dispatch(L, called))
  readonly #replies = new ReplyReader(this.memory)
  #run: ScriptInput | null = null
  /** The RESP version in which the script receives replies. */
  #version = 2

  begin(run: ScriptInput): void {
    this.#run = run
    this.#version = 2
  }

  /** @returns the number of results, negative if the last one is an error to raise */
  #dispatch(L: number, called: number): number {
    if (called === Callee.ask) return this.#serveRequest(L, this.#run as ScriptInput)
    return this.#call(L, this.#run as ScriptInput) && called === Callee.call ? -1 : 1
  }

  #serveRequest(L: number, run: ScriptInput): number {
    const { memory } = this
    const request = memory.lua.lua_tonumber(L, 1)
    switch (request) {
      case HostRequest.input:
        this.#push(L, run.keys)
        this.#push(L, run.args)
        memory.lua.lua_pushnumber(L, run.seed)
        memory.lua.lua_pushnumber(L, run.version)
        return 4
      case HostRequest.text:
        memory.push(L, run.text)
        return 1
      case HostRequest.name:
        return this.#sha1(L, run.text)
      case HostRequest.sha1:
        return this.#sha1(L, memory.text(L, 2) ?? new Uint8Array(0))
      case HostRequest.speak:
        this.#version = memory.lua.lua_tonumber(L, 2)
        return 0
      default:
        return this.#bits(L, request - HostRequest.bit - 1)
    }
  }

  /** Charges steps, and aborts the script like a trap if none are left. */
  #charge(count: number): void {
    const { steps } = this.memory.lua
    steps.value -= Math.ceil(count)
    if (steps.value < 0) throw new WebAssembly.RuntimeError('no steps are left')
  }

  /** Runs the command on the stack, and pushes its reply. Returns whether the reply is an error. */
  #call(L: number, run: ScriptInput): boolean {
    const { memory } = this
    const count = memory.lua.lua_gettop(L)
    const args: Buffer[] = []
    let size = 0
    for (let at = 1; at <= count; at++) {
      const arg = this.#argument(L, at)
      if (arg === null) break
      args.push(arg)
      size += arg.length
    }
    this.#charge(COMMAND_STEPS + ARGUMENT_STEPS * count + size / BYTES_PER_STEP)
    const areValid = args.length === count
    const refusal = areValid ? NO_COMMAND : WRONG_ARGUMENT
    const { reply, bytes } = areValid && count > 0 ? run.call(args, this.#version) : refusal
    this.#charge(bytes / VALUE_BYTES_PER_STEP + reply.length / BYTES_PER_STEP)
    const isError = this.#replies.push(L, reply)
    if (isError) this.#charge(ERROR_STEPS)
    return isError
  }

  /** Converts a command argument; a number keeps all its digits. Returns null unless it is a string or a number. */
  #argument(L: number, index: number): Buffer | null {
    const { memory } = this
    const type = memory.lua.lua_type(L, index)
    if (type !== Type.number) return type === Type.string ? memory.text(L, index) : null
    const number = memory.lua.lua_tonumber(L, index)
    if (!Number.isSafeInteger(number)) this.#charge(FLOAT_ARGUMENT_STEPS)
    return Buffer.from(numberText(number))
  }

  #push(L: number, texts: readonly Uint8Array[]): void {
    const { memory } = this
    memory.lua.lua_createtable(L, texts.length, 0)
    for (const [at, text] of texts.entries()) {
      memory.push(L, text)
      memory.lua.lua_rawseti(L, -2, at + 1)
    }
  }

  #sha1(L: number, text: Uint8Array): number {
    this.#charge(COMMAND_STEPS + text.length)
    this.memory.push(L, Buffer.from(createHash('sha1').update(text).digest('hex')))
    return 1
  }

  /** Pushes the result of a bit operation, or nil and the index of the first argument that is not a number. */
  #bits(L: number, operation: number): number {
    const { memory } = this
    const { lua } = memory
    const numbers: number[] = []
    const count = Math.max(lua.lua_gettop(L) - 1, neededNumbers(operation))
    for (let at = 1; at <= count; at++) {
      const number = lua.lua_tonumber(L, at + 1)
      if (number === 0 && !this.#isZero(L, at + 1)) {
        lua.lua_settop(L, lua.lua_gettop(L) + 1)
        lua.lua_pushnumber(L, at)
        return 2
      }
      numbers.push(number)
    }
    const result = bits(operation, numbers)
    if (typeof result === 'number') lua.lua_pushnumber(L, result)
    else memory.push(L, Buffer.from(result))
    return 1
  }

  /** Distinguishes a real zero from the 0 that `lua_tonumber` returns for non-numbers. */
  #isZero(L: number, index: number): boolean {
    const type = this.memory.lua.lua_type(L, index)
    if (type !== Type.string) return type === Type.number
    const text = this.memory.text(L, index)?.toString('latin1') ?? ''
    return text.trim() !== '' && Number(text) === 0
  }
}

/** Formats a number like `%.17g`. */
export function numberText(number: number): string {
  if (Number.isSafeInteger(number)) return Object.is(number, -0) ? '-0' : String(number)
  if (!Number.isFinite(number)) return Number.isNaN(number) ? '-nan' : number > 0 ? 'inf' : '-inf'
  const [digits = '', exponent] = number.toExponential(16).split('e')
  const power = Number(exponent)
  if (power >= -4 && power < 17) return trimmed(number.toPrecision(17))
  return `${trimmed(digits)}e${power < 0 ? '-' : '+'}${String(Math.abs(power)).padStart(2, '0')}`
}

function trimmed(digits: string): string {
  return digits.includes('.') ? digits.replace(/\.?0+$/, '') : digits
}

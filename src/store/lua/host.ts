import { createHash } from 'node:crypto'
import { bits, neededNumbers } from './bits.ts'
import { LuaMemory } from './memory.ts'
import { ReplyReader } from './replies.ts'

/** The functions that scripts call. */
const Callee = { ask: 0, call: 1, pcall: 2 } as const
/** What they ask, by the first argument, as prelude.ts numbers it. */
const Question = { input: 1, text: 2, name: 3, sha1: 4, speak: 5, bit: 16 } as const

/** The types of Lua that scripts pass. */
const Type = { none: -1, number: 3, string: 4 } as const

/** Steps that a command costs, and each of its arguments; so many bytes of these and of its reply cost one more. */
const COMMAND_STEPS = 50
const ARGUMENT_STEPS = 10
/** More of them if it is refused, mostly by an error that is thrown. */
const ERROR_STEPS = 2000
/** Extra steps for a numeric argument that is not a safe integer: formatting its 17 digits takes 1 to 2 µs. */
const FLOAT_ARGUMENT_STEPS = 300
const BYTES_PER_STEP = 8
/** The same for values in the store: some commands look at each byte, others copy and hash it. */
export const VALUE_BYTES_PER_STEP = 8

/** What a script runs with. */
export interface Run {
  readonly text: Uint8Array
  /** The SHA-1 of the text. */
  readonly name: Uint8Array
  /** What compiling takes was paid before. */
  readonly isPaid: boolean
  readonly keys: readonly Uint8Array[]
  readonly args: readonly Uint8Array[]
  /** Where `math.random` begins. */
  readonly seed: number
  /** The version of the protocol in which the result is written: 2 or 3. */
  readonly version: number
  /**
   * Does a command of Redis. The arguments are valid during the call. Throws to end the script: see `CutOff`.
   * @param version of the protocol in which the reply is written
   */
  call(args: Buffer[], version: number): Called
}

/** What a command did. */
export interface Called {
  readonly reply: Uint8Array
  /** Of values that it read or wrote: they cost steps. */
  readonly bytes: number
}

const NO_COMMAND = refused('Please specify at least one argument for this redis lib call')
const WRONG_ARGUMENT = refused('Lua redis lib command arguments must be strings or integers')

function refused(why: string): Called {
  return { reply: Buffer.from(`-ERR ${why}\r\n`), bytes: 0 }
}

/** Does what a script calls. Arguments and results are on the stack of Lua. */
export class ScriptHost {
  readonly memory = new LuaMemory((L, called) => this.#answer(L, called))
  readonly #replies = new ReplyReader(this.memory)
  #run: Run | null = null
  /** The version of the protocol in which the script gets its replies. */
  #version = 2

  begin(run: Run): void {
    this.#run = run
    this.#version = 2
  }

  /** @returns the number of results, negative if the last one is an error to raise */
  #answer(L: number, called: number): number {
    if (called === Callee.ask) return this.#tell(L, this.#run as Run)
    return this.#call(L, this.#run as Run) && called === Callee.call ? -1 : 1
  }

  #tell(L: number, run: Run): number {
    const { memory } = this
    const question = memory.lua.lua_tonumber(L, 1)
    switch (question) {
      case Question.input:
        this.#push(L, run.keys)
        this.#push(L, run.args)
        memory.lua.lua_pushnumber(L, run.seed)
        memory.lua.lua_pushnumber(L, run.version)
        return 4
      case Question.text:
        memory.push(L, run.text)
        return 1
      case Question.name:
        return this.#sha1(L, run.text)
      case Question.sha1:
        return this.#sha1(L, memory.text(L, 2) ?? new Uint8Array(0))
      case Question.speak:
        this.#version = memory.lua.lua_tonumber(L, 2)
        return 0
      default:
        return this.#bits(L, question - Question.bit - 1)
    }
  }

  /** Ends the script like a trap if its steps are spent. */
  #pay(count: number): void {
    const { steps } = this.memory.lua
    steps.value -= Math.ceil(count)
    if (steps.value < 0) throw new WebAssembly.RuntimeError('no steps are left')
  }

  /** Does the command on the stack, and pushes its reply; returns whether it is an error. */
  #call(L: number, run: Run): boolean {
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
    this.#pay(COMMAND_STEPS + ARGUMENT_STEPS * count + size / BYTES_PER_STEP)
    const isWhole = args.length === count
    const refusal = isWhole ? NO_COMMAND : WRONG_ARGUMENT
    const { reply, bytes } = isWhole && count > 0 ? run.call(args, this.#version) : refusal
    this.#pay(bytes / VALUE_BYTES_PER_STEP + reply.length / BYTES_PER_STEP)
    const isError = this.#replies.push(L, reply)
    if (isError) this.#pay(ERROR_STEPS)
    return isError
  }

  /** As a command gets it: a number with all its digits. Null for what is neither a string nor a number. */
  #argument(L: number, index: number): Buffer | null {
    const { memory } = this
    const type = memory.lua.lua_type(L, index)
    if (type !== Type.number) return type === Type.string ? memory.text(L, index) : null
    const number = memory.lua.lua_tonumber(L, index)
    if (!Number.isSafeInteger(number)) this.#pay(FLOAT_ARGUMENT_STEPS)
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
    this.#pay(COMMAND_STEPS + text.length)
    this.memory.push(L, Buffer.from(createHash('sha1').update(text).digest('hex')))
    return 1
  }

  /** The result; or nothing, and the position of the argument that is no number. */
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

  /** `lua_tonumber` gives 0 for what is no number. */
  #isZero(L: number, index: number): boolean {
    const type = this.memory.lua.lua_type(L, index)
    if (type !== Type.string) return type === Type.number
    const text = this.memory.text(L, index)?.toString('latin1') ?? ''
    return text.trim() !== '' && Number(text) === 0
  }
}

/** As `%.17g` writes it. */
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

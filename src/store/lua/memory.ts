import { luaWasm } from './generated/lua-wasm.ts'

/** As scripts/lua/build.mjs has it: where the stack of C ends, and where `sbrk` keeps the end of the heap. */
const STACK_BOTTOM = 20_512
const HEAP_END = 16_344
/** Behind the heap is room through which strings pass. */
const PASSAGE = 239 << 16
const PASSAGE_BYTES = 17 << 16

/** The stack of C ends here; the heap begins. Deeper calls than it holds are the end of a script. */
const STACK_TOP = STACK_BOTTOM + (384 << 10)

/** A pointer to Lua's state, or to bytes. */
type Pointer = number

/** The functions of Lua's C interface that the host uses; they are described in the manual of Lua 5.1. */
export interface LuaExports {
  readonly memory: WebAssembly.Memory
  /** What is left of the budget. Negative: it was spent, and the script ended with a trap. */
  readonly steps: WebAssembly.Global<'i32'>
  /** The stack of C: its end, which grows downwards, and the lowest place that it had. */
  readonly stack: WebAssembly.Global<'i32'>
  readonly lowest: WebAssembly.Global<'i32'>
  construct(): void
  luaL_newstate(): Pointer
  luaL_openlibs(L: Pointer): void
  luaL_loadbuffer(L: Pointer, text: Pointer, size: number, name: Pointer): number
  lua_pcall(L: Pointer, args: number, results: number, handler: number): number
  lua_gettop(L: Pointer): number
  lua_settop(L: Pointer, top: number): void
  lua_type(L: Pointer, index: number): number
  lua_tolstring(L: Pointer, index: number, size: Pointer): Pointer
  lua_tonumber(L: Pointer, index: number): number
  lua_checkstack(L: Pointer, size: number): number
  lua_pushlstring(L: Pointer, text: Pointer, size: number): void
  lua_pushnumber(L: Pointer, value: number): void
  lua_pushboolean(L: Pointer, value: number): void
  lua_createtable(L: Pointer, elements: number, fields: number): void
  lua_rawset(L: Pointer, index: number): void
  lua_rawseti(L: Pointer, index: number, at: number): void
}

/** A memory as of one moment. */
export interface MemoryImage {
  readonly data: Uint8Array
  readonly heap: Uint8Array
}

/** Thrown while Lua calls its host: the script ends with this reply, whatever it catches, and must be undone. */
export class CutOff extends Error {
  readonly reply: Uint8Array

  constructor(reply: Uint8Array) {
    super()
    this.reply = reply
  }
}

let module: WebAssembly.Module | null = null
const code = () => Buffer.from(luaWasm, 'base64')

/** Compiles Lua in the background; otherwise the first {@link LuaMemory} waits for that. */
export async function compileLua(): Promise<void> {
  module ??= await WebAssembly.compile(code())
}

/**
 * One Lua with its memory. Whatever runs in it, {@link restore} makes it what it was: so a script finds the same
 * addresses, and takes the same steps, at every replica.
 */
export class LuaMemory {
  readonly lua: LuaExports
  readonly #bytes: Buffer
  readonly #words: Uint32Array

  /**
   * @param call a script calls one of the functions of the host, by its number: the arguments are on the stack. Returns
   *   the number of results that it pushed; negative to raise the last one as an error
   */
  constructor(call: (L: Pointer, number: number) => number) {
    module ??= new WebAssembly.Module(code())
    this.lua = new WebAssembly.Instance(module, { host: { call } }).exports as unknown as LuaExports
    this.#bytes = Buffer.from(this.lua.memory.buffer)
    this.#words = new Uint32Array(this.lua.memory.buffer)
    this.#words[HEAP_END >> 2] = STACK_TOP
    this.#emptyStack()
  }

  capture(): MemoryImage {
    const copy = (start: number, end: number) => Uint8Array.from(this.#bytes.subarray(start, end))
    return { data: copy(0, STACK_BOTTOM), heap: copy(STACK_TOP, this.#heapEnd) }
  }

  /** Makes the memory that of the image. Only what was used since then is written. */
  restore({ data, heap }: MemoryImage): void {
    const bytes = this.#bytes
    const end = this.#heapEnd
    bytes.fill(0, this.lua.lowest.value, STACK_TOP)
    bytes.set(data)
    bytes.set(heap, STACK_TOP)
    if (end > STACK_TOP + heap.length) bytes.fill(0, STACK_TOP + heap.length, end)
    this.#emptyStack()
  }

  #emptyStack(): void {
    this.lua.stack.value = STACK_TOP
    this.lua.lowest.value = STACK_TOP
  }

  get #heapEnd(): number {
    return this.#words[HEAP_END >> 2] as number
  }

  /** A string on the stack of Lua, or a number as text: a view, valid until Lua goes on; null for anything else. */
  text(L: Pointer, index: number): Buffer | null {
    const start = this.lua.lua_tolstring(L, index, PASSAGE)
    return start === 0 ? null : this.#bytes.subarray(start, start + (this.#words[PASSAGE >> 2] as number))
  }

  /** Puts a string on the stack of Lua. */
  push(L: Pointer, bytes: Uint8Array): void {
    this.lua.lua_pushlstring(L, this.#pass(bytes), bytes.length)
  }

  /** Puts the function that a text of Lua is on the stack; returns whether it could be compiled. */
  load(L: Pointer, text: Uint8Array): boolean {
    const start = this.#pass(text)
    this.#bytes[start + text.length] = 0
    return this.lua.luaL_loadbuffer(L, start, text.length, start + text.length) === 0
  }

  #pass(bytes: Uint8Array): Pointer {
    // No value is so long, but an error that names one may be.
    if (bytes.length >= PASSAGE_BYTES) {
      throw new CutOff(Buffer.from(`-ERR script ended and undone: it got a string of ${bytes.length} bytes\r\n`))
    }
    this.#bytes.set(bytes, PASSAGE)
    return PASSAGE
  }
}

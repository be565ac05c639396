import { luaWasm } from './generated/lua-wasm.ts'

/** Addresses from scripts/lua/build.mjs: the bottom of the C stack, and where `sbrk` stores the end of the heap. */
const STACK_BOTTOM = 20_512
const HEAP_END = 16_344
/** A buffer after the heap, through which strings are passed to Lua. */
const TRANSFER_AT = 239 << 16
const TRANSFER_BYTES = 17 << 16

/** The top of the C stack, and the start of the heap. A script that overflows this stack is aborted. */
const STACK_TOP = STACK_BOTTOM + (384 << 10)

/** A pointer to Lua's state, or to bytes. */
type Pointer = number

/** The functions of the Lua C API that the host uses. The Lua 5.1 manual describes them. */
export interface LuaExports {
  readonly memory: WebAssembly.Memory
  /** The remaining step budget. It is negative if the budget ran out and the script trapped. */
  readonly steps: WebAssembly.Global<'i32'>
  /** The C stack pointer, which grows downwards, and the lowest value that it has had. */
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

/** A point-in-time copy of the Lua memory. */
export interface MemorySnapshot {
  readonly data: Uint8Array
  readonly heap: Uint8Array
}

/**
 * Thrown by a host function to abort the script with this reply. Lua cannot catch it, and the script is rolled back.
 */
export class ScriptAbort extends Error {
  readonly reply: Uint8Array

  constructor(reply: Uint8Array) {
    super()
    this.reply = reply
  }
}

let module: WebAssembly.Module | null = null
const code = () => Buffer.from(luaWasm, 'base64')

/** Compiles the Lua module in the background. Otherwise the first {@link LuaMemory} compiles it synchronously. */
export async function compileLua(): Promise<void> {
  module ??= await WebAssembly.compile(code())
}

/**
 * A Lua instance with its memory. {@link restore} resets the memory whatever ran before, so a script sees the same
 * addresses and takes the same steps on every replica.
 */
export class LuaMemory {
  readonly lua: LuaExports
  readonly #bytes: Buffer
  readonly #words: Uint32Array

  /**
   * @param call invoked when a script calls the host function with this number, with the arguments on the stack. It
   * returns the number of results that it pushed, or a negative number to raise the last one as an error.
   */
  constructor(call: (L: Pointer, number: number) => number) {
    module ??= new WebAssembly.Module(code())
    this.lua = new WebAssembly.Instance(module, { host: { call } }).exports as unknown as LuaExports
    this.#bytes = Buffer.from(this.lua.memory.buffer)
    this.#words = new Uint32Array(this.lua.memory.buffer)
    this.#words[HEAP_END >> 2] = STACK_TOP
    this.#emptyStack()
  }

  capture(): MemorySnapshot {
    const copy = (start: number, end: number) => Uint8Array.from(this.#bytes.subarray(start, end))
    return { data: copy(0, STACK_BOTTOM), heap: copy(STACK_TOP, this.#heapEnd) }
  }

  /** Resets the memory to the snapshot. Only the regions that were used are written. */
  restore({ data, heap }: MemorySnapshot): void {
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

  /** A view of a string or number on the Lua stack as text, valid until Lua runs again; null for other types. */
  text(L: Pointer, index: number): Buffer | null {
    const start = this.lua.lua_tolstring(L, index, TRANSFER_AT)
    return start === 0 ? null : this.#bytes.subarray(start, start + (this.#words[TRANSFER_AT >> 2] as number))
  }

  /** Pushes a string onto the Lua stack. */
  push(L: Pointer, bytes: Uint8Array): void {
    this.lua.lua_pushlstring(L, this.#pass(bytes), bytes.length)
  }

  /** Compiles Lua source and pushes the resulting function. Returns whether it compiled. */
  load(L: Pointer, text: Uint8Array): boolean {
    const start = this.#pass(text)
    this.#bytes[start + text.length] = 0
    return this.lua.luaL_loadbuffer(L, start, text.length, start + text.length) === 0
  }

  #pass(bytes: Uint8Array): Pointer {
    // No value is this long, but an error message that quotes one may be.
    if (bytes.length >= TRANSFER_BYTES) {
      throw new ScriptAbort(Buffer.from(`-ERR script ended and undone: it got a string of ${bytes.length} bytes\r\n`))
    }
    this.#bytes.set(bytes, TRANSFER_AT)
    return TRANSFER_AT
  }
}

import { copyBytes } from '../../../core/base/bytes.ts'
import { TRANSFER_AT } from './generated/lua-wasm.ts'
import type { LuaMemory, Pointer } from './memory.ts'
import { Output } from './output.ts'

/** The type codes of Lua values. `none` is the type of a missing argument. */
export const Type = { none: -1, nil: 0, boolean: 1, lightUserdata: 2, number: 3, string: 4, table: 5 } as const
const TYPE_NAMES = ['nil', 'boolean', 'userdata', 'number', 'string', 'table', 'function', 'userdata', 'thread']

/** The layouts that scripts/lua/glue.c asserts: the stack pointers of a state, its call, a value, and a string. */
const [TOP, BASE] = [8, 12]
const [CALL, WANTED_RESULTS] = [20, 16]
const [TYPE_TAG, VALUE_BYTES] = [8, 16]
const [STRING_LENGTH, STRING_BYTES] = [12, 16]

/** The size of the buffer at `TRANSFER_AT`, through which short strings are passed to Lua. */
const TRANSFER_BYTES = 4096

/** The cost of converting one value between Lua and the host, in ns, besides the steps that Lua takes for it. */
export const VALUE_WORK = 40

/** The bits of the only NaN that Lua sees, as in scripts/lua/instrument.mjs. */
const NAN_BITS = 0xfff8n << 48n

/**
 * A function that scripts can call. Like a C function of Lua, it finds its arguments on the stack, and returns the
 * number of results that it has pushed. It must not recurse deeply: the native stack differs between replicas.
 */
export type HostFunction = (stack: LuaStack) => number

/**
 * The stack of the running Lua function. As in Lua's C API, index 1 is the first argument and -1 is the top. A host
 * function may push 20 values; beyond that it needs {@link hasRoom}. No method calls a metamethod.
 *
 * The methods that raise a Lua error throw a WebAssembly exception, which no JavaScript may catch.
 */
export class LuaStack {
  readonly memory: LuaMemory
  /** The buffer in which host functions build strings. */
  readonly output: Output
  /** The running coroutine. */
  L: Pointer = 0

  constructor(memory: LuaMemory) {
    this.memory = memory
    this.output = new Output(memory)
  }

  #word(at: Pointer): number {
    return this.memory.view.getInt32(at, true)
  }

  #slot(index: number): Pointer {
    return index > 0
      ? this.#word(this.L + BASE) + VALUE_BYTES * (index - 1)
      : this.#word(this.L + TOP) + VALUE_BYTES * index
  }

  /** The number of values on the stack. */
  get size(): number {
    return (this.#word(this.L + TOP) - this.#word(this.L + BASE)) / VALUE_BYTES
  }

  /** Whether the caller of the running function takes its results, which a call as a statement does not. */
  get usesResults(): boolean {
    return this.#word(this.#word(this.L + CALL) + WANTED_RESULTS) !== 0
  }

  /** Drops values or pushes nils until the stack has this size. */
  resize(size: number): void {
    this.memory.lua.lua_settop(this.L, size)
  }

  pop(count = 1): void {
    this.memory.view.setInt32(this.L + TOP, this.#slot(-count), true)
  }

  /** Makes room for more values. Returns false if the stack would exceed Lua's limit of 8,000. */
  hasRoom(count: number): boolean {
    return this.memory.lua.lua_checkstack(this.L, count) !== 0
  }

  type(index: number): number {
    const slot = this.#slot(index)
    return slot < this.#word(this.L + TOP) ? this.#word(slot + TYPE_TAG) : Type.none
  }

  typeName(index: number): string {
    return TYPE_NAMES[this.type(index)] ?? 'no value'
  }

  /** Reads a value that is known to be a boolean. */
  boolean(index: number): boolean {
    return this.#word(this.#slot(index)) !== 0
  }

  /** Reads a value that is known to be a number. */
  number(index: number): number {
    return this.memory.view.getFloat64(this.#slot(index), true)
  }

  /** The address of a value that is known to be a string. A zero byte follows the string. */
  start(index: number): Pointer {
    return this.#word(this.#slot(index)) + STRING_BYTES
  }

  /** The length of a value that is known to be a string. */
  length(index: number): number {
    return this.#word(this.#word(this.#slot(index)) + STRING_LENGTH)
  }

  /** A view of a value that is known to be a string, valid until Lua allocates. */
  bytes(index: number): Uint8Array {
    const string = this.#word(this.#slot(index))
    return this.memory.views.of(string + STRING_BYTES, this.#word(string + STRING_LENGTH))
  }

  /** Decodes a value that is known to be a string, one character per byte, up to a maximum length. */
  text(index: number, maxLength: number): string {
    const start = this.start(index)
    return this.memory.bytes.toString('latin1', start, start + Math.min(this.length(index), maxLength))
  }

  /** False if a value that is known to be a table has only array elements. */
  mayHaveFields(index: number): boolean {
    return this.memory.lua.mayHaveFields(this.#slot(index)) !== 0
  }

  /** Whether a value is a number, or a string that converts to one. */
  isNumeric(index: number): boolean {
    return this.memory.lua.lua_isnumber(this.L, index) !== 0
  }

  /** Converts a number to a string in place. Returns whether the value is a string now. */
  coerce(index: number): boolean {
    return this.memory.lua.lua_tolstring(this.L, index, 0) !== 0
  }

  /** Converts an argument to a string in place, or raises an error. */
  checkString(index: number): void {
    this.memory.lua.luaL_checklstring(this.L, index, 0)
  }

  /** Converts an argument to a number, or raises an error. */
  checkNumber(index: number): number {
    return this.type(index) === Type.number ? this.number(index) : this.memory.lua.luaL_checknumber(this.L, index)
  }

  /** Converts an argument to a 32-bit integer, or raises an error. With `fallback` the argument is optional. */
  checkInteger(index: number, fallback?: number): number {
    if (fallback !== undefined && this.type(index) <= Type.nil) return fallback
    return this.memory.lua.checkInteger(this.L, index)
  }

  /** Pushes a value of this type, and returns the address of its contents. */
  #push(type: number): Pointer {
    const { view } = this.memory
    const slot = this.#word(this.L + TOP)
    view.setInt32(slot + TYPE_TAG, type, true)
    view.setInt32(this.L + TOP, slot + VALUE_BYTES, true)
    return slot
  }

  pushNil(): void {
    this.#push(Type.nil)
  }

  /** Pushes `cjson.null`. */
  pushNull(): void {
    this.memory.view.setInt32(this.#push(Type.lightUserdata), 0, true)
  }

  pushBoolean(value: boolean): void {
    this.memory.view.setInt32(this.#push(Type.boolean), value ? 1 : 0, true)
  }

  pushNumber(number: number): void {
    const slot = this.#push(Type.number)
    if (Number.isNaN(number)) this.memory.view.setBigUint64(slot, NAN_BITS, true)
    else this.memory.view.setFloat64(slot, number, true)
  }

  pushCopy(index: number): void {
    const slot = this.#slot(index)
    this.memory.bytes.copyWithin(this.#push(Type.nil), slot, slot + VALUE_BYTES)
  }

  /** Pushes bytes from outside the Lua memory as a string. */
  pushBytes(bytes: Uint8Array, start = 0, end = bytes.length): void {
    const { memory } = this
    const length = end - start
    const copy = length <= TRANSFER_BYTES ? TRANSFER_AT : memory.lua.malloc(length)
    copyBytes(bytes, start, end, memory.bytes, copy)
    this.pushPart(copy, length)
    if (copy !== TRANSFER_AT) memory.lua.free(copy)
  }

  /** Pushes bytes of the Lua memory as a string, such as a part of a string that is on the stack. */
  pushPart(start: Pointer, length: number): void {
    this.memory.lua.lua_pushlstring(this.L, start, length)
  }

  /** Pushes a short string of one-byte characters. */
  pushText(text: string): void {
    this.memory.writeText(TRANSFER_AT, text)
    this.pushPart(TRANSFER_AT, text.length)
  }

  /** Pushes the contents of {@link output} as a string. */
  pushOutput(): void {
    this.pushBytes(this.output.bytes, 0, this.output.length)
  }

  /** Pushes an empty table with room for so many array elements and other fields. */
  pushTable(elements = 0, fields = 0): void {
    this.memory.lua.lua_createtable(this.L, elements, fields)
  }

  /** Pushes `table[at]`. */
  pushElement(table: number, at: number): void {
    this.memory.lua.lua_rawgeti(this.L, table, at)
  }

  /** Pushes `table[name]`, and returns its type. */
  pushField(table: number, name: string): number {
    this.pushText(name)
    this.memory.lua.lua_rawget(this.L, table < 0 ? table - 1 : table)
    return this.type(-1)
  }

  /** Pops a value into element `at` of the table below it. */
  setElement(at: number): void {
    this.memory.lua.lua_rawseti(this.L, -2, at)
  }

  /** Pops a key and a value into the table below them. Raises an error if the key is nil or NaN. */
  setField(): void {
    this.memory.lua.lua_rawset(this.L, -3)
  }

  /**
   * Iterates over the table below the top: replaces the key on top (nil at first) with the next key and its value.
   * After the last key it pops that key and returns false.
   */
  next(): boolean {
    return this.memory.lua.lua_next(this.L, -2) !== 0
  }

  /** Moves the top value down to this index. */
  insert(index: number): void {
    this.memory.lua.lua_insert(this.L, index)
  }

  /** Raises the top value as an error. */
  raise(): never {
    return this.memory.lua.lua_error(this.L)
  }

  /** Raises an error with a short message, prefixed by the line of the script that called the running function. */
  fail(message: string): never {
    const [args, format, text] = [TRANSFER_AT, TRANSFER_AT + 4, TRANSFER_AT + 8]
    this.memory.view.setInt32(args, text, true)
    this.memory.writeText(format, '%s')
    this.memory.writeText(text, message)
    return this.memory.lua.luaL_error(this.L, format, args)
  }

  /** Raises the error `bad argument #index to 'function' (problem)`. */
  failArgument(index: number, problem: string): never {
    this.memory.writeText(TRANSFER_AT, problem)
    return this.memory.lua.luaL_argerror(this.L, index, TRANSFER_AT)
  }

  /** Like {@link hasRoom}, but raises a stack overflow with this explanation. */
  checkRoom(count: number, explanation: string): void {
    if (!this.hasRoom(count)) this.fail(`stack overflow (${explanation})`)
  }
}

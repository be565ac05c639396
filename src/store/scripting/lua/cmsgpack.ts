import type { Pointer } from './memory.ts'
import type { Output } from './output.ts'
import { type HostFunction, type LuaStack, Type, VALUE_WORK } from './stack.ts'

/** The first bytes of MessagePack values. Where a format has several sizes, the larger ones follow the smallest. */
const Format = {
  fixMap: 0x80,
  fixArray: 0x90,
  fixString: 0xa0,
  nil: 0xc0,
  false: 0xc2,
  true: 0xc3,
  float32: 0xca,
  float64: 0xcb,
  uint8: 0xcc,
  int8: 0xd0,
  string8: 0xd9,
  array16: 0xdc,
  map16: 0xde,
  negativeFixInt: 0xe0,
} as const

/** A table at this depth is packed as nil, which also ends cycles. */
const MAX_PACK_DEPTH = 16
/** The high word of the only NaN that Lua sees. */
const NAN_HIGH = 0xfff80000

function pack(stack: LuaStack): number {
  const count = stack.size
  if (count === 0) stack.failArgument(0, 'MessagePack pack needs input.')
  if (!stack.hasRoom(count)) stack.failArgument(0, 'Too many arguments for MessagePack pack.')
  stack.output.length = 0
  for (let index = 1; index <= count; index++) {
    stack.pushCopy(index)
    packValue(stack, 0)
  }
  stack.pushOutput()
  return 1
}

/** Writes and pops the top value. */
function packValue(stack: LuaStack, depth: number): void {
  const { output } = stack
  stack.memory.spend(2 * VALUE_WORK)
  const type = stack.type(-1)
  if (type === Type.string) {
    const length = stack.length(-1)
    if (length < 32) output.byte(Format.fixString + length)
    else packUnsigned(output, length, Format.string8, 1)
    output.copy(stack.start(-1), length)
  } else if (type === Type.number) packNumber(output, stack.number(-1))
  else if (type === Type.boolean) output.byte(stack.boolean(-1) ? Format.true : Format.false)
  else if (type === Type.table && depth < MAX_PACK_DEPTH) packTable(stack, depth + 1)
  else output.byte(Format.nil)
  stack.pop()
}

/** A table is an array if its keys are exactly 1 to n. */
function packTable(stack: LuaStack, depth: number): void {
  const { output } = stack
  stack.checkRoom(4, 'in function mp_encode_lua_table_as_map')
  let count = 0
  let maxKey = 0
  for (stack.pushNil(); stack.next(); stack.pop()) {
    const key = stack.type(-2) === Type.number ? stack.number(-2) : 0
    maxKey = Math.max(maxKey, key > 0 && Number.isInteger(key) ? key : Number.POSITIVE_INFINITY)
    count++
  }
  const isArray = maxKey === count
  if (count < 16) output.byte((isArray ? Format.fixArray : Format.fixMap) + count)
  else packUnsigned(output, count, isArray ? Format.array16 : Format.map16, 2)
  if (isArray) {
    for (let at = 1; at <= count; at++) {
      stack.pushElement(-1, at)
      packValue(stack, depth)
    }
    return
  }
  for (stack.pushNil(); stack.next(); packValue(stack, depth)) {
    stack.pushCopy(-2)
    packValue(stack, depth)
  }
}

function packNumber(output: Output, number: number): void {
  if (Number.isInteger(number) && number >= -(2 ** 63) && number < 2 ** 63) {
    if (number >= -32 && number < 128) output.byte(number & 0xff)
    else if (number > 0) packUnsigned(output, number, Format.uint8, 1)
    else {
      let power = 0
      while (number < -(2 ** ((8 << power) - 1))) power++
      output.byte(Format.int8 + power)
      packBigEndian(output, number, 1 << power)
    }
    return
  }
  const isShort = Math.fround(number) === number
  output.byte(isShort ? Format.float32 : Format.float64)
  if (Number.isNaN(number)) return packBigEndian(output, NAN_HIGH * 2 ** 32, 8)
  const at = output.extend(isShort ? 4 : 8)
  if (isShort) output.bytes.writeFloatBE(number, at)
  else output.bytes.writeDoubleBE(number, at)
}

/** Writes a number in the smallest format that holds it, starting with `format`, whose numbers have `size` bytes. */
function packUnsigned(output: Output, number: number, format: number, size: number): void {
  if (number >= 256 ** size) return packUnsigned(output, number, format + 1, 2 * size)
  output.byte(format)
  packBigEndian(output, number, size)
}

function packBigEndian(output: Output, number: number, size: number): void {
  const start = output.extend(size)
  for (let at = size - 1, rest = number; at >= 0; at--, rest = Math.floor(rest / 256)) {
    output.bytes[start + at] = rest & 0xff
  }
}

/** A table that is being read. It is on the Lua stack, and so is the key of the value that comes next. */
interface OpenTable {
  readonly isMap: boolean
  /** The number of values in the input, and how many of them have been read. A map has two per entry. */
  readonly count: number
  read: number
}

/** Reads values from a string in the Lua memory. */
class Unpacker {
  readonly #stack: LuaStack
  readonly #end: Pointer
  at: Pointer

  constructor(stack: LuaStack, start: Pointer, end: Pointer) {
    this.#stack = stack
    this.at = start
    this.#end = end
  }

  /** Pushes the next value. */
  unpack(): void {
    const stack = this.#stack
    const open: OpenTable[] = []
    for (;;) {
      const opened = this.#value()
      if (opened !== null) {
        stack.pushTable()
        if (opened.count > 0) open.push(opened)
      }
      let table = open.at(-1)
      for (let isComplete = opened === null || opened.count === 0; isComplete;) {
        if (table === undefined) return
        if (++table.read % 2 === 0 || !table.isMap) stack.setField()
        isComplete = table.read === table.count
        if (isComplete) {
          open.pop()
          table = open.at(-1)
        }
      }
      if (table?.isMap === false) {
        stack.checkRoom(1, 'in function mp_decode_to_lua_array')
        stack.pushNumber(table.read + 1)
      }
    }
  }

  /** Skips bytes, and returns their address. */
  #take(count: number): Pointer {
    if (count > this.#end - this.at) this.#stack.fail('Missing bytes in input.')
    this.at += count
    return this.at - count
  }

  /** Reads an integer of 2^power bytes. Like Redis, it takes all 64-bit integers as signed. */
  #integer(power: number, isSigned = false): number {
    const at = this.#take(1 << power)
    const { view } = this.#stack.memory
    if (power === 0) return isSigned ? view.getInt8(at) : view.getUint8(at)
    if (power === 1) return isSigned ? view.getInt16(at) : view.getUint16(at)
    if (power === 2) return isSigned ? view.getInt32(at) : view.getUint32(at)
    return view.getInt32(at) * 2 ** 32 + view.getUint32(at + 4)
  }

  /** Pushes a scalar, or reads the header of a table and returns that. */
  #value(): OpenTable | null {
    const stack = this.#stack
    stack.memory.spend(VALUE_WORK)
    const first = this.#integer(0)
    stack.checkRoom(1, 'too many return values at once; use unpack_one or unpack_limit instead.')
    if (first < Format.fixMap) stack.pushNumber(first)
    else if (first < Format.fixArray) return { isMap: true, count: 2 * (first - Format.fixMap), read: 0 }
    else if (first < Format.fixString) return { isMap: false, count: first - Format.fixArray, read: 0 }
    else if (first < Format.nil) this.#string(first - Format.fixString)
    else if (first >= Format.negativeFixInt) stack.pushNumber(first - 256)
    else if (first >= Format.map16) return { isMap: true, count: 2 * this.#integer(first - Format.map16 + 1), read: 0 }
    else if (first >= Format.array16) return { isMap: false, count: this.#integer(first - Format.array16 + 1), read: 0 }
    else if (first >= Format.string8) this.#string(this.#integer(first - Format.string8))
    else if (first >= Format.uint8 && first < Format.int8 + 4) {
      stack.pushNumber(this.#integer(first & 3, first >= Format.int8))
    } else if (first === Format.float64) stack.pushNumber(stack.memory.view.getFloat64(this.#take(8)))
    else if (first === Format.float32) stack.pushNumber(stack.memory.view.getFloat32(this.#take(4)))
    else if (first === Format.true || first === Format.false) stack.pushBoolean(first === Format.true)
    else if (first === Format.nil) stack.pushNil()
    else stack.fail('Bad data format in input.')
    return null
  }

  #string(length: number): void {
    this.#stack.pushPart(this.#take(length), length)
  }
}

/**
 * Pushes up to `limit` values from an offset of the first argument, preceded by the offset after them (-1 at the end).
 * If the limit and the offset are both 0, it pushes all values and no offset.
 */
function unpack(stack: LuaStack, limit: number, offset: number): number {
  stack.checkString(1)
  stack.resize(1)
  const [start, length] = [stack.start(1), stack.length(1)]
  if (offset < 0 || limit < 0) stack.fail(`Invalid request to unpack with offset of ${offset} and limit of ${length}.`)
  if (offset > length) stack.fail(`Start offset ${offset} greater than input length ${length}.`)
  const wantsAll = limit === 0 && offset === 0
  const input = new Unpacker(stack, start + offset, start + length)
  while (input.at < start + length && (wantsAll || stack.size <= limit)) input.unpack()
  if (!wantsAll) {
    stack.checkRoom(1, 'in function mp_unpack_full')
    stack.pushNumber(input.at === start + length ? -1 : input.at - start)
    stack.insert(2)
  }
  return stack.size - 1
}

/** The `cmsgpack` library, with the results and error messages of lua-cmsgpack 0.4.0 as bundled with Redis. */
export const CMSGPACK: Readonly<Record<string, HostFunction>> = {
  pack,
  unpack: (stack) => unpack(stack, 0, 0),
  unpack_one: (stack) => unpack(stack, 1, stack.checkInteger(2, 0)),
  unpack_limit: (stack) => unpack(stack, stack.checkInteger(2), stack.checkInteger(3, 0)),
}

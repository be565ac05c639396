import { type HostFunction, type LuaStack, VALUE_WORK } from './stack.ts'

/** The options that have a fixed size, in bytes. */
const SIZES: Readonly<Record<string, number>> = { b: 1, B: 1, h: 2, H: 2, l: 8, L: 8, T: 8, f: 4, d: 8, x: 1 }
const INTEGERS = 'bBhHlLTiI'
const SIGNED = 'bhli'
const MAX_INTEGER_BYTES = 32
const MAX_ALIGNMENT = 8
/** The cost of one option of a format, in ns. */
const OPTION_WORK = 5 * VALUE_WORK

/** Holds the number that is being converted, little-endian. */
const scratch = Buffer.alloc(MAX_INTEGER_BYTES)

/** Reads the format in the first argument, one option at a time. */
class FormatReader {
  option = ''
  size = 0
  isBigEndian = false
  readonly #stack: LuaStack
  readonly #isLenient: boolean
  #at: number
  #alignment = 1

  /** @param isLenient unknown letters and digits have size 0, as they do for `struct.size` in Redis */
  constructor(stack: LuaStack, isLenient = false) {
    stack.checkString(1)
    this.#stack = stack
    this.#isLenient = isLenient
    this.#at = stack.start(1)
  }

  /** Advances to the next option that stands for data. Returns false at the end. */
  next(): boolean {
    const stack = this.#stack
    for (;;) {
      stack.memory.spend(OPTION_WORK)
      const byte = stack.memory.bytes[this.#at++] as number
      if (byte === 0) return false
      const option = String.fromCharCode(byte)
      if (option === '<' || option === '>') this.isBigEndian = option === '>'
      else if (option === '!') this.#align(this.#number(MAX_ALIGNMENT))
      else if (option !== ' ') {
        this.option = option
        this.size = this.#sizeOf(option)
        return true
      }
    }
  }

  /** The number of padding bytes that the current option needs at this offset. */
  padding(offset: number): number {
    const unit = Math.min(this.size, this.#alignment)
    return unit === 0 || this.option === 'c' ? 0 : (unit - (offset & (unit - 1))) & (unit - 1)
  }

  #align(alignment: number): void {
    const isPower = alignment > 0 && (alignment & (alignment - 1)) === 0
    if (!isPower) this.#stack.fail(`alignment ${alignment} is not a power of 2`)
    this.#alignment = alignment
  }

  #sizeOf(option: string): number {
    if (option === 'c') return this.#number(1)
    if (option === 's') return 0
    if (option !== 'i' && option !== 'I') {
      const unknown = this.#isLenient && /[a-z\d]/i.test(option) ? 0 : undefined
      return SIZES[option] ?? unknown ?? this.#stack.failArgument(1, `invalid format option '${option}'`)
    }
    const size = this.#number(4)
    if (size > MAX_INTEGER_BYTES) this.#stack.fail(`integral size ${size} is larger than limit of ${MAX_INTEGER_BYTES}`)
    return size
  }

  #number(fallback: number): number {
    const { memory } = this.#stack
    const start = this.#at
    let number = 0
    for (; ; this.#at++) {
      const digit = (memory.bytes[this.#at] as number) - 0x30
      if (digit < 0 || digit > 9) return this.#at > start ? number : fallback
      memory.spend(2)
      number = 10 * number + digit
      if (number >= 2 ** 31) this.#stack.fail('integral size overflow')
    }
  }
}

function pack(stack: LuaStack): number {
  const { output } = stack
  const format = new FormatReader(stack)
  // As in Redis, the first missing argument is reported as nil.
  stack.pushNil()
  output.length = 0
  for (let index = 2; format.next();) {
    const { option, size } = format
    for (let left = format.padding(output.length); left > 0; left--) output.byte(0)
    if (option === 'x') output.byte(0)
    else if (option === 'c' || option === 's') {
      stack.checkString(index++)
      const length = stack.length(index - 1)
      if (length < size) stack.failArgument(index, 'string too short')
      output.copy(stack.start(index - 1), size || length)
      if (option === 's') output.byte(0)
    } else {
      toScratch(stack.checkNumber(index++), option)
      for (let at = 0; at < size; at++) output.byte(scratch[format.isBigEndian ? size - 1 - at : at] as number)
    }
  }
  stack.pushOutput()
  return 1
}

function toScratch(number: number, option: string): void {
  scratch.fill(0)
  if (INTEGERS.includes(option)) {
    // Numbers beyond 64 bits convert as they do on x86-64.
    const whole = number >= 2 ** 64 ? 0 : number >= -(2 ** 63) ? Math.trunc(number) : -(2 ** 63)
    scratch.writeInt32LE(whole | 0, 0)
    scratch.writeInt32LE(Math.floor(whole / 2 ** 32) | 0, 4)
  } else if (Number.isNaN(number)) {
    // The bits that JavaScript writes for NaN differ between machines.
    if (option === 'f') scratch.writeUInt32LE(0xffc00000, 0)
    else scratch.writeUInt32LE(0xfff80000, 4)
  } else if (option === 'f') scratch.writeFloatLE(number)
  else scratch.writeDoubleLE(number)
}

/** Pushes the values, and then the position after them. */
function unpack(stack: LuaStack): number {
  const format = new FormatReader(stack)
  stack.checkString(2)
  const [start, length, first] = [stack.start(2), stack.length(2), stack.size]
  let at = stack.checkInteger(3, 1) - 1
  if (at < 0) stack.failArgument(3, 'offset must be 1 or greater')
  const need = (size: number) => {
    if (!(size >= 0 && at + size <= length)) stack.failArgument(2, 'data string too short')
  }
  while (format.next()) {
    let { option, size } = format
    at += format.padding(at)
    need(size)
    stack.checkRoom(2, 'too many results')
    if (option === 's') {
      size = stack.bytes(2).indexOf(0, at) + 1 - at
      stack.memory.spend(size > 0 ? size : length)
      if (size <= 0) stack.fail('unfinished string in data')
      stack.pushPart(start + at, size - 1)
    } else if (option === 'c') {
      if (size === 0) size = popSize(stack, first)
      need(size)
      stack.pushPart(start + at, size)
    } else if (option !== 'x') stack.pushNumber(readNumber(stack.memory.bytes, start + at, format))
    at += size
  }
  stack.pushNumber(at + 1)
  return stack.size - first
}

/** Pops the value that was read last, which is the length of a `c0`. It converts as on x86-64. */
function popSize(stack: LuaStack, first: number): number {
  if (stack.size === first || !stack.isNumeric(-1)) {
    stack.fail("format 'c0' needs a previous size")
  }
  const size = Math.trunc(stack.checkNumber(-1))
  stack.pop()
  return size >= 2 ** 64 ? 0 : size
}

function readNumber(bytes: Uint8Array, start: number, { option, size, isBigEndian }: FormatReader): number {
  for (let at = 0; at < size; at++) scratch[at] = bytes[start + (isBigEndian ? size - 1 - at : at)] as number
  if (option === 'f') return scratch.readFloatLE()
  if (option === 'd') return scratch.readDoubleLE()
  const isSigned = SIGNED.includes(option)
  scratch.fill(isSigned && (scratch[size - 1] as number) > 127 ? 0xff : 0, size)
  return (isSigned ? scratch.readInt32LE(4) : scratch.readUInt32LE(4)) * 2 ** 32 + scratch.readUInt32LE(0)
}

function size(stack: LuaStack): number {
  const format = new FormatReader(stack, true)
  let length = 0
  while (format.next()) {
    if (format.option === 's') stack.failArgument(1, "option 's' has no fixed size")
    if (format.option === 'c' && format.size === 0) stack.failArgument(1, "option 'c0' has no fixed size")
    length += format.padding(length) + format.size
  }
  stack.pushNumber(length)
  return 1
}

/** The `struct` library, with the results and error messages of struct 0.2 as bundled with Redis. */
export const STRUCT: Readonly<Record<string, HostFunction>> = { pack, unpack, size }

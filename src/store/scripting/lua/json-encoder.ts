import { type JsonSettings, Switch } from './json-settings.ts'
import { type LuaStack, Type, VALUE_WORK } from './stack.ts'

const QUOTE = 0x22
/** The characters that are escaped by a letter, and those letters. */
export const ESCAPED = '\b\t\n\f\r"\\/'
export const ESCAPE_LETTERS = 'btnfr"\\/'
/** The escape sequence of each byte; empty if the byte stands for itself. */
const ESCAPES = Array.from({ length: 256 }, (_, byte) => {
  const letter = ESCAPE_LETTERS[ESCAPED.indexOf(String.fromCharCode(byte))]
  if (letter !== undefined) return `\\${letter}`
  return byte < 0x20 || byte === 0x7f ? `\\u${byte.toString(16).padStart(4, '0')}` : ''
})
const ESCAPE_LENGTHS = Uint8Array.from(ESCAPES, ({ length }) => length)
/** The cost of scanning one byte of a string, in ns. */
const BYTE_WORK = 2

/** A table that is being written. It is on the Lua stack; for an object, so is the key that was written last. */
interface OpenTable {
  /** The length of an array; 0 for an object. */
  readonly length: number
  written: number
}

/** `cjson.encode`, with the results and error messages of lua-cjson 2.1 as bundled with Redis. */
export function encodeJson(stack: LuaStack, settings: JsonSettings): number {
  if (stack.size !== 1) stack.failArgument(1, 'expected 1 argument')
  stack.output.length = 0
  const open: OpenTable[] = []
  do {
    stack.memory.spend(VALUE_WORK)
    if (stack.type(-1) === Type.table) open.push(openTable(stack, settings, open.length + 1))
    else writeScalar(stack, settings)
    while (open.length > 0 && !pushNext(stack, settings, open[open.length - 1] as OpenTable)) open.pop()
  } while (open.length > 0)
  stack.pushOutput()
  return 1
}

/** Writes and pops the top value. */
function writeScalar(stack: LuaStack, settings: JsonSettings): void {
  const type = stack.type(-1)
  if (type === Type.string) writeString(stack, -1)
  else if (type === Type.number) stack.output.text(numberText(stack, settings, stack.number(-1)))
  else if (type === Type.boolean) stack.output.text(stack.boolean(-1) ? 'true' : 'false')
  else if (type === Type.nil || type === Type.lightUserdata) stack.output.text('null')
  else stack.fail(`Cannot serialise ${stack.typeName(-1)}: type not supported`)
  stack.pop()
}

function numberText(stack: LuaStack, { encodesInvalidNumbers, precision }: JsonSettings, number: number): string {
  if (!Number.isFinite(number)) {
    if (encodesInvalidNumbers === Switch.off) stack.fail('Cannot serialise number: must not be NaN or Inf')
    if (encodesInvalidNumbers === Switch.null) return 'null'
    if (Number.isNaN(number)) return 'nan'
  }
  return stack.memory.numberText(number, precision)
}

function writeString(stack: LuaStack, index: number): void {
  const { output, memory } = stack
  const from = memory.bytes
  const start = stack.start(index)
  const end = start + stack.length(index)
  memory.spend(BYTE_WORK * (end - start))
  let extra = 0
  for (let at = start; at < end; at++) {
    const length = ESCAPE_LENGTHS[from[at] as number] as number
    if (length > 0) extra += length - 1
  }
  output.byte(QUOTE)
  if (extra === 0) output.copy(start, end - start)
  else {
    memory.spend(BYTE_WORK * (end - start + extra))
    let to = output.extend(end - start + extra)
    const { bytes } = output
    for (let at = start; at < end; at++) {
      const byte = from[at] as number
      const length = ESCAPE_LENGTHS[byte] as number
      if (length === 0) bytes[to++] = byte
      else for (let i = 0; i < length; i++) bytes[to++] = (ESCAPES[byte] as string).charCodeAt(i)
    }
  }
  output.byte(QUOTE)
}

function openTable(stack: LuaStack, settings: JsonSettings, depth: number): OpenTable {
  if (depth > settings.maxEncodeDepth || !stack.hasRoom(3)) {
    stack.fail(`Cannot serialise, excessive nesting (${depth})`)
  }
  const length = arrayLength(stack, settings)
  stack.output.text(length > 0 ? '[' : '{')
  if (length === 0) stack.pushNil()
  return { length, written: 0 }
}

/** The length of the top table as an array; 0 if it is written as an object. */
function arrayLength(stack: LuaStack, { sparseRatio, sparseSafe, convertsSparse }: JsonSettings): number {
  let length = 0
  let count = 0
  for (stack.pushNil(); stack.next(); stack.pop()) {
    const key = stack.type(-2) === Type.number ? stack.number(-2) : 0
    if (key < 1 || Math.floor(key) !== key) {
      stack.pop(2)
      return 0
    }
    // lua-cjson keeps the length in a 32-bit integer, which larger keys make negative.
    if (key > length) length = key < 2 ** 31 ? key : -(2 ** 31)
    count++
  }
  if (sparseRatio === 0 || length <= sparseRatio * count || length <= sparseSafe) return Math.max(length, 0)
  return convertsSparse === Switch.on ? 0 : stack.fail('Cannot serialise table: excessively sparse array')
}

/** Writes what precedes the next value of a table, and pushes that value. At the end it pops the table instead. */
function pushNext(stack: LuaStack, settings: JsonSettings, table: OpenTable): boolean {
  const { output } = stack
  const isArray = table.length > 0
  if (isArray ? table.written === table.length : !stack.next()) {
    output.text(isArray ? ']' : '}')
    stack.pop()
    return false
  }
  if (table.written++ > 0) output.text(',')
  if (isArray) {
    stack.pushElement(-1, table.written)
    return true
  }
  stack.memory.spend(VALUE_WORK)
  const keyType = stack.type(-2)
  if (keyType === Type.string) writeString(stack, -2)
  else if (keyType === Type.number) output.text(`"${numberText(stack, settings, stack.number(-2))}"`)
  else stack.fail(`Cannot serialise ${stack.typeName(-2)}: table key must be a number or string`)
  output.text(':')
  return true
}

import { ESCAPE_LETTERS, ESCAPED } from './json-encoder.ts'
import { type JsonSettings, Switch } from './json-settings.ts'
import type { Pointer } from './memory.ts'
import { parseShortDecimal } from './numbers.ts'
import { type LuaStack, VALUE_WORK } from './stack.ts'

const [QUOTE, BACKSLASH, MINUS, ZERO, U] = [0x22, 0x5c, 0x2d, 0x30, 0x75]
/** The cost of scanning one byte, and of converting a number that is not short, in ns. */
const BYTE_WORK = 2
const NUMBER_WORK = 400

/** A table by byte. */
function byByte<T>(entryOf: (character: string) => T): T[] {
  return Array.from({ length: 256 }, (_, byte) => entryOf(String.fromCharCode(byte)))
}

/** The tokens of one byte, by the names that error messages use. A zero byte ends the text, as it does in C. */
const MARK_NAMES: Readonly<Record<string, string>> = {
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ':': 'T_COLON',
  ',': 'T_COMMA',
  '\0': 'T_END',
}
const MARKS = byByte((character) => MARK_NAMES[character])
const IS_SPACE = byByte((character) => ' \t\r\n'.includes(character))
const IS_IN_NUMBER = byByte((character) => /[\w.+()-]/.test(character))
/** The byte that each escape letter stands for; NaN for other letters. */
const UNESCAPED = byByte((letter) => ESCAPED.charCodeAt(ESCAPE_LETTERS.indexOf(letter)))
const HEX_DIGITS = byByte((character) => Number.parseInt(character, 16))

const DECIMAL = String.raw`(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?`
const HEXADECIMAL = String.raw`0x(?:[\da-f]+\.?[\da-f]*|\.[\da-f]+)(?:p[+-]?\d+)?`
/** What `strtod` reads. The group matches decimal numbers. */
const NUMBER = new RegExp(`^[+-]?(?:${HEXADECIMAL}|inf(?:inity)?|nan(?:\\(\\w*\\))?|(${DECIMAL}))`, 'i')
/** The start of a number that `strtod` reads, but that JSON does not allow. */
const INVALID_NUMBER = /^(?:\+|-?(?:0[x\d]|inf|nan))/i

/** `cjson.decode`, with the results and error messages of lua-cjson 2.1 as bundled with Redis. */
export function decodeJson(stack: LuaStack, settings: JsonSettings): number {
  if (stack.size !== 1) stack.failArgument(1, 'expected 1 argument')
  stack.checkString(1)
  const [start, length] = [stack.start(1), stack.length(1)]
  if (length >= 2 && (stack.memory.bytes[start] === 0 || stack.memory.bytes[start + 1] === 0)) {
    stack.fail('JSON parser does not support UTF-16 or UTF-32')
  }
  stack.memory.spend(BYTE_WORK * length)
  new JsonParser(stack, settings, start).parse()
  return 1
}

/** Parses a zero-terminated string in the Lua memory, and pushes its value. */
class JsonParser {
  readonly #stack: LuaStack
  readonly #settings: JsonSettings
  readonly #start: Pointer
  #at: Pointer
  /** Where the latest token starts; for an invalid one, where the problem is. */
  #tokenAt: Pointer = 0

  constructor(stack: LuaStack, settings: JsonSettings, start: Pointer) {
    this.#stack = stack
    this.#settings = settings
    this.#start = start
    this.#at = start
  }

  parse(): void {
    const stack = this.#stack
    /** For each open table on the stack: the number of elements of an array so far, or -1 for an object. */
    const open: number[] = []
    let token = this.#token()
    for (;;) {
      const isObject = token === 'T_OBJ_BEGIN'
      if (isObject || token === 'T_ARR_BEGIN') {
        this.#openTable(open.length + 1, isObject)
        token = this.#token()
        if (token !== (isObject ? 'T_OBJ_END' : 'T_ARR_END')) {
          open.push(isObject ? -1 : 0)
          if (isObject) token = this.#afterKey(token)
          continue
        }
      } else if (!isScalar(token)) this.#expected('value', token)
      // A value is complete. It goes into its table, which may then be complete as well.
      for (;;) {
        const count = open.pop()
        if (count === undefined) return this.#expect('T_END', 'the end', this.#token())
        if (count < 0) stack.setField()
        else stack.setElement(count + 1)
        token = this.#token()
        if (token === (count < 0 ? 'T_OBJ_END' : 'T_ARR_END')) continue
        this.#expect('T_COMMA', count < 0 ? 'comma or object end' : 'comma or array end', token)
        open.push(count < 0 ? count : count + 1)
        token = count < 0 ? this.#afterKey(this.#token()) : this.#token()
        break
      }
    }
  }

  #openTable(depth: number, isObject: boolean): void {
    if (depth > this.#settings.maxDecodeDepth || !this.#stack.hasRoom(isObject ? 3 : 2)) {
      this.#stack.fail(`Found too many nested data structures (${depth}) at character ${this.#at - this.#start}`)
    }
    this.#stack.pushTable()
  }

  /** Checks the key of an object and its colon, and returns the first token of the value. */
  #afterKey(key: string): string {
    this.#expect('T_STRING', 'object key string', key)
    this.#expect('T_COLON', 'colon', this.#token())
    return this.#token()
  }

  #expect(wanted: string, description: string, token: string): void {
    if (token !== wanted) this.#expected(description, token)
  }

  #expected(description: string, token: string): never {
    const position = this.#tokenAt - this.#start + 1
    return this.#stack.fail(`Expected ${description} but found ${token} at character ${position}`)
  }

  /** Reads a token, and pushes its value if it is a scalar. Returns its name, or what is wrong with it. */
  #token(): string {
    const stack = this.#stack
    const { bytes } = stack.memory
    stack.memory.spend(VALUE_WORK / 2)
    while (IS_SPACE[bytes[this.#at] as number]) this.#at++
    this.#tokenAt = this.#at
    const first = bytes[this.#at] as number
    const mark = MARKS[first]
    if (mark !== undefined) {
      this.#at++
      return mark
    }
    if (first === QUOTE) return this.#string()
    if (this.#skip('null')) {
      stack.pushNull()
      return 'T_NULL'
    }
    const isTrue = this.#skip('true')
    if (!isTrue && !this.#skip('false')) return this.#number()
    stack.pushBoolean(isTrue)
    return 'T_BOOLEAN'
  }

  #skip(word: string): boolean {
    const { bytes } = this.#stack.memory
    for (let i = 0; i < word.length; i++) if (bytes[this.#at + i] !== word.charCodeAt(i)) return false
    this.#at += word.length
    return true
  }

  #number(): string {
    const stack = this.#stack
    const { bytes } = stack.memory
    const start = this.#at
    let end = start
    while (IS_IN_NUMBER[bytes[end] as number]) end++
    const short = parseShortDecimal(bytes, start, end)
    const first = bytes[start] === MINUS ? start + 1 : start
    if (!Number.isNaN(short) && !(bytes[first] === ZERO && isDigit(bytes[first + 1]))) {
      this.#at = end
      stack.pushNumber(short)
      return 'T_NUMBER'
    }
    stack.memory.spend(NUMBER_WORK + 10 * (end - start))
    const text = bytes.toString('latin1', start, end)
    const isInvalid = INVALID_NUMBER.test(text)
    const isAllowed = this.#settings.decodesInvalidNumbers === Switch.on
    const isNumeric = bytes[start] === MINUS || isDigit(bytes[start])
    if (!isNumeric && !(isInvalid && isAllowed)) return 'invalid token'
    const match = isInvalid && !isAllowed ? null : NUMBER.exec(text)
    if (match === null) return 'invalid number'
    this.#at += match[0].length
    stack.pushNumber(match[1] === undefined ? this.#convertedByLua(start) : Number(match[0]))
    return 'T_NUMBER'
  }

  #convertedByLua(start: Pointer): number {
    this.#stack.pushPart(start, this.#at - start)
    const number = this.#stack.checkNumber(-1)
    this.#stack.pop()
    return number
  }

  #string(): string {
    const stack = this.#stack
    const { bytes } = stack.memory
    const start = this.#at + 1
    let end = start
    let hasEscapes = false
    for (let byte = bytes[end]; byte !== QUOTE && byte !== 0; byte = bytes[++end]) {
      if (byte !== BACKSLASH) continue
      hasEscapes = true
      if (bytes[end + 1] !== 0) end++
    }
    const problem = hasEscapes ? this.#unescape(start, end) : null
    if (problem !== null) return problem
    if (bytes[end] === 0) {
      this.#tokenAt = end
      return 'unexpected end of string'
    }
    this.#at = end + 1
    if (hasEscapes) stack.pushOutput()
    else stack.pushPart(start, end - start)
    return 'T_STRING'
  }

  /** Writes a string to the output without its escapes. Returns what is wrong with it, or null. */
  #unescape(start: Pointer, end: Pointer): string | null {
    const { output, memory } = this.#stack
    const from = memory.bytes
    memory.spend(BYTE_WORK * (end - start))
    output.length = 0
    output.extend(end - start)
    const { bytes } = output
    let to = 0
    for (let at = start; at < end;) {
      if (from[at] !== BACKSLASH) {
        bytes[to++] = from[at++] as number
        continue
      }
      const isUnicode = from[at + 1] === U
      const code = isUnicode ? codePointAt(from, at) : (UNESCAPED[from[at + 1] as number] as number)
      if (Number.isNaN(code)) {
        this.#tokenAt = at
        return isUnicode ? 'invalid unicode escape code' : 'invalid escape code'
      }
      to = writeUtf8(code, bytes, to)
      at += !isUnicode ? 2 : code > 0xffff ? 12 : 6
    }
    output.length = to
    return null
  }
}

function isDigit(byte = 0): boolean {
  return byte >= ZERO && byte <= ZERO + 9
}

function isScalar(token: string): boolean {
  return token === 'T_STRING' || token === 'T_NUMBER' || token === 'T_BOOLEAN' || token === 'T_NULL'
}

/** The code point of a `\uXXXX` escape, or of a surrogate pair of them; NaN if it is invalid. */
function codePointAt(bytes: Uint8Array, at: number): number {
  const first = codeUnitAt(bytes, at)
  if (!(first >= 0xd800 && first <= 0xdfff)) return first
  const second = codeUnitAt(bytes, at + 6)
  const isPair = first < 0xdc00 && second >= 0xdc00 && second <= 0xdfff
  return isPair ? 0x10000 + ((first - 0xd800) << 10) + second - 0xdc00 : Number.NaN
}

function codeUnitAt(bytes: Uint8Array, at: number): number {
  if (bytes[at] !== BACKSLASH || bytes[at + 1] !== U) return Number.NaN
  let unit = 0
  for (let i = 2; i < 6; i++) unit = 16 * unit + (HEX_DIGITS[bytes[at + i] as number] as number)
  return unit
}

/** Returns the offset after the character. */
function writeUtf8(code: number, bytes: Uint8Array, start: number): number {
  const following = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3
  bytes[start] = following === 0 ? code : (0xff80 >> following) | (code >> (6 * following))
  for (let i = 1; i <= following; i++) bytes[start + i] = 0x80 | ((code >> (6 * (following - i))) & 0x3f)
  return start + following + 1
}

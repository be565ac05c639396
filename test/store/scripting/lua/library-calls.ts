import type { Random } from '../../../support/random.ts'

/** Integers at the limits of all binary formats, exact halves, and numbers that need an exponent. */
const NUMBERS = [
  ...[0, 5, 7, 8, 15, 16, 31, 32, 53, 62].flatMap((power) => [
    2 ** power,
    2 ** power - 1,
    -(2 ** power),
    -(2 ** power) - 1,
  ]),
  ...[0.5, 2.5, 0.125, 0.1, 1e-5, 1e14, 1e15, 1e100, 123456789012345, 100000000000005, 7000000000000250, 1 / 3],
].map(String)
const WORDS = [
  '',
  'a',
  'key',
  '12',
  '"',
  '\\',
  '/',
  '\n',
  '\t',
  '\x01',
  '\x7f',
  '\xc3\xa9',
  'long '.repeat(9),
  'x'.repeat(260),
]
const JSON_VALUES = [
  ...['null', 'true', 'false', '0', '-0', '17', '-3.25', '1e3', '1E-2', '12345678901234567890', '{}', '[]', '""'],
  ...['"text"', '"a\\n\\/\\"b"', '"\\u00e9\\u20ac"', '"\\ud83d\\ude00"', '"\\u0000"'],
]
/** Pieces that are inserted into valid JSON. */
const JSON_NOISE = [
  ...[' ', '\n', ',', ':', '[', ']', '{', '}', '"', '\\', '\\u', '\\ud800', '\\udc00', '-', '+', '.', 'e', '0', '0x1F'],
  ...['inf', '-Infinity', 'nul', 'truex', 'x', '\0', '\x01', '\xff'],
]
const JSON_SETTINGS = [
  ...['encode_sparse_array(true)', "encode_sparse_array('on', 1, 2)", 'encode_sparse_array(nil, 0)'],
  ...['encode_number_precision(1)', 'encode_number_precision(3)', 'encode_number_precision(15)'],
  ...['encode_max_depth(2)', 'decode_max_depth(2)', "decode_max_depth('x')", 'decode_max_depth(1, 2)'],
  ...['encode_invalid_numbers(true)', "encode_invalid_numbers('null')", 'decode_invalid_numbers(false)'],
  "decode_invalid_numbers('null')",
]
const STRUCT_OPTIONS = '< > ! !2 !4 b B h H l L T i I i1 i3 I5 i8 I12 f d x s c c0 c3 !3 i33 y'.split(' ')
const REPLY_FIELDS = ['err', 'ok', 'double', 'map', 'set', 'big_number', 'other']

/** Describes values exactly, including the order of their fields. */
const SHOW = `local function show(...)
  local parts = {}
  for i = 1, select('#', ...) do
    local value = select(i, ...)
    if type(value) == 'table' then
      for key, element in pairs(value) do parts[#parts + 1] = '{' .. show(key, element) .. '}' end
    elseif type(value) == 'number' then parts[#parts + 1] = value ~= value and 'NaN' or ('%.17g'):format(value)
    else parts[#parts + 1] = value == cjson.null and 'null' or tostring(value) end
    parts[#parts + 1] = type(value)
  end
  return table.concat(parts, ' ')
end`

/** A string of one-byte characters as a Lua literal. */
function quoted(text: string): string {
  return `'${text.replace(/[^\w ]/g, (character) => `\\${String(character.charCodeAt(0)).padStart(3, '0')}`)}'`
}

/** Writes random scripts that call the libraries which the host implements, with valid and invalid data. */
export class LibraryCalls {
  readonly #random: Random

  constructor(random: Random) {
    this.#random = random
  }

  encodeJson(): string {
    return `${SHOW} return show(${this.#setting()}) .. cjson.encode(${this.#value(3)})`
  }

  decodeJson(): string {
    let text = this.#json(3)
    for (let left = this.#random.below(3); left > 0; left--) {
      const at = this.#random.below(text.length + 1)
      text = text.slice(0, at) + this.#random.pick(JSON_NOISE) + text.slice(at + this.#random.below(2))
    }
    return `${SHOW} return show(${this.#setting()}) .. show(cjson.decode(${quoted(text)}))`
  }

  pack(): string {
    const values = this.#some(3, () => this.#value(3))
    return `${SHOW} local packed = cmsgpack.pack(${values}) return {packed, show(cmsgpack.unpack(packed))}`
  }

  /** A packed value is cut off, or one of its bytes is replaced. Lengths of 32 bits are avoided. */
  unpack(): string {
    const random = this.#random
    const byte = random.pick([0x01, 0x81, 0x92, 0xa3, 0xc0, 0xc1, 0xc4, 0xca, 0xcb, 0xcc, 0xcf, 0xd1, 0xd3, 0xd9, 0xff])
    const rest = random.pick(["''", `string.char(${byte}) .. packed:sub(2)`])
    const call = random.pick(['unpack(text)', `unpack_one(text, ${random.below(4) - 1})`, 'unpack_limit(text, 2)'])
    const values = this.#some(5, () => random.pick(['1', '300', '-70000', "'abc'", '{1, 2}', '{a = true}', '0.5']))
    return `${SHOW} local packed = cmsgpack.pack(1, ${values || 'nil'})
      local text = packed:sub(1, ${random.below(12)}) .. ${rest} return show(cmsgpack.${call})`
  }

  struct(): string {
    const options = this.#some(5, () => this.#random.pick(STRUCT_OPTIONS), ' ')
    const values = this.#some(7, () => (this.#random.below(6) > 0 ? this.#number() : this.#string()))
    const call = this.#random.pick([
      `struct.size('${options}')`,
      `struct.pack('${options}', ${values || 'nil'})`,
      `struct.unpack('${options}', ${this.#string()} .. '\\3\\200abc\\0defgh', ${this.#random.below(4)})`,
    ])
    return `${SHOW} return show(${call})`
  }

  numbers(): string {
    const digits = () => this.#some(12, () => String(this.#random.below(10)), '')
    const text = `${this.#random.pick(['', '-', '+', ' '])}${digits()}${this.#random.pick(['', '.', 'e'])}${digits()}`
    const operation = this.#random.pick(['band', 'bor', 'bxor', 'bnot', 'bswap', 'rol', 'ror', 'rshift', 'tohex'])
    const bits = `bit.${operation}(${this.#some(4, () => this.#number())})`
    const prefix = quoted(
      'abc\0'.slice(this.#random.below(2), 3 + this.#random.below(2)).padStart(this.#random.below(30)),
    )
    const isLess = `${prefix} .. '${digits()}' < ${prefix} .. '${digits()}'`
    return `${SHOW} return show(${this.#number()} .. '', tonumber('${text}'), ${isLess}, ${bits})`
  }

  result(): string {
    return `redis.setresp(${2 + this.#random.below(2)}) return ${this.#result(3)}`
  }

  #result(depth: number): string {
    const random = this.#random
    const inner = () => this.#result(depth - 1)
    if (depth === 0) return random.pick(['true', 'false', 'nil', '-2.5', '7', '0.25', "'OK text'", "'A b\\nc'"])
    return random.pick([
      inner,
      () => `{${this.#some(4, inner)}}`,
      () => `{${random.pick(REPLY_FIELDS)} = ${inner()}}`,
      () => `{map = {a = ${inner()}, b = ${inner()}, ${inner()}}}`,
      () => `{verbatim_string = {format = 'txt', string = ${inner()}}}`,
      () => `{${this.#number()}, ${this.#string()}}`,
    ])()
  }

  #some(limit: number, make: () => string, separator = ', '): string {
    return Array.from({ length: this.#random.below(limit) }, make).join(separator)
  }

  #setting(): string {
    return this.#random.below(3) === 0 ? `cjson.${this.#random.pick(JSON_SETTINGS)}` : ''
  }

  #number(): string {
    const random = this.#random
    if (random.below(2) === 0) return `(${random.pick(NUMBERS)})`
    return `(${random.below(2e9) - 1e9} * ${random.pick(['1', '4096005', '0.5', '0.001', '1e-12', '1e20'])})`
  }

  #string(): string {
    return quoted(this.#some(4, () => this.#random.pick(WORDS), ''))
  }

  #value(depth: number): string {
    const random = this.#random
    const inner = () => this.#value(depth - 1)
    const key = () => random.pick([this.#string(), this.#string(), String(random.below(14)), '1.5'])
    const scalars = [
      () => this.#number(),
      () => this.#string(),
      () => random.pick(['true', 'false', 'nil', 'cjson.null']),
    ]
    if (random.below(40) === 0) return random.pick(['1/0', '-1/0', 'type', '{[true] = 1}'])
    if (depth === 0 || random.below(3) === 0) return random.pick(scalars)()
    if (random.below(2) === 0) return `{${this.#some(depth === 1 ? 20 : 4, inner)}}`
    return `{${this.#some(5, () => `[${key()}] = ${inner()}`)}}`
  }

  #json(depth: number): string {
    const inner = () => this.#json(depth - 1)
    const kind = depth === 0 ? 0 : this.#random.below(3)
    if (kind === 0) return this.#random.pick(JSON_VALUES)
    if (kind === 1) return `[${this.#some(4, inner)}]`
    return `{${this.#some(4, () => `"${'k'.repeat(this.#random.below(50))}": ${inner()}`)}}`
  }
}

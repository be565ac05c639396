import type { Random } from '../../../support/random.ts'

const NAMES = ['a', 'b', 'c', 's', 't', 'u', 'f', 'g']
const NUMBERS = ['0', '1', '-1', '2.5', '7', '100', '3000', '1e5', '1e9', '1e300', '0/0', '1/0', '-0']
const STRINGS = ["''", "'a'", "'key'", "'12'", "'a b,c'", "'%d'", "('ab'):rep(50)", "('a'):rep(3000)", "'\\0\\255'"]
const PATTERNS = [
  "'a'",
  "'.-b'",
  "'(a*)*b'",
  "'%w+'",
  "'^(.-)(.-)$'",
  "'[^,]*'",
  "('a?'):rep(40)",
  "('.-'):rep(9) .. 'x'",
]
const OPERATORS = ['+', '-', '*', '/', '%', '^', '..', '==', '<', '<=', 'and', 'or']
const EVENTS = ['__index', '__newindex', '__call', '__lt', '__concat', '__tostring', '__eq', '__len', '__gc', '__mode']

/**
 * Writes random programs in Lua. Most of their parts can fail, so each stands in a `pcall`; many loop for ever, or grow
 * without end.
 */
export class Programs {
  readonly #random: Random

  constructor(random: Random) {
    this.#random = random
  }

  next(): string {
    const parts = Array.from({ length: 1 + this.#random.below(6) }, () => `pcall(function() ${this.#block(3)} end)`)
    return [
      "local a, b, c, s, t, u = 1, 2, 3, 'text', {3, 1, 2, x = 'y'}, {}",
      'local f, g = function(x) return x end, function(...) return select("#", ...) end',
      ...parts,
      'local keys = {} for k, v in pairs(t) do keys[#keys + 1] = tostring(k) .. tostring(v) end',
      'return {tostring(a), tostring(b), tostring(c), tostring(s):sub(1, 99), tostring(t), tostring(f), #keys, keys}',
    ].join('\n')
  }

  #block(depth: number): string {
    return Array.from({ length: 1 + this.#random.below(4) }, () => this.#statement(depth - 1)).join(' ')
  }

  #statement(depth: number): string {
    const name = this.#random.pick(NAMES)
    const value = () => this.#value(depth)
    if (depth <= 0) return `${name} = ${value()}`
    const inner = () => this.#block(depth)
    return this.#random.pick([
      () => `${name} = ${value()}`,
      () => `t[${value()}] = ${value()}`,
      () => `u[#u + 1] = ${value()}`,
      () => `if ${value()} then ${inner()} else ${inner()} end`,
      () => `for i = 1, ${value()} do ${inner()} end`,
      () => `for i = 1, ${value()} do t[i] = ${value()} end`,
      () => `for k, v in pairs(${this.#random.pick(['t', 'u', '_G', 'string'])}) do ${inner()} end`,
      () => `for w in s:gmatch(${this.#random.pick(PATTERNS)}) do ${inner()} end`,
      () => `while ${value()} do ${inner()} end`,
      () => `repeat ${inner()} until ${value()}`,
      () => `${name} = function(...) ${inner()} return ${value()} end`,
      () => `pcall(function() ${inner()} end)`,
      () => `xpcall(function() ${inner()} end, ${this.#random.pick(NAMES)})`,
      () =>
        `${name} = coroutine.wrap(function(...) while ${value()} do coroutine.yield(${value()}) ${inner()} end end)`,
      () => `setmetatable(${this.#random.pick(['t', 'u'])}, {${this.#random.pick(EVENTS)} = ${value()}})`,
      () => `table.sort(${this.#random.pick(['t', 'u'])}, function(x, y) ${inner()} return ${value()} end)`,
      () => `error(${value()})`,
      () => `loadstring(${value()})()`,
    ])()
  }

  #value(depth: number): string {
    if (depth <= 0) return this.#random.pick([NAMES, NUMBERS, STRINGS][this.#random.below(3)] as string[])
    const value = () => this.#value(depth - 1)
    const text = () => `tostring(${value()})`
    return this.#random.pick([
      () => this.#random.pick(NAMES),
      () => this.#random.pick(NUMBERS),
      () => this.#random.pick(STRINGS),
      () => `(${value()} ${this.#random.pick(OPERATORS)} ${value()})`,
      () => `{${value()}, ${value()}, [${value()}] = ${value()}}`,
      () => `${this.#random.pick(['f', 'g'])}(${value()}, ${value()})`,
      () => `t[${value()}]`,
      () => `#${this.#random.pick(['s', 't', 'u'])}`,
      () => `${text()}:rep(${value()})`,
      () => `${text()}:${this.#random.pick(['find', 'match'])}(${this.#random.pick(PATTERNS)})`,
      () => `${text()}:gsub(${this.#random.pick(PATTERNS)}, ${value()})`,
      () => `${text()}:${this.#random.pick(['upper', 'reverse', 'byte', 'len'])}(${value()})`,
      () => `string.format(${this.#random.pick(["'%s'", "'%q'", "'%.99f'", "'%g'", "'%5d'"])}, ${value()})`,
      () =>
        `math.${this.#random.pick(['floor', 'sin', 'exp', 'fmod', 'random', 'max', 'sqrt'])}(${value()}, ${value()})`,
      () => `table.${this.#random.pick(['concat', 'remove', 'maxn'])}(${this.#random.pick(['t', 'u'])})`,
      () => `select('#', unpack({}, 1, ${value()}))`,
      () => `cjson.encode(${value()})`,
      () => `cjson.decode(${text()})`,
      () => `bit.${this.#random.pick(['band', 'bxor', 'rol', 'tohex'])}(${value()}, ${value()})`,
      () => `redis.${this.#random.pick(['call', 'pcall'])}('GET', ${value()})`,
      () => `redis.sha1hex(${value()})`,
      () => `string.dump(${this.#random.pick(['f', 'g'])})`,
    ])()
  }
}

/** Expressions that give NaN. Natively, their signs and payloads differ. `z` is 0. */
export const NAN_SOURCES: readonly string[] = [
  ...['z/z', '-(z/z)', '1/z - 1/z', 'z * (1/z)', '1 % z', '(z - 1) ^ 0.3', "tonumber('nan')", "tonumber('-nan')"],
  ...['abs(z/z)', 'sqrt(-1)', 'log(-1)', 'acos(2)', 'sin(1/z)', 'fmod(1, z)', 'modf(z/z)'].map(
    (call) => `math.${call}`,
  ),
  ...['z/z + -(z/z)', 'z/z * -(z/z)', 'math.fmod(z/z, -(z/z))'],
  ...['sinh', 'tanh', 'cosh', 'atan', 'floor', 'frexp'].map((name) => `math.${name}(z/z)`),
  ...["cjson.decode('nan')", "struct.unpack('>d', '\\127\\248\\0\\0\\0\\0\\0\\1')"],
]

/** A script that shows a NaN in every way that could reveal its bits. */
export function nanProgram(source: string): string {
  return `local z = 0 local x = ${source}
    return {tostring(x), ('%f %d %x'):format(x, x, x), struct.pack('df', x, x), cmsgpack.pack(x), bit.tobit(x), x}`
}

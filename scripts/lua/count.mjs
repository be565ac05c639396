// Patches Lua's integer handling to match that of Redis; see `countLikeRedis`.
import binaryen from 'binaryen'

const { i32, i64, f64 } = binaryen

/** lua_tointeger, lua_tonumber, lua_type, luaL_checkinteger, luaL_optinteger, luaL_checknumber. */
const TO_INTEGER = '74'
const TO_NUMBER = '145'
const TYPE = '4'
const CHECK_INTEGER = '42'
const OPT_INTEGER = '52'
const CHECK_NUMBER = '17'
/** string.sub, string.byte, and the helper of string.find and string.match: these take string positions. */
const OF_POSITIONS = ['369', '384', '247']
const FORMAT = '379'
/** Where string.format stores the argument for `sprintf`: for `%d` and `%i`, and for `%o`, `%u` and `%x`. */
const SIGNED_AT = 32
const UNSIGNED_AT = 48
const STRTOUL = '246'
/** luaO_str2d and tonumber. */
const OF_DIGITS = ['43', '449']
const FREXP = '184'
/** Writes floating-point numbers for `printf`. */
const FORMAT_FLOAT = '320'
const RANDOM = '346'
const RANDOM_SEED = '345'
/** Where `rand` keeps its state. */
const RANDOM_STATE = 20_504

/**
 * This Lua was compiled with a 32-bit `long`, and that of Redis with a 64-bit one. Numbers beyond 64 bits convert as
 * they do on x86-64. Random numbers also match Redis.
 * @param walk calls a function for each subexpression of an expression
 */
export function countLikeRedis(module, walk) {
  const { local, global } = module
  const [L, index] = [() => local.get(0, i32), () => local.get(1, i32)]
  const bodyOf = (name) => binaryen.Function.getBody(module.getFunction(name))
  const change = (name, visit) => walk(bodyOf(name), visit)
  const replace = (name, body) => binaryen.Function.setBody(module.getFunction(name), body)
  const long = (number) => module.call('long', [number], i64)

  addConversions()
  changePositions()
  changeFormat()
  changeDigits()
  changeFloats()
  changeRandom()

  function addConversions() {
    const number = () => local.get(0, f64)
    const [half, lowest] = [() => module.f64.const(2 ** 63), () => module.i64.const(-(2n ** 63n))]
    const isInside = module.f64.lt(module.f64.abs(number()), half())
    module.addFunction('long', f64, i64, [], module.if(isInside, module.i64.trunc_s.f64(number()), lowest()))
    const upper = module.i64.xor(long(module.f64.sub(number(), half())), lowest())
    const either = module.if(module.f64.ge(number(), half()), upper, long(number()))
    module.addFunction('unsigned long', f64, i64, [], either)
    // Most functions take the lowest 32 bits.
    replace(TO_INTEGER, module.i32.wrap(long(module.call(TO_NUMBER, [L(), index()], f64))))
  }

  /** Positions have 64 bits in Redis. String lengths fit in 32 bits, so clamping to 32 bits is equivalent. */
  function changePositions() {
    const given = module.f64.convert_s.i64(long(module.call(TO_NUMBER, [L(), index()], f64)))
    const atLeast = module.f64.max(given, module.f64.const(-(2 ** 31)))
    const nearest = module.f64.min(atLeast, module.f64.const(2 ** 31 - 1))
    const check = module.drop(module.call(CHECK_INTEGER, [L(), index()], i32))
    const position = module.block(null, [check, module.i32.trunc_s.f64(nearest)], i32)
    module.addFunction('position', binaryen.createType([i32, i32]), i32, [], position)
    const isGiven = module.i32.gt_s(module.call(TYPE, [L(), index()], i32), module.i32.const(0))
    const either = module.if(isGiven, module.call('position', [L(), index()], i32), local.get(2, i32))
    module.addFunction('optional position', binaryen.createType([i32, i32, i32]), i32, [], either)
    for (const name of OF_POSITIONS) {
      change(name, (expression, { id, target }) => {
        if (id !== binaryen.CallId) return
        if (target === CHECK_INTEGER) binaryen.Call.setTarget(expression, 'position')
        if (target === OPT_INTEGER) binaryen.Call.setTarget(expression, 'optional position')
      })
    }
  }

  /** `%ld` becomes `%jd`, which takes 64 bits. */
  function changeFormat() {
    change(FORMAT, (expression, { id, bytes, offset, value }) => {
      if (id !== binaryen.StoreId) return
      if (bytes === 2 && binaryen.getExpressionInfo(value).value === 'l'.charCodeAt(0)) {
        binaryen.Store.setValue(expression, module.i32.const('j'.charCodeAt(0)))
      }
      if (bytes !== 4 || (offset !== SIGNED_AT && offset !== UNSIGNED_AT)) return
      let given = 0
      walk(value, (inner, { id, target }) => {
        if (id === binaryen.CallId && target === CHECK_NUMBER) given = inner
      })
      binaryen.Store.setBytes(expression, 8)
      binaryen.Store.setValueType(expression, i64)
      binaryen.Store.setValue(expression, module.call(offset === SIGNED_AT ? 'long' : 'unsigned long', [given], i64))
    })
  }

  /** The function computes with 64 bits and returns 32 of them; its callers read the full value from a global. */
  function changeDigits() {
    module.addGlobal('digits', i64, true, module.i64.const(0n))
    const isLimit = (expression) => binaryen.getExpressionInfo(expression).value === 2n ** 32n - 1n
    const limit = () => module.i64.const(-1n)
    change(STRTOUL, (expression, { id, op, value, right }) => {
      if (id === binaryen.LocalSetId && isLimit(value)) binaryen.LocalSet.setValue(expression, limit())
      if (id === binaryen.BinaryId && isLimit(right)) binaryen.Binary.setRight(expression, limit())
      if (id !== binaryen.UnaryId || op !== binaryen.WrapInt64) return
      const kept = module.block(null, [global.set('digits', value), global.get('digits', i64)], i64)
      binaryen.Unary.setValue(expression, kept)
    })
    for (const name of OF_DIGITS) {
      change(name, (expression, { id, op, value }) => {
        if (id !== binaryen.UnaryId || op !== binaryen.ConvertUInt32ToFloat64) return
        binaryen.Unary.setOp(expression, binaryen.ConvertUInt64ToFloat64)
        binaryen.Unary.setValue(expression, module.block(null, [module.drop(value), global.get('digits', i64)], i64))
      })
    }
  }

  function changeFloats() {
    const { and, or, eq, gt_u: isAbove, sub, load, store, const: int } = module.i32
    // Rounds half to even, even if that digit is the last one before the point, as later versions of musl do.
    const [part, start, unit, digit] = [13, 8, 3, 18].map((number) => () => local.get(number, i32))
    const isFirst = and(eq(unit(), int(1_000_000_000)), isAbove(part(), start()))
    const isOdd = and(or(digit(), and(isFirst, load(0, 4, sub(part(), int(4))))), int(1))
    change(FORMAT_FLOAT, (expression, { id, ifTrue }) => {
      const isRounding = id === binaryen.SelectId && binaryen.getExpressionInfo(ifTrue).value === 2 ** 53 + 2
      if (isRounding) binaryen.Select.setCondition(expression, isOdd)
    })
    // The original does not write the exponent of an infinite value.
    replace(FREXP, module.block(null, [store(0, 4, index(), int(0)), bodyOf(FREXP)], f64))
  }

  /** `lrand48`, with a state of 48 bits. */
  function changeRandom() {
    const { add, and, or, mul, shl, extend_u: extend, load, store, const: long } = module.i64
    const at = () => module.i32.const(RANDOM_STATE)
    const next = and(add(mul(load(0, 8, at()), long(0x5deece66dn)), long(0xbn)), long(2n ** 48n - 1n))
    change(RANDOM, (expression, { id, op, value }) => {
      const isState = id === binaryen.LocalSetId && binaryen.getExpressionType(value) === i64
      if (isState) binaryen.LocalSet.setValue(expression, next)
      if (id === binaryen.BinaryId && op === binaryen.ShrUInt64) binaryen.Binary.setRight(expression, long(17n))
    })
    const given = extend(module.call(CHECK_INTEGER, [L(), module.i32.const(1)], i32))
    const first = store(0, 8, at(), or(shl(given, long(16n)), long(0x330en)))
    replace(RANDOM_SEED, module.block(null, [first, module.i32.const(0)], i32))
  }
}

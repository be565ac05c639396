// Patches that Redis also made to Lua 5.1, and shortcuts around slow parts of the C library; see `patchLikeRedis`.
import binaryen from 'binaryen'

const { i32, f64, none } = binaryen

/** luaS_newlstr, which hashes and interns a string. */
const NEW_STRING = '12'
const CHECK_STACK = '170'
const PREPARE_CALL = '171'
/** The offsets of `maxstacksize` and `numparams` in a function prototype. */
const [MAX_STACK_SIZE, PARAMETERS] = [75, 73]
const MEMCMP = '122'
const STRCMP = '84'
const SPRINTF = '132'
/** The address of `%.14g`, the format in which Lua converts numbers to strings. */
const NUMBER_FORMAT = 2480
/** luaO_str2d, which converts a string to a number. */
const PARSE_NUMBER = '43'
/** A step pays for hashing 2² bytes. */
const HASH_SHIFT = 2

/**
 * @param walk calls a function for each subexpression of an expression
 * @param pay returns an expression that charges the given number of steps
 * @returns the loops that are paid for in advance, whose iterations must not be charged again
 */
export function patchLikeRedis(module, walk, pay) {
  const { local } = module
  const arg = (index) => local.get(index, i32)
  const int = (value) => module.i32.const(value)
  const bodyOf = (name) => binaryen.Function.getBody(module.getFunction(name))
  const prepend = (name, ...code) => {
    const { results } = binaryen.getFunctionInfo(module.getFunction(name))
    binaryen.Function.setBody(module.getFunction(name), module.block(null, [...code, bodyOf(name)], results))
  }

  const hashLoop = hashAllBytes()
  checkStackSizes()
  compareWords()
  convertNumbersInHost()
  return new Set([hashLoop])

  /** Lua 5.1 hashes at most 32 bytes of a string, so long strings that differ only in other bytes all collide. */
  function hashAllBytes() {
    const loops = []
    walk(bodyOf(NEW_STRING), (expression, { id, op, right }) => {
      if (id === binaryen.LoopId) loops.push(expression)
      const isSkip =
        op === binaryen.ShrUInt32 && id === binaryen.BinaryId && binaryen.getExpressionInfo(right).value === 5
      if (!isSkip) return
      binaryen.Binary.setOp(expression, binaryen.AndInt32)
      binaryen.Binary.setRight(expression, int(0))
    })
    prepend(NEW_STRING, pay(module.i32.shr_u(arg(2), int(HASH_SHIFT))))
    return loops[0]
  }

  /** Both faults let a script write beyond its Lua stack, into memory that is not reset before the next script. */
  function checkStackSizes() {
    // A negative size is the result of an overflow.
    prepend(CHECK_STACK, module.if(module.i32.lt_s(arg(1), int(0)), module.return(int(0))))
    // A function with variable arguments also needs room for a copy of its named parameters.
    let isPatched = false
    walk(bodyOf(PREPARE_CALL), (expression, { id, value }) => {
      if (id !== binaryen.LocalSetId || isPatched) return
      const load = binaryen.getExpressionInfo(value)
      if (load.id !== binaryen.LoadId || load.offset !== MAX_STACK_SIZE) return
      const prototype = arg(binaryen.getExpressionInfo(load.ptr).index)
      binaryen.LocalSet.setValue(expression, module.i32.add(value, module.i32.load8_u(PARAMETERS, 1, prototype)))
      isPatched = true
    })
  }

  /** musl's `memcmp` and `strcmp` compare byte by byte. This skips the common prefix eight bytes at a time. */
  function compareWords() {
    const { and, xor, sub, eq, eqz, load, const: long } = module.i64
    const word = (index) => load(0, 1, arg(index))
    const advance = (index, bytes) => local.set(index, module.i32.add(arg(index), int(bytes)))
    const skipWhile = (condition, ...more) => {
      const skip = module.block(null, [advance(0, 8), advance(1, 8), ...more, module.br('words')])
      return module.loop('words', module.if(condition, module.if(eq(word(0), word(1)), skip)))
    }
    prepend(MEMCMP, skipWhile(module.i32.ge_u(arg(2), int(8)), advance(2, -8)))
    const borrows = and(sub(word(0), long(0x0101010101010101n)), xor(word(0), long(-1n)))
    const hasNoZeroByte = eqz(and(borrows, long(BigInt.asIntN(64, 0x8080808080808080n))))
    prepend(STRCMP, skipWhile(hasNoZeroByte))
  }

  /** musl converts numbers with 128-bit floats, which WebAssembly emulates: that takes microseconds. */
  function convertNumbersInHost() {
    module.addFunctionImport('format', 'host', 'format', binaryen.createType([i32, f64]), none)
    const format = module.call('format', [arg(0), module.f64.load(0, 8, arg(2))], none)
    prepend(
      SPRINTF,
      module.if(module.i32.eq(arg(1), int(NUMBER_FORMAT)), module.block(null, [format, module.return()])),
    )
    module.addFunctionImport('parse', 'host', 'parse', binaryen.createType([i32, i32]), i32)
    prepend(PARSE_NUMBER, module.if(module.call('parse', [arg(0), arg(1)], i32), module.return(int(1))))
  }
}

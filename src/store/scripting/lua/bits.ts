import type { HostFunction, LuaStack } from './stack.ts'

const view = new DataView(new ArrayBuffer(8))

/** The low 32 bits of the integer nearest to an argument, computed as in Lua BitOp: above 2⁵¹ they are not exact. */
function bitsOf(stack: LuaStack, index: number): number {
  view.setFloat64(0, stack.checkNumber(index) + 1.5 * 2 ** 52)
  return view.getInt32(4)
}

function unary(operate: (bits: number) => number): HostFunction {
  return (stack) => {
    stack.pushNumber(operate(bitsOf(stack, 1)))
    return 1
  }
}

function binary(operate: (bits: number, by: number) => number): HostFunction {
  return (stack) => {
    stack.pushNumber(operate(bitsOf(stack, 1), bitsOf(stack, 2)))
    return 1
  }
}

/** An operation on any number of arguments. */
function folding(operate: (a: number, b: number) => number): HostFunction {
  return (stack) => {
    let bits = bitsOf(stack, 1)
    stack.memory.spend(10 * stack.size)
    for (let index = stack.size; index > 1; index--) bits = operate(bits, bitsOf(stack, index))
    stack.pushNumber(bits)
    return 1
  }
}

/** A negative number of digits selects upper case. */
function toHex(stack: LuaStack): number {
  const all = (bitsOf(stack, 1) >>> 0).toString(16).padStart(8, '0')
  const digits = stack.size < 2 ? 8 : bitsOf(stack, 2)
  const text = all.slice(8 - Math.min(8, Math.abs(digits)))
  stack.pushText(digits < 0 ? text.toUpperCase() : text)
  return 1
}

/** The `bit` library (Lua BitOp), which computes with signed 32-bit integers. */
export const BIT: Readonly<Record<string, HostFunction>> = {
  tobit: unary((bits) => bits),
  bnot: unary((bits) => ~bits),
  bswap: unary((bits) => (bits << 24) | ((bits & 0xff00) << 8) | ((bits >>> 8) & 0xff00) | (bits >>> 24)),
  band: folding((a, b) => a & b),
  bor: folding((a, b) => a | b),
  bxor: folding((a, b) => a ^ b),
  lshift: binary((bits, by) => bits << by),
  rshift: binary((bits, by) => (bits >>> by) | 0),
  arshift: binary((bits, by) => bits >> by),
  rol: binary((bits, by) => (bits << by) | (bits >>> -by)),
  ror: binary((bits, by) => (bits >>> by) | (bits << -by)),
  tohex: toHex,
}

/** The operations of the `bit` library (Lua BitOp), in the order of their names in prelude.ts, on 32-bit integers. */
const OPERATIONS: readonly ((first: number, ...rest: number[]) => number)[] = [
  (a) => a,
  (a) => ~a,
  (a, ...rest) => rest.reduce((x, y) => x & y, a),
  (a, ...rest) => rest.reduce((x, y) => x | y, a),
  (a, ...rest) => rest.reduce((x, y) => x ^ y, a),
  (a, by = 0) => a << by,
  (a, by = 0) => (a >>> by) | 0,
  (a, by = 0) => a >> by,
  (a, by = 0) => (a << by) | (a >>> (-by & 31)),
  (a, by = 0) => (a >>> by) | (a << (-by & 31)),
  (a) => ((a & 0xff) << 24) | ((a & 0xff00) << 8) | ((a >>> 8) & 0xff00) | (a >>> 24),
]

/** The minimum number of arguments of an operation: shifts and rotations need two. */
export function neededNumbers(operation: number): number {
  return operation >= 5 && operation <= 9 ? 2 : 1
}

/** Applies the operation with this index. The last one, `tohex`, returns a string. */
export function bits(operation: number, given: readonly number[]): number | string {
  const numbers = given.map(toBit)
  const [first = 0, digits = 8] = numbers
  const operate = OPERATIONS[operation]
  if (operate !== undefined) return operate(first, ...numbers.slice(1))
  const count = Math.min(8, Math.abs(digits))
  const text = (first >>> 0)
    .toString(16)
    .padStart(8, '0')
    .slice(8 - count)
  return digits < 0 ? text.toUpperCase() : text
}

const view = new DataView(new ArrayBuffer(8))

/** The low 32 bits of the nearest integer, computed as in Lua BitOp: above 2⁵¹ the result is not exact. */
function toBit(number: number): number {
  view.setFloat64(0, number + 1.5 * 2 ** 52)
  return view.getInt32(4)
}

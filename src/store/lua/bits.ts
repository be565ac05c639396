/** The library `bit` of Lua BitOp, in the order of its names in prelude.ts. Numbers are those of JavaScript: ±2³¹. */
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

/** How many numbers an operation needs: shifts need two. */
export function neededNumbers(operation: number): number {
  return operation >= 5 && operation <= 9 ? 2 : 1
}

/** The result of an operation, by its position; a text for the last one, `tohex`. */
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

/** The lowest 32 bits of the nearest whole number, as Lua BitOp finds them: beyond 2⁵¹ they are others. */
function toBit(number: number): number {
  view.setFloat64(0, number + 1.5 * 2 ** 52)
  return view.getInt32(4)
}

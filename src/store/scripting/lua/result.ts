import type { Output } from './output.ts'
import { type LuaStack, Type, VALUE_WORK } from './stack.ts'

const [CR, LF, SPACE] = [0x0d, 0x0a, 0x20]
const MAX_DEPTH = 1000
/** The cost of looking for the fields that give a table a special meaning, in ns. */
const TABLE_WORK = 200

/** A table that is being written. It is on the Lua stack; for a map or a set, so is the key that was written last. */
interface OpenTable {
  readonly kind: 'array' | 'map' | 'set'
  /** The stack index of the table. */
  readonly index: number
  /** The size that the stack returns to after the table. */
  readonly below: number
  /** The number of values to write, and how many of them have been written. A map has two per entry. */
  readonly count: number
  written: number
}

/** Converts the result of a script to a RESP reply, as Redis documents it. Metatables are ignored. */
export class ResultWriter {
  readonly #stack: LuaStack
  readonly #out: Output
  #isResp3 = false
  #hasBooleans = false

  constructor(stack: LuaStack) {
    this.#stack = stack
    this.#out = stack.output
  }

  /**
   * Converts the value on top of the stack. The reply is valid until the next run.
   *
   * @param version the RESP version of the client
   * @param scriptVersion the RESP version that the script has selected, which decides what booleans mean
   */
  reply(version: number, scriptVersion: number): Uint8Array {
    this.#isResp3 = version === 3
    this.#hasBooleans = scriptVersion === 3
    this.#out.length = 0
    const open: OpenTable[] = []
    do {
      const table = this.#value(open.length)
      if (table !== null) open.push(table)
      while (open.length > 0 && !this.#pushNext(open[open.length - 1] as OpenTable)) open.pop()
    } while (open.length > 0)
    return this.#out.bytes.subarray(0, this.#out.length)
  }

  /** Converts the string on top of the stack to an error reply. */
  error(): Uint8Array {
    this.#out.length = 0
    if (this.#stack.coerce(-1)) this.#line('-')
    else this.#out.text('-ERR unknown error\r\n')
    return this.#out.bytes.subarray(0, this.#out.length)
  }

  /** Writes and pops the top value. If it has elements, writes only its header, and returns it. */
  #value(depth: number): OpenTable | null {
    const stack = this.#stack
    const out = this.#out
    stack.memory.spend(VALUE_WORK)
    const type = stack.type(-1)
    if (depth >= MAX_DEPTH) out.text('-ERR reached lua stack limit\r\n')
    else if (type === Type.string) this.#bulk()
    else if (type === Type.number) out.text(`:${this.#integerText(stack.number(-1))}\r\n`)
    else if (type === Type.table) return this.#table()
    else if (type === Type.boolean && this.#hasBooleans && this.#isResp3)
      out.text(stack.boolean(-1) ? '#t\r\n' : '#f\r\n')
    else if (type === Type.boolean && stack.boolean(-1)) out.text(':1\r\n')
    else if (type === Type.boolean && this.#hasBooleans) out.text(':0\r\n')
    else out.text(this.#isResp3 ? '_\r\n' : '$-1\r\n')
    stack.pop()
    return null
  }

  /** Truncates a number to 64 bits, as x86-64 does. */
  #integerText(number: number): string {
    if (Math.abs(number) < 2 ** 53) return this.#stack.memory.numberText(Math.trunc(number) + 0, 17)
    this.#stack.memory.spend(10 * VALUE_WORK)
    return String(Math.abs(number) < 2 ** 63 ? BigInt(number) : -(2n ** 63n))
  }

  #table(): OpenTable | null {
    const stack = this.#stack
    const index = stack.size
    stack.memory.spend(TABLE_WORK)
    stack.hasRoom(6)
    stack.pushNil()
    if (stack.mayHaveFields(index)) {
      if (this.#writeScalar(index)) {
        stack.resize(index - 1)
        return null
      }
      const isMap = this.#has(index, 'map', Type.table)
      if (isMap || this.#has(index, 'set', Type.table)) return this.#openFields(isMap ? 'map' : 'set', index - 1)
    }
    let count = 0
    for (; ; count++) {
      stack.pop()
      stack.pushElement(index, count + 1)
      if (stack.type(-1) === Type.nil) break
    }
    stack.pop()
    this.#out.header('*', count)
    return { kind: 'array', index, below: index - 1, count, written: 0 }
  }

  /** Replaces the top value with a field of a table, and returns whether the field has this type. */
  #has(table: number, name: string, type: number): boolean {
    this.#stack.pop()
    return this.#stack.pushField(table, name) === type
  }

  /** Writes a table that stands for a single value, such as `{ok = 'OK'}`. Returns false for any other table. */
  #writeScalar(table: number): boolean {
    const stack = this.#stack
    if (this.#has(table, 'err', Type.string)) this.#line('-')
    else if (this.#has(table, 'ok', Type.string)) this.#line('+')
    else if (this.#has(table, 'double', Type.number)) {
      const text = stack.memory.shortestText(stack.number(-1), 'nan')
      this.#out.text(this.#isResp3 ? `,${text}\r\n` : `$${text.length}\r\n${text}\r\n`)
    } else if (this.#has(table, 'big_number', Type.string)) {
      this.#line(this.#isResp3 ? '(' : `$${stack.length(-1)}\r\n`)
    } else return this.#has(table, 'verbatim_string', Type.table) && this.#writeVerbatim()
    return true
  }

  #writeVerbatim(): boolean {
    const stack = this.#stack
    const hasFormat = stack.pushField(-1, 'format') === Type.string
    const isValid = stack.pushField(-2, 'string') === Type.string && hasFormat
    if (isValid && this.#isResp3) {
      const format = stack.text(-2, 3).padEnd(3)
      this.#bulk(`=${stack.length(-1) + 4}\r\n${format}:`)
    } else if (isValid) this.#bulk()
    stack.pop(2)
    return isValid
  }

  /** Writes the header of the map or set on top of the stack. */
  #openFields(kind: 'map' | 'set', below: number): OpenTable {
    const stack = this.#stack
    let entries = 0
    for (stack.pushNil(); stack.next(); stack.pop()) entries++
    const count = kind === 'map' ? 2 * entries : entries
    this.#out.text(this.#isResp3 ? `${kind === 'map' ? '%' : '~'}${entries}\r\n` : `*${count}\r\n`)
    stack.pushNil()
    return { kind, index: stack.size - 1, below, count, written: 0 }
  }

  /** Pushes the next value of a table. After the last one, it pops the table and returns false. */
  #pushNext(table: OpenTable): boolean {
    const stack = this.#stack
    if (table.written === table.count) {
      stack.resize(table.below)
      return false
    }
    table.written++
    if (table.kind === 'array') stack.pushElement(table.index, table.written)
    // The value of a map entry is on the stack already, where it has waited for its key to be written.
    else if (table.kind === 'set' || table.written % 2 === 1) {
      stack.next()
      if (table.kind === 'set') stack.pop()
      stack.pushCopy(table.index + 1)
    }
    return true
  }

  #bulk(header?: string): void {
    if (header === undefined) this.#out.header('$', this.#stack.length(-1))
    else this.#out.text(header)
    this.#out.copy(this.#stack.start(-1), this.#stack.length(-1))
    this.#out.text('\r\n')
  }

  /** Writes the top string with its line breaks replaced by spaces. */
  #line(prefix: string): void {
    const out = this.#out
    this.#bulk(prefix)
    const end = out.length - 2
    for (let at = end - this.#stack.length(-1); at < end; at++) {
      if (out.bytes[at] === CR || out.bytes[at] === LF) out.bytes[at] = SPACE
    }
  }
}

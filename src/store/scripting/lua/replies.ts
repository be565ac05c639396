import { latin1 } from '../../../core/base/bytes.ts'
import { type LuaStack, VALUE_WORK } from './stack.ts'

const [CR, MINUS, ZERO, TRUE] = [0x0d, 0x2d, 0x30, 0x74]
/** The first bytes of the RESP types. */
const Resp = {
  integer: 0x3a,
  bulk: 0x24,
  array: 0x2a,
  status: 0x2b,
  error: 0x2d,
  null: 0x5f,
  boolean: 0x23,
  double: 0x2c,
  map: 0x25,
  set: 0x7e,
  verbatim: 0x3d,
} as const
/** Integers with fewer characters than this are exact when they are summed digit by digit. */
const EXACT_DIGITS = 16
const NO_REPLY: Uint8Array = new Uint8Array(0)

/**
 * Pushes the RESP replies of commands onto the Lua stack, converted as Redis documents it: errors and statuses become
 * tables with a field `err` or `ok`, and a null reply becomes `false`, or `nil` in RESP3.
 */
export class ReplyReader {
  readonly #stack: LuaStack
  #bytes = NO_REPLY
  #at = 0

  constructor(stack: LuaStack) {
    this.#stack = stack
  }

  /** Returns whether the reply is an error. */
  push(reply: Uint8Array): boolean {
    this.#bytes = reply
    this.#at = 0
    this.#value()
    this.#bytes = NO_REPLY
    return reply[0] === Resp.error
  }

  /** It recurses, but the replies of commands nest only a few levels deep. */
  #value(): void {
    const stack = this.#stack
    stack.memory.spend(VALUE_WORK)
    const kind = this.#bytes[this.#at++]
    if (kind === Resp.integer) return stack.pushNumber(this.#integer())
    if (kind === Resp.bulk) return this.#bulk(this.#integer())
    stack.checkRoom(6, 'the reply is nested too deeply')
    if (kind === Resp.array) return this.#array(this.#integer())
    if (kind === Resp.map || kind === Resp.set) return this.#fields(this.#integer(), kind === Resp.map)
    if (kind === Resp.verbatim) return this.#verbatim(this.#integer())
    const start = this.#at
    const end = this.#endOfLine()
    if (kind === Resp.null) return stack.pushNil()
    if (kind === Resp.boolean) return stack.pushBoolean(this.#bytes[start] === TRUE)
    if (kind === Resp.double) {
      this.#openField('double')
      stack.pushNumber(this.#number(start, end))
    } else if (kind === Resp.status || kind === Resp.error) {
      this.#openField(kind === Resp.status ? 'ok' : 'err')
      stack.pushBytes(this.#bytes, start, end)
    } else throw new Error(`unexpected RESP type ${kind} in a reply to a script`)
    stack.setField()
  }

  /** Skips the rest of the line, and returns the offset of its CRLF. */
  #endOfLine(): number {
    let end = this.#at
    while (end < this.#bytes.length && this.#bytes[end] !== CR) end++
    this.#at = end + 2
    return end
  }

  /** Reads the rest of the line as an integer. */
  #integer(): number {
    const bytes = this.#bytes
    const start = this.#at
    const end = this.#endOfLine()
    if (end - start >= EXACT_DIGITS) return this.#number(start, end)
    const isNegative = bytes[start] === MINUS
    let number = 0
    for (let at = isNegative ? start + 1 : start; at < end; at++) number = 10 * number + (bytes[at] as number) - ZERO
    return isNegative ? -number : number
  }

  #number(start: number, end: number): number {
    this.#stack.memory.spend(10 * VALUE_WORK)
    return Number(latin1(this.#bytes, start, end).replace('inf', 'Infinity'))
  }

  #bulk(length: number): void {
    if (length < 0) return this.#stack.pushBoolean(false)
    this.#stack.pushBytes(this.#bytes, this.#at, this.#at + length)
    this.#at += length + 2
  }

  #array(count: number): void {
    const stack = this.#stack
    if (count < 0) return stack.pushBoolean(false)
    stack.pushTable(count)
    for (let at = 1; at <= count; at++) {
      this.#value()
      stack.setElement(at)
    }
  }

  /** Pushes a table and the name of its only field. */
  #openField(name: string): void {
    this.#stack.pushTable(0, 1)
    this.#stack.pushText(name)
  }

  /** Pushes a map, or a set as a table whose values are `true`. */
  #fields(count: number, isMap: boolean): void {
    const stack = this.#stack
    this.#openField(isMap ? 'map' : 'set')
    stack.pushTable(0, count)
    for (let left = count; left > 0; left--) {
      this.#value()
      if (isMap) this.#value()
      else stack.pushBoolean(true)
      stack.setField()
    }
    stack.setField()
  }

  /** A verbatim string starts with a format of three characters and a colon. */
  #verbatim(length: number): void {
    const stack = this.#stack
    this.#openField('verbatim_string')
    stack.pushTable(0, 2)
    stack.pushText('format')
    stack.pushBytes(this.#bytes, this.#at, this.#at + 3)
    stack.setField()
    this.#at += 4
    stack.pushText('string')
    this.#bulk(length - 4)
    stack.setField()
    stack.setField()
  }
}

import type { LuaMemory } from './memory.ts'

const CR = 0x0d

/**
 * Pushes RESP replies onto the Lua stack, converted as Redis documents it: errors and statuses become tables with a
 * field `err` or `ok`, and a null reply becomes `false`, or `nil` in RESP3.
 */
export class ReplyReader {
  readonly #memory: LuaMemory
  #bytes: Uint8Array = new Uint8Array(0)
  #at = 0

  constructor(memory: LuaMemory) {
    this.#memory = memory
  }

  /** Returns whether the reply is an error. */
  push(L: number, reply: Uint8Array): boolean {
    this.#bytes = reply
    this.#at = 0
    this.#value(L)
    return reply[0] === 0x2d
  }

  #value(L: number): void {
    const { lua } = this.#memory
    const kind = String.fromCharCode(this.#bytes[this.#at++] as number)
    const line = this.#line()
    switch (kind) {
      case ':':
        return lua.lua_pushnumber(L, Number(latin1(line)))
      case '$':
        return latin1(line) === '-1' ? lua.lua_pushboolean(L, 0) : this.#memory.push(L, this.#take(line))
      case '*':
        return latin1(line) === '-1' ? lua.lua_pushboolean(L, 0) : this.#array(L, Number(latin1(line)))
      case '+':
        return this.#table(L, 'ok', line)
      case '-':
        return this.#table(L, 'err', line)
      case '_':
        return lua.lua_settop(L, lua.lua_gettop(L) + 1)
      case '#':
        return lua.lua_pushboolean(L, line[0] === 0x74 ? 1 : 0)
      case ',':
        return this.#field(L, 'double', () => lua.lua_pushnumber(L, Number(latin1(line).replace('inf', 'Infinity'))))
      case '%':
        return this.#field(L, 'map', () => this.#fields(L, Number(latin1(line)), () => this.#value(L)))
      case '~':
        return this.#field(L, 'set', () => this.#fields(L, Number(latin1(line)), () => lua.lua_pushboolean(L, 1)))
      case '=': {
        const text = this.#take(line)
        return this.#field(L, 'verbatim_string', () => {
          lua.lua_createtable(L, 0, 2)
          this.#set(L, 'format', () => this.#memory.push(L, text.subarray(0, 3)))
          this.#set(L, 'string', () => this.#memory.push(L, text.subarray(4)))
        })
      }
      default:
        throw new Error(`unexpected RESP type ${kind} in a reply to a script`)
    }
  }

  /** Reads up to the next CRLF. */
  #line(): Uint8Array {
    const start = this.#at
    const end = this.#bytes.indexOf(CR, start)
    this.#at = end + 2
    return this.#bytes.subarray(start, end)
  }

  /** Reads a bulk string whose length is given in `line`. */
  #take(line: Uint8Array): Uint8Array {
    const start = this.#at
    const end = start + Number(latin1(line))
    this.#at = end + 2
    return this.#bytes.subarray(start, end)
  }

  #array(L: number, count: number): void {
    const { lua } = this.#memory
    lua.lua_checkstack(L, 4)
    lua.lua_createtable(L, count, 0)
    for (let at = 1; at <= count; at++) {
      this.#value(L)
      lua.lua_rawseti(L, -2, at)
    }
  }

  #table(L: number, name: string, text: Uint8Array): void {
    this.#field(L, name, () => this.#memory.push(L, text))
  }

  /** Pushes a table with one field. */
  #field(L: number, name: string, push: () => void): void {
    this.#memory.lua.lua_checkstack(L, 4)
    this.#memory.lua.lua_createtable(L, 0, 1)
    this.#set(L, name, push)
  }

  #set(L: number, name: string, push: () => void): void {
    this.#memory.push(L, Buffer.from(name))
    push()
    this.#memory.lua.lua_rawset(L, -3)
  }

  #fields(L: number, count: number, pushValue: () => void): void {
    const { lua } = this.#memory
    lua.lua_checkstack(L, 4)
    lua.lua_createtable(L, 0, count)
    for (let left = count; left > 0; left--) {
      this.#value(L)
      pushValue()
      lua.lua_rawset(L, -3)
    }
  }
}

/** Decodes the text of a number. For so few bytes, a loop is faster than a call into Node.js. */
function latin1(bytes: Uint8Array): string {
  let text = ''
  for (const byte of bytes) text += String.fromCharCode(byte)
  return text
}

import { reads, stores, writes } from '../redis/key-specs.ts'
import type { Rows } from '../redis/row.ts'
import { type CommandContext, ReplyError, SYNTAX } from './command-context.ts'

const MAX_BYTES = 1 << 20
const NO_TYPE = 'ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.'
const NO_OFFSET = 'ERR bit offset is not an integer or out of range'
const TOO_LONG = `ERR string exceeds maximum allowed size (${MAX_BYTES} bytes)`

/** What combines several bytes; the first one is that of the first string. */
const COMBINED: { readonly [name: string]: (bytes: readonly number[]) => number } = {
  AND: (bytes) => bytes.reduce((all, byte) => all & byte),
  OR: (bytes) => bytes.reduce((all, byte) => all | byte),
  XOR: (bytes) => bytes.reduce((all, byte) => all ^ byte),
  NOT: ([byte = 0]) => ~byte,
  /** In the first one, and in none of the others. */
  DIFF: ([first = 0, ...others]) => first & ~others.reduce((all, byte) => all | byte, 0),
  /** In the others, and not in the first one. */
  DIFF1: ([first = 0, ...others]) => others.reduce((all, byte) => all | byte, 0) & ~first,
  /** In the first one, and in any of the others. */
  ANDOR: ([first = 0, ...others]) => first & others.reduce((all, byte) => all | byte, 0),
  /** In exactly one. */
  ONE: (bytes) => {
    let [once, often] = [0, 0]
    for (const byte of bytes) {
      often |= once & byte
      once |= byte
    }
    return once & ~often
  },
}

/** Commands on the bits of strings that are more than one of the store. */
export const STRINGS: Rows = {
  bitop: {
    spec: [-4, stores(2, -1), 'write denyoom'],
    help: [
      'AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE new-key key [key …]',
      'Stores the result of a bitwise operation on strings.',
    ],
    run: (context) => {
      const name = context.word(0)
      const combine = Object.hasOwn(COMBINED, name) ? COMBINED[name] : undefined
      if (combine === undefined) throw new ReplyError(SYNTAX)
      const sources = context.keys.slice(1)
      if (name === 'NOT' && sources.length !== 1)
        throw new ReplyError('ERR BITOP NOT must be called with a single source key.')
      if (/^(DIFF1?|ANDOR)$/.test(name) && sources.length < 2) {
        throw new ReplyError(`ERR BITOP ${name} must be called with at least two source keys.`)
      }
      const values = sources.map((key) => context.string(key) ?? new Uint8Array(0))
      const result = new Uint8Array(values.reduce((max, { length }) => Math.max(max, length), 0))
      context.spend(result.length * values.length)
      for (let at = 0; at < result.length; at++) result[at] = combine(values.map((value) => value[at] ?? 0))
      context.store(result)
    },
  },
  bitfield: {
    spec: [-2, writes(1), 'write denyoom'],
    help: [
      'key [GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW how …]',
      'Reads and writes integer bit fields in a string.',
    ],
    run: (context) => bitfield(context, false),
  },
  bitfield_ro: {
    spec: [-2, reads(1), 'readonly fast'],
    help: ['key [GET type offset …]', 'Read-only variant of BITFIELD.'],
    run: (context) => bitfield(context, true),
  },
}

type Overflow = 'WRAP' | 'SAT' | 'FAIL'

interface Field {
  readonly kind: 'GET' | 'SET' | 'INCRBY'
  readonly isSigned: boolean
  readonly bits: number
  readonly offset: number
  readonly given: bigint
  readonly overflow: Overflow
}

function fieldsOf(context: CommandContext, isReadOnly: boolean): Field[] {
  const fields: Field[] = []
  let overflow: Overflow = 'WRAP'
  for (let at = 0; at < context.args.length; ) {
    const kind = context.word(at)
    if (kind === 'OVERFLOW' && at + 1 < context.args.length && !isReadOnly) {
      const given = context.word(at + 1)
      if (given !== 'WRAP' && given !== 'SAT' && given !== 'FAIL')
        throw new ReplyError('ERR Invalid OVERFLOW type specified')
      overflow = given
      at += 2
      continue
    }
    const length = kind === 'GET' ? 3 : 4
    if ((kind !== 'GET' && kind !== 'SET' && kind !== 'INCRBY') || at + length > context.args.length)
      throw new ReplyError(SYNTAX)
    const [, sign, digits] = /^([iu])(\d{1,2})$/.exec(context.text(at + 1)) ?? []
    const bits = Number(digits)
    if (digits === undefined || bits < 1 || bits > (sign === 'i' ? 64 : 63)) throw new ReplyError(NO_TYPE)
    const text = context.text(at + 2)
    const isMultiple = text.startsWith('#')
    if (!/^\d{1,10}$/.test(isMultiple ? text.slice(1) : text)) throw new ReplyError(NO_OFFSET)
    const offset = isMultiple ? bits * Number(text.slice(1)) : Number(text)
    if (offset + bits > 2 ** 32) throw new ReplyError(NO_OFFSET)
    if (isReadOnly && kind !== 'GET') throw new ReplyError('ERR BITFIELD_RO only supports the GET subcommand')
    const given = kind === 'GET' ? 0n : context.integer(at + 3)
    fields.push({ kind, isSigned: sign === 'i', bits, offset, given, overflow })
    at += length
  }
  return fields
}

function bitfield(context: CommandContext, isReadOnly: boolean): void {
  const fields = fieldsOf(context, isReadOnly)
  const key = context.keys[0] as Uint8Array
  const present = context.string(key)
  let value = present ?? new Uint8Array(0)
  const isWritten = fields.some(({ kind }) => kind !== 'GET')
  const end = fields.reduce((end, { kind, offset, bits }) => (kind === 'GET' ? end : Math.max(end, offset + bits)), 0)
  if (end > 8 * MAX_BYTES) throw new ReplyError(TOO_LONG)
  if (isWritten) {
    const longer = new Uint8Array(Math.max(value.length, Math.ceil(end / 8)))
    // The copy is work even if no field changes, and nothing is written.
    context.spend(value.length)
    longer.set(value)
    value = longer
  }
  context.out.array(fields.length)
  let hasChanged = false
  for (const field of fields) {
    const old = readField(value, field)
    if (field.kind === 'GET') {
      context.out.integer(old)
      continue
    }
    // What is set counts as a number without a sign if the field has none, so a negative one is too large.
    const given = field.isSigned ? field.given : BigInt.asUintN(64, field.given)
    const next = fitting(field.kind === 'SET' ? given : old + field.given, field)
    if (next === null) context.out.nothing()
    else {
      writeField(value, field, next)
      hasChanged ||= next !== old
      context.out.integer(field.kind === 'SET' ? old : next)
    }
  }
  if (hasChanged || value.length > (present?.length ?? 0)) context.putString(key, value)
}

function readField(value: Uint8Array, { offset, bits, isSigned }: Field): bigint {
  let number = 0n
  for (let at = offset; at < offset + bits; at++) {
    number = (number << 1n) | BigInt(((value[at >>> 3] ?? 0) >>> (7 - (at & 7))) & 1)
  }
  return isSigned ? BigInt.asIntN(bits, number) : number
}

function writeField(value: Uint8Array, { offset, bits }: Field, number: bigint): void {
  for (let i = 0; i < bits; i++) {
    const at = offset + i
    const mask = 0x80 >>> (at & 7)
    const isSet = ((number >> BigInt(bits - 1 - i)) & 1n) === 1n
    const byte = value[at >>> 3] as number
    value[at >>> 3] = isSet ? byte | mask : byte & ~mask
  }
}

/** The number in so many bits, as the field says what happens to one that is too large; null if nothing does. */
function fitting(number: bigint, { isSigned, bits, overflow }: Field): bigint | null {
  const max = isSigned ? 2n ** BigInt(bits - 1) - 1n : 2n ** BigInt(bits) - 1n
  const min = isSigned ? -max - 1n : 0n
  if (number >= min && number <= max) return number
  if (overflow === 'FAIL') return null
  if (overflow === 'SAT') return number > max ? max : min
  return isSigned ? BigInt.asIntN(bits, number) : BigInt.asUintN(bits, number)
}

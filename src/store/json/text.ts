import { EpaxosError, ErrorCode, isOutOfMemory } from '../../core/base/errors.ts'
import { Slab } from '../../core/base/slab.ts'

/** The maximum nesting depth. It ensures that every replica can parse a stored value, whatever its stack size. */
const MAX_DEPTH = 1000

const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

const encoder = new TextEncoder()
const slab = new Slab()

/** Encodes a text as UTF-8, for use within one command. `TextEncoder` takes ten times as long for a short one. */
export function transientBytes(text: string): Uint8Array {
  if (text.length > 128) return encoder.encode(text)
  const bytes = slab.allocate(text.length)
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code > 0x7f) return encoder.encode(text)
    bytes[at] = code
  }
  return bytes
}

/** The key of a call as a string literal, for error messages. */
export function quoted(key: Uint8Array): string {
  return JSON.stringify(decoder.decode(key))
}

/** A stored value, before and after parsing. */
export interface Parsed {
  readonly text: string
  readonly value: unknown
}

/**
 * Parses the value of a key, which any command of the store may have written. Throws an `EpaxosError` with code
 * `wrong_type` for what no function could have returned, such as nesting that would overflow its stack.
 */
export function parseValue(key: Uint8Array, bytes: Uint8Array): Parsed {
  try {
    const text = decoder.decode(bytes)
    const value: unknown = JSON.parse(text)
    assertParsed(value, 'value')
    return { text, value }
  } catch (error) {
    if (isOutOfMemory(error)) throw error
    throw new EpaxosError(ErrorCode.wrongType, `the key ${quoted(key)} holds a value that is not JSON`)
  }
}

/** Serializes the value. Throws like {@link assertJson}. */
export function jsonText(value: unknown, what: string): string {
  assertJson(value, what)
  return JSON.stringify(value)
}

/** Like {@link assertJson}, but faster, for a value that `JSON.parse` has just returned. */
export function assertParsed(value: unknown, what: string): void {
  if (!isBounded(value, MAX_DEPTH)) assertJson(value, what)
}

/** Whether a parsed value is free of the only two faults that it can have: deep nesting, and a number like `1e999`. */
function isBounded(value: unknown, depth: number): boolean {
  if (typeof value === 'number') return Number.isFinite(value)
  if (typeof value !== 'object' || value === null) return true
  if (depth === 0) return false
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length; i++) if (!isBounded(value[i], depth - 1)) return false
  } else {
    for (const name in value) if (!isBounded((value as Record<string, unknown>)[name], depth - 1)) return false
  }
  return true
}

/**
 * Throws an `EpaxosError` with code `bad_command` for a value that would not survive a JSON round trip: NaN, dates,
 * maps, promises, class instances, undefined in an array. An undefined property is allowed, and omitted.
 *
 * @param what names the value in the error
 */
function assertJson(value: unknown, what: string): void {
  const why = whyNotJson(value, MAX_DEPTH)
  if (why !== null) throw notJson(`${what}${why}`)
}

/** Describes the first part of the value that is not JSON, as in `.seats[2] is NaN`; null if there is none. */
function whyNotJson(value: unknown, depth: number): string | null {
  if (typeof value === 'number') return Number.isFinite(value) ? null : ` is ${value}`
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return null
  if (typeof value !== 'object') return value === undefined ? ' is undefined, not null' : ` is a ${typeof value}`
  if (depth === 0) throw notJson(`a value is circular, or nested more than ${MAX_DEPTH} levels deep`)
  if (Array.isArray(value)) return whyNotList(value, depth)
  if (isPromise(value)) return ' is a Promise'
  if (!isPlain(value)) return ` is a ${nameOf(value)}`
  // `Object.keys` makes V8 cache the names of this shape, without which `values` and `entries` are much slower.
  const names = Object.keys(value)
  const items = Object.values(value)
  for (let i = 0; i < items.length; i++) {
    const why = items[i] === undefined ? null : whyNotJson(items[i], depth - 1)
    if (why !== null) return `.${names[i]}${why}`
  }
  return null
}

function whyNotList(list: readonly unknown[], depth: number): string | null {
  for (let i = 0; i < list.length; i++) {
    const why = whyNotJson(list[i], depth - 1)
    if (why !== null) return `[${i}]${why}`
  }
  // For example, the result of `RegExp.exec` has the extra properties `input` and `groups`.
  return Object.keys(list).length === list.length ? null : ' is an array with extra properties'
}

/** Whether the value is a promise. It is never awaited, so its rejection is handled here, or the process would exit. */
export function isPromise(value: unknown): boolean {
  const isOne = Object.prototype.toString.call(value) === '[object Promise]'
  if (isOne) (value as Promise<unknown>).catch(() => {})
  return isOne
}

function notJson(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.badCommand, `${what}: not representable in JSON`)
}

/** Also accepts plain objects from another realm, which some test runners create. */
function isPlain(value: object): boolean {
  const prototype = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

function nameOf(value: object): string {
  return String(Object.getPrototypeOf(value).constructor?.name ?? 'special object')
}

import { EpaxosError, ErrorCode } from '../../consensus/errors.ts'

/** So deep may arrays and objects be nested: what can be written can be read everywhere, whatever the stack. */
const MAX_DEPTH = 1000

/** The value as JSON text. Throws like {@link assertJson}. */
export function jsonText(value: unknown, what: string): string {
  assertJson(value, what)
  return JSON.stringify(value)
}

/**
 * Throws an `EpaxosError` with code `bad_command` for what would come back as something else: NaN, dates, maps,
 * promises, objects of classes, undefined in an array. A property that is undefined is left out.
 *
 * @param what names the value in the error
 */
export function assertJson(value: unknown, what: string): void {
  const why = whyNotJson(value, MAX_DEPTH)
  if (why !== null) throw notJson(`${what}${why}`)
}

/** Where something in the value is no JSON, and what it is: `.seats[2] is NaN`. Null if all of it is. */
function whyNotJson(value: unknown, depth: number): string | null {
  if (typeof value === 'number') return Number.isFinite(value) ? null : ` is ${value}`
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return null
  if (typeof value !== 'object') return value === undefined ? ' is undefined, not null' : ` is a ${typeof value}`
  if (depth === 0) throw notJson(`something contains itself, or has more than ${MAX_DEPTH} levels`)
  if (Array.isArray(value)) return whyNotList(value, depth)
  if (isPromise(value)) return ' is a Promise, and nobody waits for it'
  if (!isPlain(value)) return ` is a ${nameOf(value)}`
  for (const [name, item] of Object.entries(value)) {
    const why = item === undefined ? null : whyNotJson(item, depth - 1)
    if (why !== null) return `.${name}${why}`
  }
  return null
}

function whyNotList(list: readonly unknown[], depth: number): string | null {
  for (let i = 0; i < list.length; i++) {
    const why = whyNotJson(list[i], depth - 1)
    if (why !== null) return `[${i}]${why}`
  }
  // The result of a match has the text and the groups, too.
  return Object.keys(list).length === list.length ? null : ' is an array with names'
}

/** Whether it is a promise. Nobody waits for one: its rejection must not end the process. */
export function isPromise(value: unknown): boolean {
  const isOne = Object.prototype.toString.call(value) === '[object Promise]'
  if (isOne) (value as Promise<unknown>).catch(() => {})
  return isOne
}

function notJson(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.badCommand, `${what}: JSON cannot keep that`)
}

/** Also for an object of another realm, as tests have them. */
function isPlain(value: object): boolean {
  const prototype = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

function nameOf(value: object): string {
  return String(Object.getPrototypeOf(value).constructor?.name ?? 'special object')
}

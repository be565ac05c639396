import { inspect } from 'node:util'
import * as assert from 'uvu/assert'
import { EpaxosError, type ErrorCode } from '../../src/core/base/errors.ts'

// biome-ignore lint/suspicious/noExplicitAny: the arguments of any constructor
type ErrorClass = new (...args: any[]) => Error
type Part = ErrorCode | ErrorClass | RegExp

/**
 * The expected error: an `EpaxosError` with this code, an error of exactly this class, or one whose message matches. A
 * pattern alone never matches a `TypeError` or `ReferenceError`: bugs throw those, with arbitrary messages.
 */
export type Expected = Part | readonly [ErrorCode | ErrorClass, RegExp]

/** Fails unless the function throws what is expected; `about` says in which case. Use it instead of uvu's `throws`. */
export function throws(act: () => unknown, expected: Expected, about = ''): void {
  let returned: unknown
  try {
    returned = act()
  } catch (error) {
    return compare(error, expected, about)
  }
  assert.unreachable(`${prefix(about)}nothing was thrown, but ${inspect(returned)} returned`)
}

/** Fails unless the promise rejects with what is expected; `about` says in which case. */
export async function rejects(promise: Promise<unknown>, expected: Expected, about = ''): Promise<void> {
  let value: unknown
  try {
    value = await promise
  } catch (error) {
    return compare(error, expected, about)
  }
  assert.unreachable(`${prefix(about)}it did not reject, but resolved with ${inspect(value)}`)
}

function compare(error: unknown, expected: Expected, about: string): void {
  const parts = [expected].flat() as Part[]
  if (parts.every((part) => fits(error, part, parts.length === 1))) return
  assert.unreachable(`${prefix(about)}expected ${parts.map(nameOf).join(' ')}, but thrown was ${inspect(error)}`)
}

function fits(error: unknown, expected: Part, isAlone: boolean): boolean {
  if (!(error instanceof Error)) return false
  if (typeof expected === 'string') return error instanceof EpaxosError && error.code === expected
  if (typeof expected === 'function') return error.constructor === expected
  const isDefect = error instanceof TypeError || error instanceof ReferenceError
  return expected.test(error.message) && !(isAlone && isDefect)
}

function nameOf(expected: Part): string {
  return typeof expected === 'function' ? expected.name : String(expected)
}

function prefix(about: string): string {
  return about === '' ? '' : `${about}: `
}

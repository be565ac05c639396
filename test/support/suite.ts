import { createRequire } from 'node:module'
import { inspect } from 'node:util'
import type { Callback, Test } from 'uvu'

const uvu: typeof import('uvu') = createRequire(import.meta.url)('uvu')

/**
 * Replaces uvu's `suite` in all tests (scripts/typescript-modules.mjs): uvu silently aborts a suite when a test throws
 * something other than an Error, and does not report why a hook failed.
 */
export function suite(title: string): Test {
  const test = uvu.suite(title)
  const own = (name: string, act: Callback) => test(name, withError(act))
  return Object.assign(own, test, { before: hooksOf(test.before), after: hooksOf(test.after) })
}

function hooksOf(hooks: Test['before']): Test['before'] {
  return Object.assign((act: Callback) => hooks(printed(act)), { each: (act: Callback) => hooks.each(printed(act)) })
}

function withError(act: Callback): Callback {
  return async (context) => {
    try {
      await act(context)
    } catch (error) {
      throw error instanceof Error ? error : new Error(`thrown was no Error, but ${inspect(error)}`)
    }
  }
}

function printed(act: Callback): Callback {
  return async (context) => {
    try {
      await act(context)
    } catch (error) {
      console.log(`\n  a hook failed: ${inspect(error)}`)
      throw error
    }
  }
}

import { createRequire } from 'node:module'
import { inspect } from 'node:util'
import type { Callback, Test } from 'uvu'
import './accounts.ts'
import { report } from './events.ts'

const uvu: typeof import('uvu') = createRequire(import.meta.url)('uvu')

/**
 * Replaces uvu's `suite` in all tests (scripts/typescript-modules.mjs): uvu silently aborts a suite when a test throws
 * something other than an Error, and does not report why a hook failed, or which tests it skipped.
 */
export function suite(title: string): Test {
  const test = uvu.suite(title)
  const through = (define: Test['only']) => (name: string, act: Callback) => {
    report({ kind: 'defined' })
    define(name, reported(name, act))
  }
  return Object.assign(through(test), {
    only: through(test.only),
    skip: (name = '') => report({ kind: 'skipped', title: name, missing: [] }),
    before: hooksOf(test.before),
    after: hooksOf(test.after),
    run: test.run,
  })
}

function hooksOf(hooks: Test['before']): Test['before'] {
  return Object.assign((act: Callback) => hooks(printed(act)), { each: (act: Callback) => hooks.each(printed(act)) })
}

function reported(title: string, act: Callback): Callback {
  return async (context) => {
    report({ kind: 'started', title })
    try {
      await act(context)
    } catch (error) {
      const { message, syscall } = (error instanceof Error ? error : new Error(inspect(error))) as NodeJS.ErrnoException
      report({ kind: 'threw', title, message, ...(syscall !== undefined && { syscall }) })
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

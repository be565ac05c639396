import { EpaxosError, ErrorCode } from '../../consensus/errors.ts'
import { assertNames } from '../../consensus/execution/arguments.ts'
import type { JsonCommands } from './types.ts'

/** Validates the commands, for callers in plain JavaScript. Throws an `EpaxosError` with code `configuration`. */
export function checkCommands(commands: JsonCommands): void {
  const all = typeof commands === 'object' && commands !== null ? Object.entries(commands) : []
  check(all.length > 0, 'a jsonMachine has commands by name: { add: { keys, run } }')
  for (const [name, command] of all) {
    assertNames(`the command ${name}`, command, ['keys', 'run', 'read', 'since'], ErrorCode.configuration)
    const { since = 0, ...functions } = command
    check(Object.keys(functions).length === 2 && 'keys' in functions, `${name} has keys, and either run or read`)
    for (const [part, given] of Object.entries(functions)) {
      check(typeof given === 'function', `${part} of ${name} is a function, not ${typeof given}`)
      const waits = /Async|Generator/.test(given.constructor.name)
      check(!waits, `${part} of ${name} must not be async, nor a generator: nobody waits for it`)
    }
    check(Number.isInteger(since) && since >= 0, `${name}: since is a version, a whole number from 0, not ${since}`)
  }
}

function check(condition: boolean, what: string): asserts condition {
  if (!condition) throw new EpaxosError(ErrorCode.configuration, what)
}

import { assertNames } from '../../consensus/execution/arguments.ts'
import { isVersion } from '../../consensus/execution/capabilities.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { JsonCommands } from './types.ts'

const PROPERTIES = ['keys', 'update', 'view', 'run', 'read', 'since']

/** Validates the commands and the version of a machine. Throws an `EpaxosError` with code `configuration`. */
export function checkCommands(commands: JsonCommands | undefined, version: number | undefined): void {
  const isValid = version === undefined || isVersion(version)
  check(isValid, `invalid version: must be an integer from 0 to 2^32 - 2, got ${version}`)
  const all = typeof commands === 'object' && commands !== null ? Object.entries(commands) : []
  check(all.length > 0, 'invalid commands: expected an object of commands, such as { add: { keys, run } }')
  for (const [name, command] of all) {
    assertNames(`the command ${name}`, command, PROPERTIES, ErrorCode.configuration)
    const { since = 0, ...functions } = command
    check(
      Object.keys(functions).length === 2 && 'keys' in functions,
      `invalid command ${name}: must have keys, and one of update, view, run and read`,
    )
    for (const [part, given] of Object.entries(functions)) {
      check(typeof given === 'function', `invalid ${name}.${part}: must be a function, got ${typeof given}`)
      const waits = /Async|Generator/.test(given.constructor.name)
      check(!waits, `invalid ${name}.${part}: must not be async or a generator`)
    }
    check(Number.isInteger(since) && since >= 0, `invalid ${name}.since: must be a non-negative integer, got ${since}`)
    check(since <= (version ?? since), `invalid version: must be at least ${name}.since, ${since}, got ${version}`)
  }
}

function check(condition: boolean, what: string): asserts condition {
  if (!condition) throw new EpaxosError(ErrorCode.configuration, what)
}

import { assertNames } from '../../consensus/execution/arguments.ts'
import { instantiate } from '../../consensus/execution/capabilities.ts'
import type { StateMachine } from '../../consensus/execution/machine.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type MachineSource, machinesOf } from '../base/machine-source.ts'
import type { TestCommand } from './commands.ts'
import { checkCommutation } from './commute.ts'
import { Reference } from './reference.ts'
import { checkBatches, checkBuffers, checkDeterminism, checkFootprints, checkReads } from './runs.ts'
import { checkIncremental, checkSnapshots } from './snapshots.ts'
import { Subject } from './subject.ts'
import { MachineCheckError } from './violation.ts'

export interface CheckOptions {
  /**
   * Returns whether two snapshots whose bytes differ hold the same state, as two database files may. Each is the
   * concatenation of its chunks. By default, the bytes must be equal.
   */
  readonly equal?: (a: Uint8Array, b: Uint8Array) => boolean
}

/** How much {@link checkMachine} has covered. */
export interface CheckedMachine {
  /** The pairs of commands that do not conflict, and were applied in both orders. With one key for all, it is 0. */
  readonly pairs: number
}

/** How often a run is repeated to tell whether chance, and not another rule, is the cause of a difference. */
const REPEATS = 10

/**
 * Checks, without a cluster, that a state machine obeys the rules on which replication depends: it is deterministic,
 * reads change nothing, snapshots hold the whole state, and commands whose footprints do not conflict commute, in state
 * and in results. It finds only what the commands exercise.
 *
 * It is synchronous. It opens one machine at a time, and closes each (`lifecycle.close`). For some runs it shifts the
 * clocks of JavaScript; it cannot shift a clock that native code reads, such as that of a database.
 *
 * @param make returns a new machine in its initial state, which shares nothing with earlier ones; or is a factory
 * @param commands applied in order, to reach the states in which the checks run; 10 to 30 are typical. The first
 *   ten timers that they leave fire after them, and count as further commands
 * @throws MachineCheckError `broken_rule`, which names the rule and the commands
 * @throws EpaxosError `configuration` for an invalid machine or option; `bad_command` if the machine rejects a command
 */
export function checkMachine<Machine extends StateMachine>(
  make: MachineSource<Machine>,
  commands: readonly TestCommand<NoInfer<Machine>>[],
  options: CheckOptions = {},
): CheckedMachine {
  assertNames('checkMachine', options, ['equal'], ErrorCode.configuration)
  const { equal = () => false } = options
  if (typeof equal !== 'function') throw invalid(`equal: must be a function, got ${typeof equal}`)
  if (!Array.isArray(commands) || commands.length === 0)
    throw invalid(
      `commands: must be an array of one or more, got ${Array.isArray(commands) ? 'none' : typeof commands}`,
    )
  const next = machinesOf(make)
  const reference = new Reference(() => new Subject(instantiate(next())), commands, equal)
  checkDeterminism(reference)
  try {
    // Each check relies on the rules of those before it.
    for (const check of [checkBuffers, checkFootprints, checkReads, checkBatches, checkSnapshots, checkIncremental])
      check(reference)
    return { pairs: checkCommutation(reference) }
  } catch (error) {
    if (error instanceof MachineCheckError) for (let run = 0; run < REPEATS; run++) checkDeterminism(reference)
    throw error
  }
}

function invalid(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.configuration, `invalid ${what}`)
}

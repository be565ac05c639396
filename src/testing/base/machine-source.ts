import { isFactory } from '../../consensus/execution/capabilities.ts'
import type { MachineFactory, StateMachine } from '../../consensus/execution/machine.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'

/** Makes any number of machines: a function that returns a new one (or a factory), or a factory itself. */
export type MachineSource<Machine extends StateMachine = StateMachine> =
  (() => Machine | MachineFactory<Machine>) | MachineFactory<Machine>

/**
 * Returns a function that returns a value for the option `machine` of a replica. Both throw an `EpaxosError` with code
 * `configuration` if the source would yield one machine twice.
 */
export function machinesOf<Machine extends StateMachine>(
  source: MachineSource<Machine>,
): () => Machine | MachineFactory<Machine> {
  const rule = 'must be a function that returns a new state machine, such as () => new KeyValueStore(), or a factory'
  const invalid = (got: string) => new EpaxosError(ErrorCode.configuration, `invalid machine: ${rule}, got ${got}`)
  if (typeof source !== 'function') {
    if (isFactory(source)) return () => source
    throw invalid(typeof source === 'object' && source !== null ? 'a single machine or another object' : String(source))
  }
  if (/^class\b/.test(Function.prototype.toString.call(source))) throw invalid('a class')
  const seen = new WeakSet<object>()
  return () => {
    const made = source()
    if (typeof made !== 'object' || made === null || isFactory(made)) return made
    if (seen.has(made)) throw invalid('a function that returned the same machine twice')
    seen.add(made)
    return made
  }
}

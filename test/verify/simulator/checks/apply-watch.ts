import { ONLY_READS } from '../../../../src/consensus/execution/groups.ts'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import type { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import { latin1, readU32 } from '../../../../src/core/base/bytes.ts'
import type { World } from '../cluster/world.ts'
import { positionOf, type Slot } from './record.ts'
import { Violation } from './violation.ts'

/**
 * Observes the commands that executors pass to the state machines. It records which of them take effect, and checks
 * that every replica gives a write the same allowance and charges it the same, whether or not it keeps the result.
 */
export class ApplyWatch {
  readonly #world: World
  /** The instances of the batches that trusted replicas execute. */
  readonly #instances = new WeakMap<Uint8Array, Slot>()
  /** What each write was allowed and charged where it was first applied, by its position in the log. */
  readonly #charges = new Map<string, string>()
  /** Called whenever a replica applies a command without rolling it back. The text has one character per byte. */
  onApplied: ((position: string, command: string) => void) | null = null

  constructor(world: World) {
    this.#world = world
  }

  /** Called before a trusted replica executes a batch. */
  executes(commands: Uint8Array, instance: Slot): void {
    this.#instances.set(commands, instance)
  }

  watch(machine: StateMachine): void {
    const apply = machine.apply.bind(machine)
    machine.apply = (bytes, start, end, result) => {
      const instance = this.#instances.get(bytes)
      const liveBytes = machine.sizes?.liveBytes ?? 0
      apply(bytes, start, end, result)
      if (instance === undefined) return
      const position = positionOf(instance, start)
      this.#world.judge(() => {
        if (result.excess === null && !result.isHalted) {
          this.#world.record.applied(position)
          this.onApplied?.(position, latin1(bytes, start, end))
        }
        const isWrite = readU32(bytes, start - 4) < ONLY_READS
        if (isWrite) this.#compare(position, result, (machine.sizes?.liveBytes ?? 0) - liveBytes)
      })
    }
  }

  #compare(position: string, { allowance, work, written, excess }: ResultBuffer, growth: number): void {
    const { sabotage, workload, counters } = this.#world
    if (sabotage.diverges || workload.isMetered !== true) return
    if (growth > allowance.growth || (excess !== null && growth !== 0)) {
      throw new Violation('Allowances', `${position} grows the state by ${growth} of ${allowance.growth} bytes`)
    }
    const charge = JSON.stringify({ allowance, work, written, growth, excess })
    const first = this.#charges.get(position)
    if (first === undefined) {
      this.#charges.set(position, charge)
      if (excess !== null) counters.add(`writes rolled back: ${excess.resource}`)
    } else if (first !== charge) {
      throw new Violation('Allowances', `${position} has ${first} at one replica, ${charge} at another`)
    }
  }
}

import type { StateMachine } from '../../execution/machine.ts'
import type { MemberParts, TurnPart } from '../base/turn-part.ts'

/** Lets the state machine finish its maintenance when no more commands arrive, in one step every 25 ms. */
export class IdleWork implements TurnPart {
  readonly #machine: StateMachine

  constructor(member: MemberParts) {
    this.#machine = member.options.machine
  }

  get dueMs(): number {
    return this.#machine.keyspace?.maintenance.isDue === true ? 0 : Number.POSITIVE_INFINITY
  }

  poll(): void {
    const maintenance = this.#machine.keyspace?.maintenance
    if (maintenance?.isDue === true) maintenance.step(true)
  }
}

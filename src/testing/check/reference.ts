import { type Command, nextTimer, prepare } from './commands.ts'
import { type Result, resultDifference, type State, type Subject, stateDifference } from './subject.ts'
import { MachineCheckError, type MachineRule } from './violation.ts'

/** A timer may set another one, so only this many fire. */
const MAX_TIMERS = 10

/** One plain run of the commands, in their order, and then of their timers, with which every other run is compared. */
export class Reference {
  readonly commands: readonly Command[]
  readonly #results: Result[] = []
  /** The state after each number of commands, from 0. */
  readonly states: readonly State[]
  readonly #make: () => Subject
  readonly #equal: (a: Uint8Array, b: Uint8Array) => boolean

  constructor(make: () => Subject, given: readonly unknown[], equal: (a: Uint8Array, b: Uint8Array) => boolean) {
    this.#make = make
    this.#equal = equal
    const commands = this.withMachine(({ machine }) => Array.from(given, (one, index) => prepare(machine, one, index)))
    this.commands = commands
    this.states = this.withMachine((subject) => {
      const states = [subject.state()]
      for (const command of commands) {
        this.#results.push(subject.apply(command))
        states.push(subject.state())
        const mayFire = command === commands.at(-1) && commands.length < given.length + MAX_TIMERS
        const timer = mayFire ? nextTimer(subject.machine, commands) : null
        if (timer !== null) commands.push(timer)
      }
      return states
    })
  }

  /** Lends a new machine to `use`, and closes it afterwards. Only one is open at a time. */
  withMachine<Returned>(use: (subject: Subject) => Returned): Returned {
    const subject = this.#make()
    try {
      return use(subject)
    } finally {
      subject.close()
    }
  }

  snapshotAfter(count: number): State['snapshot'] {
    return (this.states[count] as State).snapshot
  }

  difference(a: State, b: State): string | null {
    return stateDifference(a, b, this.#equal)
  }

  /** @param when the circumstances of the run, for the message */
  expectResult(rule: MachineRule, when: string, { index, label }: Command, result: Result): void {
    const difference = resultDifference(this.#results[index] as Result, result)
    if (difference === null) return
    throw new MachineCheckError(rule, [index], `${when}, ${label} has another result: ${difference}`)
  }

  /**
   * Expects the state that the first `count` commands lead to.
   *
   * @param blamed the command that has just run, if any
   */
  expectState(rule: MachineRule, when: string, count: number, subject: Subject, blamed?: Command): void {
    const difference = this.difference(this.states[count] as State, subject.state())
    if (difference === null) return
    const what = blamed === undefined ? `${stateAfter(count)} differs` : `${blamed.label} leads to another state`
    throw new MachineCheckError(rule, blamed === undefined ? [] : [blamed.index], `${when}, ${what}: ${difference}`)
  }

  /** Applies the commands after the first `count`, and expects their results and the last state. */
  expectRest(rule: MachineRule, when: string, count: number, subject: Subject): void {
    for (const command of this.commands.slice(count))
      this.expectResult(rule, when, command, subject.apply(command, { rule }))
    this.expectState(rule, when, this.commands.length, subject)
  }
}

/** Names the state after `count` commands in messages. */
export function stateAfter(count: number): string {
  return count === 0 ? 'the initial state' : `the state after commands[${count - 1}]`
}

/** A run of proof/epaxos.model whose constants are those of a trace. */
import type { Model } from '../../../../../proof/language.ts'
import { describeRefusal, Machine, type Value, type World } from '../../../../../proof/machine.ts'
import { loadModel } from '../../../../../proof/models.ts'
import type { InstanceId } from '../../../../../src/core/engine/engine.ts'
import { MessageType, Mode } from '../../../../../src/core/protocol/messages.ts'
import { addVote, countVotes, type Votes } from '../../../../../src/core/protocol/quorums.ts'
import { interferes } from '../../../../../src/testing/check/commands.ts'
import { Nonconformance } from '../nonconformance.ts'
import { type EventOf, isDurable, type Trace } from './trace.ts'

let model: Model | undefined

export function consensusModel(): Model {
  model ??= loadModel('epaxos')
  return model
}

/** How often runs have taken each action of the model, or reached a rare state. */
export type Reached = Map<string, number>

/** A proposal that has neither become durable nor left its replica never happened, and its slot may be used again. */
export function hasHappened(proposal: EventOf<'propose'>): boolean {
  return isDurable(proposal) || proposal.core.hasRequested(MessageType.preAccept, proposal.x, 0)
}

/**
 * The state of the model, and the steps that change it. An instance is `row.slot`, a value is `noop` or a vector with
 * commas, a set of replicas is a bit mask, and a set of instances is a sorted list with commas.
 */
export class Steps {
  readonly replicas: readonly number[]
  readonly instances: readonly string[]
  readonly #trace: Trace
  readonly #reached: Reached
  readonly #machine: Machine

  /** @throws {Nonconformance} if the constants of the trace break an assumption of the model */
  constructor(trace: Trace, reached: Reached) {
    this.replicas = Array.from({ length: trace.quorums.replicas }, (_, id) => id)
    this.instances = [...trace.instances.keys()]
    this.#trace = trace
    this.#reached = reached
    const domains = { node: this.replicas, inst: this.instances }
    this.#machine = new Machine(consensusModel(), { constants: constantsOf(trace), domains })
    for (const { kind, name } of consensusModel().facts.values()) {
      if (kind === 'axiom' || kind === 'bound') expect(this.#machine.holds(name), `the run breaks the ${kind} ${name}`)
    }
  }

  idOf(x: string): InstanceId {
    return this.#trace.instances.get(x) as InstanceId
  }

  /** Returns the current value of a constant, a variable or a definition of the model. */
  get<Result extends Value = boolean>(name: string, ...args: Value[]): Result {
    return this.#machine.get<Result>(name, ...args)
  }

  /** Returns the set of the replicas that pass the test. */
  setOf(test: (replica: number) => boolean): Votes {
    return this.replicas.filter(test).reduce(addVote, 0)
  }

  /** @throws {Nonconformance} if the model refuses the step */
  take(action: string, ...args: Value[]): void {
    const refusal = this.attempt(action, args)
    if (refusal !== null) throw new Nonconformance(refusal)
  }

  /** Takes the step and returns null if the model permits it, and `isWanted` holds after it. Otherwise says why. */
  attempt(action: string, args: readonly Value[], isWanted?: () => boolean): string | null {
    const refusal = this.#machine.attempt(action, args, isWanted)
    this.reach(action, refusal === null)
    return refusal && describeRefusal(refusal)
  }

  reach(what: string, isReached = true): void {
    if (isReached) this.#reached.set(what, (this.#reached.get(what) ?? 0) + 1)
  }
}

/** @throws {Nonconformance} unless the code agrees with the state of the model */
export function expect(agrees: boolean, difference: string): void {
  if (!agrees) throw new Nonconformance(difference)
}

/** The constants of an instance are those of its first proposal. One that was never proposed interferes with none. */
function constantsOf({ quorums, events, instances }: Trace): World['constants'] {
  const proposals = new Map<string, EventOf<'propose'>>()
  for (const event of events) {
    if (event.kind === 'propose' && hasHappened(event) && !proposals.has(event.x)) proposals.set(event.x, event)
  }
  const idOf = (x: string) => instances.get(x) as InstanceId
  const inits = new Map([...proposals].map(([x, { record }]) => [x, `${record.initDeps}`]))
  const conflicts = conflictsOf([...proposals.values()])
  const none = `${new Array(quorums.replicas).fill(0)}`
  const vectorOf = cached((value) => (value === 'noop' ? [] : value.split(',').map(Number)))
  const membersOf = cached((list) => new Set(list.split(',')))
  return {
    n: () => quorums.replicas,
    f: () => quorums.crashes,
    e: () => quorums.fastCrashes,
    e2: () => quorums.wideCrashes,
    size: countVotes,
    row: (x: string) => idOf(x).row,
    earlier: (x: string, y: string) => idOf(x).row === idOf(y).row && idOf(x).slot < idOf(y).slot,
    interfere: (x: string, y: string) => x !== y && conflicts.get(x)?.has(y) === true,
    init: (x: string) => inits.get(x) ?? none,
    thrifty: (x: string) => proposals.get(x)?.record.mode === Mode.thrifty,
    chosen: (x: string) => proposals.get(x)?.chosen ?? 0,
    noop: () => 'noop',
    has: (value: string, x: string) => {
      const { row, slot } = idOf(x)
      return (vectorOf(value)[row] ?? 0) >= slot
    },
    lists: (list: string, x: string) => membersOf(list).has(x),
    owner: (ballot: number) => (ballot - 1) % quorums.replicas,
  }
}

/** Returns the instances whose footprints interfere with that of each proposal. Many share a footprint, and a set. */
function conflictsOf(proposals: readonly EventOf<'propose'>[]): Map<string, Set<string>> {
  const shared = new Map<string, Set<string>>()
  const conflicts = new Map<string, Set<string>>()
  for (const { x, record } of proposals) {
    const { footprint } = record.batch
    const key = footprint.join()
    const others = () => proposals.filter((other) => interferes(footprint, other.record.batch.footprint))
    if (!shared.has(key)) shared.set(key, new Set(others().map((other) => other.x)))
    conflicts.set(x, shared.get(key) as Set<string>)
  }
  return conflicts
}

function cached<Result>(parse: (text: string) => Result): (text: string) => Result {
  const results = new Map<string, Result>()
  return (text) => results.get(text) ?? (results.set(text, parse(text)).get(text) as Result)
}

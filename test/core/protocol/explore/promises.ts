import type { Vector } from '../../../../src/core/engine/engine.ts'
import type { Footprint } from '../../../../src/core/engine/footprint.ts'
import type { Core } from '../../../../src/core/protocol/core.ts'
import { equal, includes } from '../../../../src/core/protocol/executed.ts'
import type { Instance } from '../../../../src/core/protocol/instance.ts'
import { CommandKind, type Commit, MessageType, Phase } from '../../../../src/core/protocol/messages.ts'
import { addVote, countVotes } from '../../../../src/core/protocol/quorums.ts'
import { interferes } from '../../../../src/testing/check/commands.ts'
import type { Sent } from '../../../support/clusters/cluster.ts'

/** What one replica has sent about one instance, across all its restarts. */
interface SentState {
  /** The dependencies of its pre-acceptance. */
  deps: Vector | null
  /** The highest ballot that it promised or voted in. */
  promised: number
  /** The highest ballot that it voted in; -1 for none. */
  voted: number
  validated: boolean
  /** On the fast path, by its coordinator. */
  committed: boolean
}

/** A pre-acceptance by one replica. */
interface PreAcceptance {
  readonly row: number
  readonly slot: number
  readonly deps: Vector
  readonly footprint: Footprint
}

interface Value {
  readonly command: CommandKind
  readonly deps: Vector
}

/** The sending replicas, each with the core of its current run. */
export interface Speakers {
  readonly replicas: readonly unknown[]
  replica(id: number): { readonly core: Core }
}

/**
 * Checks that a pre-accept, promise, vote or validation is never retracted, across crashes and restarts. A coordinator
 * may lose what it sent in ballot 0, but not that it may have committed. No ballot starts twice, each ballot has one
 * value, and once a value is chosen no higher ballot has another.
 */
export class Promises {
  readonly #cluster: Speakers
  readonly #said: Map<string, SentState>[]
  /** By replica. */
  readonly #preAcceptances: PreAcceptance[][]
  readonly #footprints = new Map<string, Footprint>()
  /** The coordinator's own dependencies, which are the same in every message. */
  readonly #initDeps = new Map<string, Vector>()
  /** By instance, then by ballot: the value of its Accept, and the voters. */
  readonly #values = new Map<string, Map<number, { votes: number } & Value>>()
  readonly #chosen = new Map<string, { ballot: number } & Value>()
  /** By instance and ballot: the Recover that began it, the same object however often it is sent. */
  readonly #begun = new Map<string, { readonly run: object; readonly from: number }>()

  constructor(cluster: Speakers) {
    this.#cluster = cluster
    this.#said = cluster.replicas.map(() => new Map())
    this.#preAcceptances = cluster.replicas.map(() => [])
  }

  sent({ from, message }: Sent): void {
    switch (message.type) {
      case MessageType.preAccept:
        this.#footprints.set(idOf(message), message.batch.footprint)
        this.#initial(idOf(message), message.initDeps)
        return this.#preAccepted(from, message, message.initDeps)
      case MessageType.preAcceptOk:
        return this.#preAccepted(from, message, message.deps)
      case MessageType.recover:
        this.#began(from, idOf(message), message.ballot)
        return this.#promised(from, idOf(message), message.ballot)
      case MessageType.recoverOk: {
        const said = this.#of(from, idOf(message))
        if (message.initDeps !== null) this.#initial(idOf(message), message.initDeps)
        this.#promised(from, idOf(message), message.ballot)
        if (said.voted >= 0 && (message.phase !== Phase.accepted || message.voteBallot < said.voted)) {
          throw new Error(`${from} has lost its vote for ${idOf(message)}`)
        }
        // Its PreAccept may have been sent before its record was durable; then it has committed nothing.
        const mayLose = from === message.row && !said.committed
        if (said.deps !== null && message.phase === Phase.none && !mayLose) {
          throw new Error(`${from} has lost that it pre-accepted ${idOf(message)}`)
        }
        if (said.committed && message.phase === Phase.preAccepted && !message.maybeCommitted) {
          throw new Error(`${from} has lost that it may have committed ${idOf(message)}`)
        }
        if (said.validated && message.initDeps === null) throw new Error(`${from} has lost its ValidateOk`)
        return
      }
      case MessageType.accept:
        this.#promised(from, idOf(message), message.ballot)
        this.#proposed(idOf(message), message.ballot, message)
        // In ballot 0, Accept is sent before the vote is durable.
        return message.ballot === 0 ? undefined : this.#voted(from, idOf(message), message.ballot)
      case MessageType.acceptOk:
        this.#promised(from, idOf(message), message.ballot)
        return this.#voted(from, idOf(message), message.ballot)
      case MessageType.validate:
        return this.#initial(idOf(message), message.initDeps)
      case MessageType.validateOk:
        this.#of(from, idOf(message)).validated = true
        return
      case MessageType.commit: {
        const fast = message.ballot === 0 && from === message.row && this.#value(idOf(message), 0) === undefined
        if (fast) this.#of(from, idOf(message)).committed = true
        return this.#decided(idOf(message), message)
      }
    }
  }

  /** Checks that the vote and the initial dependencies that a replica stored are those of the message. */
  holds(instance: Instance): void {
    const { phase, voteBallot, command, deps, initDeps } = instance
    if (phase !== Phase.accepted && initDeps === null) return
    const id = `${instance}`
    const value = phase === Phase.accepted ? this.#value(id, voteBallot) : undefined
    if (value !== undefined && !same(value, { command, deps: deps as Vector })) {
      throw new Error(`a vote for ${id} in ballot ${voteBallot} is for [${deps}], and Accept said [${value.deps}]`)
    }
    const first = this.#initDeps.get(id)
    if (first !== undefined && initDeps !== null && !equal(first, initDeps)) {
      throw new Error(`${id} is kept with initial dependencies [${initDeps}], and has [${first}]`)
    }
  }

  #initial(id: string, initDeps: Vector): void {
    const first = this.#initDeps.get(id)
    if (first === undefined) this.#initDeps.set(id, initDeps)
    else if (!equal(first, initDeps)) throw new Error(`${id} has initial dependencies [${initDeps}] and [${first}]`)
  }

  #preAccepted(from: number, { row, slot }: { readonly row: number; readonly slot: number }, deps: Vector): void {
    const id = idOf({ row, slot })
    const said = this.#of(from, id)
    if (said.promised > 0) throw new Error(`${from} pre-accepted ${id} after a promise`)
    if (said.deps !== null) {
      if (!equal(said.deps, deps)) throw new Error(`${from} pre-accepted ${id} with [${said.deps}], then [${deps}]`)
      return
    }
    said.deps = deps
    const footprint = this.#footprints.get(id) as Footprint
    const others = this.#preAcceptances[from] as PreAcceptance[]
    for (const other of others) {
      if (includes(deps, other.row, other.slot) || includes(other.deps, row, slot)) continue
      if (interferes(footprint, other.footprint)) {
        throw new Error(`${from} pre-accepted ${id} and ${idOf(other)} unordered`)
      }
    }
    others.push({ row, slot, deps, footprint })
  }

  #promised(from: number, id: string, ballot: number): void {
    const said = this.#of(from, id)
    if (ballot < said.promised) throw new Error(`${from} broke its promise of ballot ${said.promised} for ${id}`)
    said.promised = ballot
  }

  #began(from: number, id: string, ballot: number): void {
    const key = `${id} ${ballot}`
    const run = this.#cluster.replica(from).core
    const begun = this.#begun.get(key)
    if (begun === undefined) this.#begun.set(key, { run, from })
    else if (begun.run !== run) throw new Error(`${from} began ballot ${ballot} of ${id} twice`)
  }

  #proposed(id: string, ballot: number, { command, deps }: Value): void {
    const value = this.#value(id, ballot)
    const values = this.#values.get(id) ?? new Map()
    if (value === undefined) this.#values.set(id, values.set(ballot, { command, deps, votes: 0 }))
    else if (!same(value, { command, deps })) throw new Error(`ballot ${ballot} of ${id} has two values`)
    const chosen = this.#chosen.get(id)
    if (chosen !== undefined && ballot > chosen.ballot && !same(chosen, { command, deps })) {
      throw new Error(`Agreement: ${id} was chosen in ballot ${chosen.ballot}, another value is accepted in ${ballot}`)
    }
  }

  #voted(from: number, id: string, ballot: number): void {
    const said = this.#of(from, id)
    said.voted = Math.max(said.voted, ballot)
    const value = this.#value(id, ballot)
    if (value === undefined) throw new Error(`${from} voted for ${id} in ballot ${ballot}, where nothing was accepted`)
    value.votes = addVote(value.votes, from)
    if (countVotes(value.votes) >= this.#cluster.replica(from).core.quorums.slow) this.#choose(id, ballot, value)
  }

  /** A Commit may come long after its ballot: this only checks that it agrees with the value known as chosen. */
  #decided(id: string, message: Commit): void {
    const chosen = this.#chosen.get(id)
    if (chosen === undefined) this.#choose(id, message.ballot, message)
    else if (!same(chosen, message)) throw new Error(`Agreement: ${id} is committed with another value than was chosen`)
  }

  #choose(id: string, ballot: number, value: Value): void {
    const chosen = this.#chosen.get(id)
    if (chosen === undefined) {
      this.#chosen.set(id, { ballot, command: value.command, deps: value.deps })
      for (const [higher, { command, deps }] of this.#values.get(id) ?? []) {
        if (higher > ballot && !same(value, { command, deps })) {
          throw new Error(`Agreement: ${id} is chosen in ballot ${ballot}, ballot ${higher} has another value`)
        }
      }
    } else if (!same(chosen, value)) throw new Error(`Agreement: ${id} was chosen with two values`)
    else if (ballot < chosen.ballot) chosen.ballot = ballot
  }

  #value(id: string, ballot: number): ({ votes: number } & Value) | undefined {
    return this.#values.get(id)?.get(ballot)
  }

  #of(replica: number, id: string): SentState {
    const said = this.#said[replica] as Map<string, SentState>
    let found = said.get(id)
    if (found === undefined) {
      found = { deps: null, promised: 0, voted: -1, validated: false, committed: false }
      said.set(id, found)
    }
    return found
  }
}

function idOf({ row, slot }: { readonly row: number; readonly slot: number }): string {
  return `${row}.${slot}`
}

function same(a: Value, b: Value): boolean {
  return a.command === b.command && (a.command === CommandKind.noop || equal(a.deps, b.deps))
}

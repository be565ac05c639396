import { MessageType } from '../../../src/core/protocol/messages.ts'
import type { JournalRecord } from '../../../src/core/protocol/records.ts'
import { Cluster, type ClusterOptions, outcomeOf } from '../../support/clusters/cluster.ts'
import type { EngineMaker } from '../../support/clusters/engine-makers.ts'
import type { TestReplica } from '../../support/clusters/test-replica.ts'
import { batch } from '../../support/formats/batches.ts'

type Filter = Parameters<Cluster['find']>[0]

/**
 * A cluster whose every message is delivered, held or lost by name: the step-by-step runs of protocol.md and
 * test/scenarios.md.
 */
export class Story {
  readonly cluster: Cluster
  /** Whether the next proposals are thrifty. With five replicas, each goes to the two rows after the proposer's. */
  thrifty = false

  constructor(
    replicas: number,
    { make }: EngineMaker,
    options: Pick<ClusterOptions, 'autoSync' | 'slotsReserved' | 'progress'> = {},
  ) {
    const timing = { heartbeatMs: 1e9, idleHeartbeatMs: 1e9, suspectMs: 1e9, retryMs: 0, recoverMs: 0, lazyMs: 1e9 }
    this.cluster = new Cluster({ replicas, makeEngine: make, timing, isThrifty: () => this.thrifty, ...options })
  }

  at(id: number): TestReplica {
    return this.cluster.replica(id)
  }

  /** The replica proposes a command that writes the keys; its name is its instance. */
  propose(id: number, ...keys: string[]): void {
    const name = `${id}.${this.at(id).core.slot + 1}`
    this.cluster.note(`${id} proposes ${name} on ${keys.length === 1 ? 'key' : 'keys'} ${keys.join(' and ')}`)
    this.at(id).propose(batch(name, ...keys))
  }

  /** Delivers what is in flight and passes the filter, but not what follows from it. Throws if there is nothing. */
  deliver(filter: Filter, keep = false): void {
    const found = this.cluster.find(filter)
    if (found.length === 0) throw new Error(`nothing to deliver: ${JSON.stringify(filter)}`)
    for (const sent of found) this.cluster.deliver(sent, keep)
  }

  /** Delivers the PreAccept of the instance to the replicas, but not their responses. */
  preAccept(row: number, to: readonly number[]): void {
    for (const id of to) this.deliver({ type: MessageType.preAccept, row, to: id })
  }

  preAcceptOk(row: number, from: readonly number[]): void {
    for (const id of from) this.deliver({ type: MessageType.preAcceptOk, row, from: id, to: row })
  }

  /** Delivers the requests to the replicas, and their responses. */
  ask(type: number, response: number, row: number, from: number, of: readonly number[]): void {
    for (const id of of) {
      this.deliver({ type, row, from, to: id })
      this.deliver({ type: response, row, from: id, to: from })
    }
  }

  recover(row: number, from: number, of: readonly number[]): void {
    this.begin(row, from)
    this.ask(MessageType.recover, MessageType.recoverOk, row, from, of)
  }

  /** The replica starts a recovery of slot 1 of the row, and will decide it on the first quorum of responses. */
  begin(row: number, from: number): void {
    for (const { id } of this.cluster.replicas) if (id !== from) this.at(from).core.linkDown(id)
    const nudger = (from + 1) % this.cluster.replicas.length
    this.cluster.note(`-- the script makes ${from} suspect all peers, and injects a TryRecover`)
    this.at(from).receive(nudger, { type: MessageType.tryRecover, epoch: 0, row, slot: 1 })
  }

  validate(row: number, from: number, of: readonly number[]): void {
    this.ask(MessageType.validate, MessageType.validateOk, row, from, of)
  }

  accept(row: number, from: number, of: readonly number[]): void {
    this.ask(MessageType.accept, MessageType.acceptOk, row, from, of)
  }

  lose(filter: Filter = {}): void {
    for (const sent of this.cluster.find(filter)) {
      this.cluster.trace?.({ kind: 'lose', ...sent })
      this.cluster.drop(sent)
    }
  }

  /** A crash and a restart; what is in flight stays in flight. */
  restart(id: number, loses?: (record: JournalRecord) => boolean): void {
    this.cluster.crash(id, loses)
    this.cluster.restart(id)
  }

  /** After a restart, delivers the replica's row floor to a peer. */
  announce(id: number, to: number): void {
    const none = new Array<number>(this.cluster.replicas.length).fill(0)
    this.at(to).receive(id, {
      type: MessageType.heartbeat,
      epoch: 0,
      sentMs: 1,
      echoMs: 0,
      journal: 0,
      state: 0,
      sums: none,
      committed: none,
      executed: none,
      floor: none,
      rowFloor: this.at(id).core.slot,
      wallMs: 0,
      refuses: 0,
      memoryLimit: 0,
      diskLimit: 0,
      forwardingCost: 0,
      fullForwardingMs: 0,
      peerBytes: 0,
      sessionBytes: 0,
      journalMib: 0,
      transfers: [],
    })
  }

  /** Delivers everything between the replicas, and what follows from it. */
  deliverAmong(...ids: number[]): void {
    this.cluster.deliverAll(({ from, to }) => ids.includes(from) && ids.includes(to))
  }

  /** Heals all links among the replicas that are up, and runs until every known instance is decided. */
  settle(limitMs = 5000): void {
    const { cluster } = this
    const up = cluster.replicas.filter((replica) => replica.up)
    cluster.note('-- from here on, the replicas that are up receive all messages, in order')
    for (const a of up) for (const b of up) if (a !== b) a.core.linkUp(b.id)
    cluster.run(() => up.every((replica) => this.isDecided(replica)), limitMs)
    cluster.check()
  }

  isDecided(replica: TestReplica): boolean {
    const known = this.cluster.replicas.map(({ core }) => core.slot)
    if (replica.engine.pending > 0) return false
    return known.every((highest, row) => {
      for (let slot = 1; slot <= highest; slot++) {
        if (replica.core.instance(row, slot)?.committed === false) return false
      }
      return true
    })
  }

  /** `noop`, the dependencies, or `undecided`. */
  outcome(id: string): string {
    const decision = this.cluster.decisions.get(id)
    return decision === undefined ? 'undecided' : outcomeOf(decision)
  }
}

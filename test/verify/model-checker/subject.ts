import type { Instance } from '../../../src/core/protocol/instance.ts'
import { EpochReplica } from './epoch-replica.ts'
import type { Announcement, Input } from './inputs.ts'
import { type Output, Replica, type Setup } from './replica.ts'

/** What the search needs of a replica, whether its members change or not. */
export interface Subject {
  readonly id: number
  readonly epoch: number
  /** Own slots in use. */
  readonly slot: number
  readonly crashed: boolean
  /** The replica was removed and switched off. */
  readonly left: boolean
  readonly doomed: boolean
  readonly mortal: boolean
  readonly decisions: ReadonlyMap<string, string>
  readonly executed: readonly string[]
  /** What the replica has executed in any of its runs; absent if there are no reads. */
  readonly ever?: ReadonlySet<string>
  /** For each decision: what had executed there before; absent if nothing is truncated. */
  readonly executedBefore?: ReadonlyMap<string, readonly string[]>
  /** The replica's last heartbeat; absent if nothing is truncated. */
  readonly said?: Announcement | null
  readonly closed: ReadonlyMap<number, string>
  /** Returns an instance of the current epoch. */
  instance(row: number, slot: number): Instance | undefined
  apply(input: Input): readonly Output[]
  text(): string
  awaitingMore(): readonly Instance[]
}

export function newSubject(setup: Setup, id: number): Subject {
  return setup.changers === undefined ? new Replica(setup, id) : new EpochReplica(setup, id)
}

import type { CommitPath, InstanceStep, InstanceView } from '../../core/protocol/effects.ts'
import { CommandKind } from '../../core/protocol/messages.ts'

export type { CommitPath, InstanceStep as Phase }

export const PHASES: readonly InstanceStep[] = ['preaccepted', 'accepted', 'recovering', 'committed', 'executed']

/** What one replica has learned about one instance. */
export interface InstanceEvent {
  /** The replica's local time in ms: Unix time in a cluster, virtual time in the playground. */
  readonly atMs: number
  /** The row of the reporting replica. Rows number the replicas from 0 without gaps. */
  readonly replica: number
  readonly row: number
  readonly slot: number
  readonly phase: InstanceStep
  /** Ballot 0 belongs to the proposer. */
  readonly ballot: number
  /**
   * Per row, the highest slot that the instance depends on, or 0; empty while unknown, and for a no-op. In its own row
   * this is always the previous slot, whatever the keys are.
   */
  readonly deps: readonly number[]
  /** Set in the `committed` event of the replica that decided the instance; null otherwise. */
  readonly path: CommitPath | null
  /** Set in `executed` events: the instances of one component share a number; 0 for an instance that executed alone. */
  readonly component: number
  /** The number of commands in the batch; 0 for a no-op, and while the batch is unknown. */
  readonly commands: number
  /** Some of the keys that the commands access, shortened for display. They are untrusted client input. */
  readonly keys: readonly string[]
  /** Present if the batch consists of commands that were forwarded, to avoid conflicts. */
  readonly isForwarded?: true
}

/** The parts of an event that the core does not know. */
export type EventContext = Pick<InstanceEvent, 'atMs' | 'replica' | 'component' | 'commands' | 'keys'>

/** The event for a call of `CoreOptions.progress`. */
export function eventOf(
  instance: InstanceView,
  phase: InstanceStep,
  path: CommitPath | null,
  context: EventContext,
): InstanceEvent {
  const { row, slot, ballot, command, deps } = instance
  return { ...context, row, slot, phase, ballot, deps: command === CommandKind.noop ? [] : (deps ?? []), path }
}

/** One replica's report about one instance. */
export interface InstanceReport {
  /** The row of the replica. */
  readonly replica: number
  /**
   * `open`: not yet executed here. `truncated`: executed by all members, and removed here. `unknown`: this replica does
   * not know the instance.
   */
  readonly state: 'open' | 'executed' | 'truncated' | 'unknown'
  /** The events in order. `atMs` is 0 for a step that is older than the recorded history. */
  readonly events: readonly InstanceEvent[]
  /** The instance that blocks this one here, or blocked it longest; empty if there is none or it is unknown. */
  readonly waitsFor: string
  /**
   * The instances of other rows, as `ROW.SLOT`, that `deps` names and whose commands are known to interfere with this
   * one's. A dependency alone does not show a conflict: every instance also depends on barriers, and on the instances
   * that all members have executed. Absent if the instance is older than the recorded history.
   */
  readonly conflicts?: readonly string[]
}

/** How complete a replica's record of the keys of recent instances is. */
export interface KeyCoverage {
  /** The keys are known for all instances of the last `lastMs` ms. */
  readonly lastMs: number
  /** Whether one of those batches had too many keys to record them all. */
  readonly isTruncated: boolean
}

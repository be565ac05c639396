import type { CommitPath, InstanceStep } from '../protocol/effects.ts'
import type { Instance } from '../protocol/instance.ts'
import { CommandKind } from '../protocol/messages.ts'

export type { CommitPath, InstanceStep as Phase }

export const PHASES: readonly InstanceStep[] = ['preaccepted', 'accepted', 'recovering', 'committed', 'executed']

/** What one replica has learned about one instance. */
export interface InstanceEvent {
  /** The time at that replica, in ms: since 1970 in a cluster, virtual time in a playground. */
  readonly atMs: number
  /** The row of the replica that says it: as rows, replicas are numbered from 0 without gaps. */
  readonly replica: number
  readonly row: number
  readonly slot: number
  readonly phase: InstanceStep
  /** 0 is that of its proposer. */
  readonly ballot: number
  /**
   * By row: the highest slot that it depends on, 0 for none; empty while nothing is known, and for a no-op. In its own
   * row that is always the slot before, whatever the keys are.
   */
  readonly deps: readonly number[]
  /** Said with `committed` by the replica that decided, and null otherwise. */
  readonly path: CommitPath | null
  /** Said with `executed`: the instances that executed as one component share a number; 0 for one that was alone. */
  readonly component: number
  /** In its batch; 0 for a no-op, and while its batch is unknown. */
  readonly commands: number
  /** Some of the keys that its commands touch, shortened, for people. Clients choose them: they may hold anything. */
  readonly keys: readonly string[]
}

/** The parts of an event that the core does not know. */
export type Seen = Pick<InstanceEvent, 'atMs' | 'replica' | 'component' | 'commands' | 'keys'>

/** The event for a call of `CoreOptions.progress`. */
export function eventOf(instance: Instance, phase: InstanceStep, path: CommitPath | null, seen: Seen): InstanceEvent {
  const { row, slot, ballot, command, deps } = instance
  return { ...seen, row, slot, phase, ballot, deps: command === CommandKind.noop ? [] : (deps ?? []), path }
}

/** What one replica can say of one instance when it is asked. */
export interface Account {
  /** The row of the replica. */
  readonly replica: number
  /**
   * `open`: it has not executed here. `forgotten`: all members have executed it, and nothing is left of it here.
   * `unheard`: this replica does not know it.
   */
  readonly standing: 'open' | 'executed' | 'forgotten' | 'unheard'
  /** Its steps, in order; `atMs` is 0 for one that was before the last that the replica remembers. */
  readonly events: readonly InstanceEvent[]
  /** The instance for which it waits here, or has waited longest; empty for none, or if that is not known. */
  readonly waitsFor: string
}

/** What a replica remembers of the keys that instances touch. */
export interface KeyReach {
  /** It knows the keys of all instances of so many last ms. */
  readonly lastMs: number
  /** Whether one of their batches had so many keys that some of them are not remembered. */
  readonly isCut: boolean
}

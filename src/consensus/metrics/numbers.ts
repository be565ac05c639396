import type { Durations } from './durations.ts'
import type { TABLE } from './table.ts'

/** One number for each of something. */
export type Each = Readonly<Record<string, number>>

/** The numbers of the client port; the replica has the others. */
type OfPort = 'connections' | 'clientLinks' | 'clientsDropped'

/** Those that are more than one number, or that are not always there. */
interface Special {
  readonly up: Each
  readonly roundTripMs: Each
  readonly dropped: Each
  /** By row. */
  readonly committed: readonly number[]
  readonly executed: readonly number[]
  readonly refused: Each
  readonly unknown: Each
  readonly answerMs: Durations
  readonly reads: Each
  /** Null without a disk. */
  readonly freeBytes: number | null
  /** In ms since 1970; null without TLS. */
  readonly certificateUntilMs: number | null
}

/** The numbers of a running replica, since its process started. Those that say whether are 1 or 0. */
export type Numbers = Special & { readonly [N in Exclude<keyof typeof TABLE, OfPort | keyof Special>]: number }
export type PortNumbers = { readonly [N in OfPort]: number }

export type Shown = Numbers & PortNumbers

/** What `GET /status` shows of the numbers. */
export interface StatusNumbers {
  /** Each change of the members makes the next one. */
  readonly epoch: number
  /** Epochs that began with the same members, since the start: too much was kept for one that was away. */
  readonly renewals: number
  /** Per row: every slot up to here is committed, or has executed, here. */
  readonly committed: readonly number[]
  readonly executed: readonly number[]
  readonly counts: {
    /** Own instances committed in one round trip, and those that needed a second one. */
    readonly fast: number
    readonly slow: number
    /** Instances that this replica committed by recovering them. */
    readonly recovered: number
    readonly noop: number
    /** Executed commands, and executed components of more than one instance. */
    readonly commands: number
    readonly cycles: number
    /** Messages dropped because they could not be read, or because no replica sends them. */
    readonly dropped: number
    /** Requests of peers beyond their allowance: not answered; the peer asks again. */
    readonly deferred: number
  }
  /**
   * What sessions keep for repetitions: the number of open sessions, their request numbers, and the cost of their
   * results.
   */
  readonly sessions: { readonly open: number; readonly numbers: number; readonly bytes: number }
  /**
   * Whether the replica knows the time on which the members agree (1 or 0): without it, no key gets a deadline here.
   * And how far the clock of its machine is ahead of that time.
   */
  readonly time: { readonly known: number; readonly offMs: number }
  readonly oldestUncommittedMs: number
  /**
   * Checkpoints of peers installed since the start; and the one that is fetched now: what has arrived, its size (0 if
   * none is), and how long the rest takes at the speed so far.
   */
  readonly catchUp: {
    readonly installed: number
    readonly receivedBytes: number
    readonly bytes: number
    readonly remainingMs: number
  }
  readonly journalBytes: number
  /** The size of the file of the journal, with the space that is free in it. */
  readonly journalFileBytes: number
  /** How long it takes until a value of the journal is durable, on average over the last ones. */
  readonly journalWriteMs: number
  readonly replayMs: number
}

export function statusOf(numbers: Numbers): StatusNumbers {
  const { epoch, renewals, committed, executed, oldestUncommittedMs, replayMs } = numbers
  const { fast, slow, recovered, noop, deferred, commands, cycles } = numbers
  const { journalBytes, journalFileBytes, journalWriteMs, fetchedBytes: receivedBytes, fetchBytes: bytes } = numbers
  const dropped = Object.values(numbers.dropped).reduce((sum, one) => sum + one, 0)
  return {
    ...{ epoch, renewals, counts: { fast, slow, recovered, noop, deferred, dropped, commands, cycles } },
    ...{ committed, executed, time: { known: numbers.timeKnown, offMs: numbers.timeOffMs }, oldestUncommittedMs },
    sessions: { open: numbers.sessions, numbers: numbers.sessionNumbers, bytes: numbers.sessionBytes },
    ...{ journalBytes, journalFileBytes, journalWriteMs },
    catchUp: { installed: numbers.checkpointsInstalled, receivedBytes, bytes, remainingMs: numbers.fetchRemainingMs },
    replayMs,
  }
}

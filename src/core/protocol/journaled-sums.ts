import { EpaxosError, ErrorCode } from '../base/errors.ts'
import type { Vector } from '../engine/engine.ts'
import { type DurablyExecuted, type ExecutedSet, equal, zeros } from './executed.ts'
import type { Row } from './instance.ts'
import { RecordType, type SumRecord } from './records.ts'

interface Execution {
  readonly epoch: number
  readonly rows: readonly Row[]
  readonly executed: ExecutedSet
  readonly durably: DurablyExecuted
}

const REMEDY =
  'Start the release of the application and the Node version that last ran on this data directory: the data is ' +
  'intact. Then see docs/releases.md'

/**
 * The sums of change-sums.ts in the journal, by which a replica checks that a replay changes the state as the first
 * execution did (protocol.md §9, Replay). A sum covers all earlier slots of its row, so only the last record counts.
 */
export class JournaledSums {
  readonly #execution: Execution
  #last: SumRecord | null = null
  /** Whether the replica has become ready, and has not been outvoted since. Otherwise its sums may be wrong. */
  #isTrusted = false

  constructor(execution: Execution) {
    this.#execution = execution
  }

  /** Whether the replica was outvoted, in this run or an earlier one, and has not become ready since. */
  get areVoid(): boolean {
    return !this.#isTrusted && this.#last?.sums[0] === 0
  }

  replay(record: SumRecord): void {
    this.#last = record
  }

  /** After a replay, returns an error with code `replay_mismatch` if it disagrees with the journal; otherwise null. */
  mismatch(): EpaxosError | null {
    if (this.#last === null) return null
    const { epoch, executed, sums } = this.#last
    const row = this.#sumsAt(executed).findIndex((own, at) => own !== 0 && sums[at] !== 0 && own !== sums[at])
    if (row < 0) return null
    const instance = `instance ${row}.${executed[row]} of epoch ${epoch}`
    const what = `replaying the journal up to ${instance} gives a different state than before`
    const cause = 'a command was changed without a new version, or is not deterministic'
    return new EpaxosError(ErrorCode.replayMismatch, `${what}: ${cause}. ${REMEDY}`)
  }

  trust(): void {
    this.#isTrusted = true
  }

  /** Returns the record that voids all earlier ones. No other follows before {@link trust}. */
  void(): SumRecord {
    const none = zeros(this.#execution.rows.length)
    this.#isTrusted = false
    return this.#record(none, none)
  }

  /**
   * Returns a record for the executed prefixes, or null if none is needed. It follows every record that their execution
   * relied on, so they are durably executed once it is durable.
   */
  next(): SumRecord | null {
    const { executed, durably } = this.#execution
    // A restart does not reach a state that was installed from a peer and is not in a checkpoint yet.
    if (!this.#isTrusted || durably.isBlocked) return null
    const { vector } = executed
    return this.#last !== null && equal(vector, this.#last.executed) ? null : this.#record(vector, this.#sumsAt(vector))
  }

  #record(executed: Vector, sums: Vector): SumRecord {
    this.#last = { type: RecordType.sum, epoch: this.#execution.epoch, executed, sums }
    return this.#last
  }

  #sumsAt(executed: Vector): Vector {
    return this.#execution.rows.map(({ row, sums }) => sums.report(executed[row] as number))
  }
}

import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { EVERYTHING } from '../../../core/engine/footprint.ts'
import type { CheckpointReader } from '../../storage/checkpoints.ts'
import type { Respond } from '../base/requests.ts'
import type { MemberParts } from '../base/turn-part.ts'

interface Waiter {
  resolve(reader: CheckpointReader | Promise<CheckpointReader>): void
  reject(error: EpaxosError): void
}

export interface BackupBarrierParts extends Pick<MemberParts, 'executor'> {
  readonly proposals: {
    /** Proposes an empty batch. Responds once: when it has executed here, or with the reason why it may never do so. */
    submitEmpty(interferes: typeof EVERYTHING, respond: Respond): void
  }
}

/**
 * Takes checkpoints at a consistent cut of the cluster, which includes every write that any replica acknowledged before
 * the checkpoint was requested.
 *
 * The executed set of one replica is not such a cut. Commands that do not conflict execute in any order, so the replica
 * may have one command but lack another that was acknowledged before the first was sent. A barrier is an empty batch
 * that conflicts with everything. When its strongly connected component has executed, every replica has executed the
 * same set, and no command in the set was sent after the response to a command outside it. The checkpoint therefore
 * starts there, before the next component.
 *
 * Backups requested while a barrier is in flight share the next one. Checkpoints for restarts and peers need none.
 */
export class BackupBarrier {
  readonly #member: BackupBarrierParts
  readonly #take: () => Promise<CheckpointReader>
  #waiting: Waiter[] = []
  /** A barrier is in flight. No other checkpoint may start, because it would block the checkpoint of the backup. */
  inFlight = false

  /** @param take takes a checkpoint at the next point between two components */
  constructor(member: BackupBarrierParts, take: () => Promise<CheckpointReader>) {
    this.#member = member
    this.#take = take
  }

  /** Whether a backup is waiting for a barrier that has not been proposed yet. */
  get waits(): boolean {
    return this.#waiting.length > 0
  }

  want(): Promise<CheckpointReader> {
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }))
  }

  /** Proposes a barrier if a backup waits for one. Call it only while a checkpoint may start. */
  turn(): void {
    const { executor, proposals } = this.#member
    // A checkpoint whose barrier has executed must start before the next barrier is proposed.
    if (this.#waiting.length === 0 || executor.atPoint) return
    const waiting = this.#waiting.splice(0)
    this.inFlight = true
    proposals.submitEmpty(EVERYTHING, (response) => {
      this.inFlight = false
      if (response.outcome !== 'done')
        return refuse(waiting, `failed to commit the backup barrier: ${response.message}`)
      executor.atPoint = true
      for (const { resolve } of waiting) resolve(this.#take())
    })
  }

  /** Rejects the requests whose barrier has not been proposed yet. */
  giveUp(): void {
    refuse(this.#waiting.splice(0), 'checkpoints are currently unavailable')
  }
}

function refuse(waiting: readonly Waiter[], message: string): void {
  for (const { reject } of waiting) reject(new EpaxosError(ErrorCode.notReady, message))
}

/** The pending requests for a checkpoint that starts after the request. */
export class CheckpointRequests {
  /** Requests that arrived after the checkpoint in progress had started. */
  #waiting: Waiter[] = []
  #begun: Waiter[] = []

  get any(): boolean {
    return this.#waiting.length > 0
  }

  want(): Promise<CheckpointReader> {
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }))
  }

  begun(): void {
    this.#begun = this.#waiting.splice(0)
  }

  /** The checkpoint is complete. Each request gets its own reader. */
  finished(latest: () => CheckpointReader): void {
    for (const { resolve, reject } of this.#begun.splice(0)) {
      try {
        resolve(latest())
      } catch (error) {
        reject(error as EpaxosError)
      }
    }
  }

  failed(code: ErrorCode, message: string): void {
    const error = new EpaxosError(code, `failed to take a checkpoint: ${message}`)
    for (const { reject } of [...this.#begun.splice(0), ...this.#waiting.splice(0)]) reject(error)
  }
}

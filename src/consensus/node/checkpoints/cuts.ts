import { EpaxosError, ErrorCode } from '../../errors.ts'
import type { Executor } from '../../execution/executor.ts'
import type { CheckpointReader } from '../../storage/checkpoints.ts'

/**
 * Proposes an empty batch that interferes with everything. Calls back once: with null at the moment when it has
 * executed here, or with the reason why it may never do so.
 */
export type Barrier = (ended: (problem: string | null) => void) => void

interface Waiting {
  resolve(reader: CheckpointReader | Promise<CheckpointReader>): void
  reject(error: EpaxosError): void
}

export interface CutsOptions {
  readonly executor: Executor
  readonly barrier: Barrier
  /** See `Checkpointer.take`. */
  readonly take: () => Promise<CheckpointReader>
}

/**
 * Checkpoints as of one moment of the whole cluster, with everything that any replica answered before they were asked
 * for.
 *
 * What one replica has executed is no such moment: commands that do not interfere execute in any order, so it may have
 * a command and lack another one that was answered before the first was sent. A barrier interferes with everything.
 * When its component ends, every replica has executed the same, and nothing in it was sent after an answer to anything
 * else. So the checkpoint begins there, before the next component.
 */
export class Cuts {
  readonly #options: CutsOptions
  #waiting: Waiting[] = []
  /** A barrier has not executed yet. No other checkpoint may begin: the one behind the barrier could not. */
  onTheWay = false

  constructor(options: CutsOptions) {
    this.#options = options
  }

  /** Whether a barrier is to be proposed. */
  get waits(): boolean {
    return this.#waiting.length > 0
  }

  want(): Promise<CheckpointReader> {
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }))
  }

  /** A checkpoint may begin now. */
  turn(): void {
    const { executor, barrier, take } = this.#options
    // A checkpoint whose moment has come begins before the next barrier is on its way.
    if (this.#waiting.length === 0 || executor.atPoint) return
    const waiting = this.#waiting.splice(0)
    this.onTheWay = true
    barrier((problem) => {
      this.onTheWay = false
      if (problem !== null) return refuse(waiting, `no quorum confirms what was answered: ${problem}`)
      executor.atPoint = true
      for (const { resolve } of waiting) resolve(take())
    })
  }

  /** No checkpoint is taken for those that wait for a barrier to be proposed. */
  giveUp(): void {
    refuse(this.#waiting.splice(0), 'no checkpoint is taken now')
  }
}

function refuse(waiting: readonly Waiting[], message: string): void {
  for (const { reject } of waiting) reject(new EpaxosError(ErrorCode.notReady, message))
}

/** Those who want a checkpoint of a point after their call, and wait for it. */
export class WantedCheckpoints {
  /** A checkpoint that is being written has begun before these came. */
  #waiting: Waiting[] = []
  #begun: Waiting[] = []

  /** Whether a checkpoint should begin. */
  get any(): boolean {
    return this.#waiting.length > 0
  }

  want(): Promise<CheckpointReader> {
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }))
  }

  begun(): void {
    this.#begun = this.#waiting.splice(0)
  }

  /** It is whole. Each gets a reader of its own. */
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
    const error = new EpaxosError(code, `there is no checkpoint: ${message}`)
    for (const { reject } of [...this.#begun.splice(0), ...this.#waiting.splice(0)]) reject(error)
  }
}
